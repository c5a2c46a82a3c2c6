//! Durable writes of three members compared with three etcd members: throughput, latency, and the time
//! without writes after the leader was killed. All are processes on loopback without TLS, with default
//! settings and the same client. Every figure comes with the speed of the disk.
//!
//! A *side* is our cluster or etcd's. `kv.rs` has the client and the write call, `member.rs` runs one of our members,
//! `sides.rs` starts and stops both sides. `TRIALS=n` sets the number of killed leaders.

mod kv;
mod member;
mod sides;

use benches::{
    Table, Target, exit_code, measure_syncs, median, percentile, print_heading, print_line,
};
use sides::Side;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const CLIENTS: usize = 64;
const ROUNDS: usize = 3;
const ROUND_DURATION: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match args[..] {
        ["member", number, folder] => member::run(number, Path::new(folder)),
        _ => bench(),
    };
    exit_code(done)
}

#[tokio::main]
async fn bench() -> anyhow::Result<()> {
    print_heading("consensus: 3 members each on loopback, values of 256 bytes");
    let folder = tempfile::tempdir()?;
    let mut sides = vec![Side::ours(folder.path()).await?];
    match Side::etcd(folder.path()).await? {
        Some(etcd) => sides.push(etcd),
        None => {
            print_line(
                "etcd is not installed (Debian: apt-get install etcd-server): ours stands alone",
            );
        }
    }
    let mut table = Table::default();
    measure_writes(&mut sides, folder.path(), &mut table).await?;
    measure_failover(&mut sides, folder.path(), &mut table).await?;
    table.print();
    print_line(&format!("the leading member after all this: {}", memory(&sides)));
    Ok(())
}

/// Results of one side over all rounds.
#[derive(Default)]
struct Figures {
    rates: Vec<f64>,
    serial: Vec<f64>,
    cpu: Vec<f64>,
}

async fn measure_writes(
    sides: &mut [Side],
    folder: &Path,
    table: &mut Table,
) -> anyhow::Result<()> {
    let mut all: Vec<Figures> = sides.iter().map(|_| Figures::default()).collect();
    let mut probes = Vec::new();
    for round in 1..=ROUNDS {
        for (side, figures) in sides.iter_mut().zip(&mut all) {
            let disk = measure_syncs(folder)?;
            let before = side.cpu();
            let rate = side.measure_throughput(CLIENTS, ROUND_DURATION).await?;
            let cpu = (side.cpu() - before) / (rate * ROUND_DURATION.as_secs_f64()) * 1e6;
            let serial = side.measure_latency(300).await?;
            print_line(&format!(
                "round {round}, {:>4}: {rate:.0} writes/s ({cpu:.0} us of processor each, 3 members); serial \
                 p50 {:.2} ms, p99 {:.2} ms; fdatasync before it p50 {:.2} ms, p99 {:.2} ms",
                side.name,
                percentile(&serial, 0.5),
                percentile(&serial, 0.99),
                disk.p50,
                disk.p99
            ));
            figures.rates.push(rate);
            figures.serial.extend(serial);
            figures.cpu.push(cpu);
            probes.push(disk.p50);
        }
    }
    let other = |pick: &dyn Fn(&Figures) -> f64| all.get(1).map(|f| (pick(f), "etcd"));
    let mut row = |what: &str, unit: &str, target: &Target, pick: &dyn Fn(&Figures) -> f64| {
        table.row(what, pick(&all[0]), unit, other(pick), target);
    };
    let p50 = |f: &Figures| percentile(&f.serial, 0.5);
    let limit = all.get(1).map_or(Target::None, |etcd| Target::AtMost(p50(etcd) + 1.0));
    row("durable writes/s, 64 clients", "/s", &Target::RatioAtLeast(1.0), &|f| median(&f.rates));
    row("serial write, p50", "ms", &limit, &p50);
    row("serial write, p99", "ms", &Target::None, &|f| percentile(&f.serial, 0.99));
    row("processor time of a write, 3 members", "us", &Target::None, &|f| median(&f.cpu));
    table.row("fdatasync, p50", median(&probes), "ms", None, &Target::None);
    Ok(())
}

/// Kills leaders and measures the time until the next successful write.
async fn measure_failover(
    sides: &mut [Side],
    folder: &Path,
    table: &mut Table,
) -> anyhow::Result<()> {
    let trials = std::env::var("TRIALS").ok().and_then(|n| n.parse().ok()).unwrap_or(20);
    let disk = measure_syncs(folder)?;
    let mut waits = Vec::new();
    for side in sides.iter_mut() {
        let mut gaps = Vec::new();
        for _ in 0..trials {
            gaps.push(side.kill_leader().await?);
        }
        print_line(&format!(
            "{}: next write after {gaps:.2?} s; fdatasync p50 {:.2} ms",
            side.name, disk.p50
        ));
        waits.push(gaps);
    }
    for (share, target) in [(0.5, 1.0), (0.99, 2.0)] {
        let other = waits.get(1).map(|gaps| (percentile(gaps, share), "etcd"));
        let ours = percentile(&waits[0], share);
        let what = format!("leader killed -> next write, p{:.0} of {trials}", share * 100.0);
        table.row(&what, ours, "s", other, &Target::AtMost(target));
    }
    Ok(())
}

fn memory(sides: &[Side]) -> String {
    let one = |side: &Side| format!("{} {:.0} MB", side.name, side.resident());
    sides.iter().map(one).collect::<Vec<_>>().join(", ")
}

//! Managers that are far apart. wirefilter delays their packets, because not every kernel has netem.

use crate::cluster::{Cluster, MANAGERS, ensure, eventually, example_file, note, options};
use crate::debian_packages;
use lab::Lab;
use lab::harness::{TestResult, Trial};
use std::fs;
use std::time::Duration;

/// How long a leader must last.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(20);

/// Moves the host's address `$1` to a device that reaches `eth0` with a delay of `$3` ms in each direction.
const DELAY_SCRIPT: &str = r#"
ip tuntap add inner mode tap
ip tuntap add outer mode tap
ip link add uplink type bridge
# Otherwise the bridge answers for the address, and incoming packets skip the delay.
ip link set uplink arp off
echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables || true
ip link set inner address "$(ip -o link show eth0 | sed 's/.*link.ether \([^ ]*\).*/\1/')"
ip link set eth0 address "02:00:00:00:00:${1##*.}"
vde_switch --daemon --hub --tap inner --sock /run/hub </dev/null >/dev/null 2>&1
setsid -f sh -c "sleep infinity | wirefilter -v /run/hub:tap://outer -d $3" </dev/null >/dev/null 2>&1
ip address flush eth0
ip link set eth0 master uplink
ip link set outer master uplink up
ip link set uplink up
ip link set inner up
ip address add "$1/24" dev inner
ip route add default via "$2"
"#;

pub(crate) fn trials() -> [Trial; 3] {
    [
        Trial::acceptance("lan_timers_bear_80_ms", lan_timers_bear_80_ms),
        Trial::acceptance("wan_timers_bear_200_and_400_ms", wan_timers_bear_200_and_400_ms),
        Trial::acceptance("a_link_that_is_too_slow_is_logged", a_link_that_is_too_slow_is_logged),
    ]
}

fn use_wan_timers(lab: &Lab) -> TestResult {
    for host in MANAGERS {
        let file = lab.host(host)?.config_file();
        lab.terminate_daemon(host)?;
        fs::write(&file, fs::read_to_string(&file)?.replace("\"lan\"", "\"wan\""))?;
        lab.start_daemon(host)?;
        lab.wait_for_daemon(host)?;
    }
    Ok(())
}

/// Creates three managers with this round trip between each two.
fn create_cluster(round_trip_ms: u32, prepare: fn(&Lab) -> TestResult) -> TestResult<Cluster> {
    let cluster = Cluster::create_with(options("clabd", 21, 3), &MANAGERS, &[], prepare)?;
    debian_packages::add_to_hosts(&cluster, &MANAGERS, &["vde-switch", "vde-wirefilter"])?;
    // A round trip passes the links of two hosts twice.
    let (gateway, delay) = (format!("{}.1", cluster.options().subnet), round_trip_ms / 4);
    for host in MANAGERS {
        let address = cluster.host(host)?.address.to_string();
        let args = ["-ec", DELAY_SCRIPT, "sh", &address, &gateway, &delay.to_string()];
        cluster.exec(host, "sh", &args)?.ok()?;
    }
    let ping = ["ping", "-q", "-c", "3", &cluster.host(2)?.address.to_string()];
    let output = eventually("a ping", || Ok(cluster.exec(1, "/bin/busybox", &ping)?.ok()?.stdout))?;
    // For example "round-trip min/avg/max = 80.9/81.2/81.7 ms".
    let summary = output.lines().last().unwrap_or_default();
    let fastest: f64 = summary.split([' ', '/']).nth(5).unwrap_or_default().parse()?;
    ensure(fastest > f64::from(round_trip_ms) * 0.95, || summary.to_owned())?;
    note(&format!("{summary}: "));
    Ok(cluster)
}

fn leader_lasts(round_trip_ms: u32, prepare: fn(&Lab) -> TestResult) -> TestResult {
    let cluster = create_cluster(round_trip_ms, prepare)?;
    cluster.leader_and_followers()?;
    cluster.deploy(1, &example_file("app.yml"))?;
    cluster.wait_until_healthy()?;
    cluster.retry_on_election("an idle cluster", || {
        lab::sleep(OBSERVATION_PERIOD);
        Ok(())
    })?;
    note(&format!("term {}: ", cluster.status(1)?.term));
    Ok(())
}

fn lan_timers_bear_80_ms() -> TestResult {
    leader_lasts(80, |_| Ok(()))
}

fn wan_timers_bear_200_and_400_ms() -> TestResult {
    leader_lasts(200, use_wan_timers)?;
    leader_lasts(400, use_wan_timers)
}

fn a_link_that_is_too_slow_is_logged() -> TestResult {
    let cluster = create_cluster(200, |_| Ok(()))?;
    eventually("a warning", || {
        let mut logs = String::new();
        for host in MANAGERS {
            logs += &fs::read_to_string(cluster.host(host)?.daemon_log())?;
        }
        ensure(logs.contains("too far away for the timers"), || "no log has one".to_owned())
    })
}

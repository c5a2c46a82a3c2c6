//! Runs inside a container's network: queries the service's name and sends requests to its virtual address,
//! and prints every change and every failure.

use crate::stack::SERVICE;
use anyhow::Context;
use benches::{now, print_line, sleep, unix_time};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::Path;
use std::thread;
use std::time::Duration;

const QUERY_INTERVAL: Duration = Duration::from_millis(2);
/// Interval between two requests to the virtual address, and the timeouts of connecting and of the response.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(250);

type Addresses = BTreeSet<Ipv4Addr>;

/// Runs for some seconds, with queries to this name server.
pub(crate) fn run(server: &str, seconds: &str) -> anyhow::Result<()> {
    let server = SocketAddr::new(server.parse()?, 53);
    let (began, long) = (now(), Duration::from_secs(seconds.parse()?));
    let to = query(server, SERVICE)?.pop_first().context("the service has no address")?;
    thread::scope(|scope| {
        scope.spawn(|| {
            while began.elapsed() < long {
                let sent = unix_time();
                if let Err(why) = send_request(to.into()) {
                    print_line(&format!("{sent:.6} failed {why}"));
                }
                sleep(REQUEST_INTERVAL);
            }
        });
        let (name, mut last) = (format!("tasks.{SERVICE}"), None);
        while began.elapsed() < long {
            let known = query(server, &name).unwrap_or_default();
            if last.as_ref() != Some(&known) {
                let args: Vec<String> = known.iter().map(ToString::to_string).collect();
                print_line(&format!("{:.6} names {}", unix_time(), args.join(",")));
                last = Some(known);
            }
            sleep(QUERY_INTERVAL);
        }
    });
    Ok(())
}

fn query(server: SocketAddr, name: &str) -> anyhow::Result<Addresses> {
    let mut asked = Message::query();
    asked.add_query(Query::query(Name::from_ascii(format!("{name}."))?, RecordType::A));
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    socket.connect(server)?;
    socket.send(&asked.to_vec()?)?;
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer)?;
    let answer = Message::from_vec(&buffer[..length])?;
    let address = |data: &RData| if let RData::A(a) = data { Some(a.0) } else { None };
    Ok(answer.answers.iter().filter_map(|record| address(&record.data)).collect())
}

fn send_request(to: IpAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::new(to, 80), RESPONSE_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\nHost: web\r\n\r\n")?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    if status.ends_with(b" 200") { Ok(()) } else { Err(std::io::Error::other("no answer")) }
}

/// Observations of one host's watcher, with times in seconds since 1970.
#[derive(Default)]
pub(crate) struct Observations {
    /// The replicas behind the name, from each time on.
    pub(crate) names: Vec<(f64, Addresses)>,
    /// Times at which requests that failed were sent.
    pub(crate) failed: Vec<f64>,
}

impl Observations {
    pub(crate) fn read(log: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(log)?;
        let mut observations = Self::default();
        for line in text.lines() {
            let unexpected = || format!("a watcher printed: {line}");
            let args: Vec<&str> = line.split(' ').collect();
            let at = args[0].parse::<f64>().with_context(unexpected)?;
            match args[1..] {
                ["names", all] => {
                    let all = all.split(',').filter(|address| !address.is_empty());
                    let all =
                        all.map(str::parse).collect::<Result<_, _>>().with_context(unexpected)?;
                    observations.names.push((at, all));
                }
                ["failed", ..] => observations.failed.push(at),
                _ => anyhow::bail!(unexpected()),
            }
        }
        Ok(observations)
    }

    /// The replicas behind the name at a time.
    pub(crate) fn at(&self, time: f64) -> Option<&Addresses> {
        self.names.iter().rev().find(|(at, _)| *at <= time).map(|(_, all)| all)
    }

    /// The first time, from `time` on, at which the name resolved to an address.
    pub(crate) fn since(&self, time: f64, address: Ipv4Addr) -> Option<f64> {
        let later = self.names.iter().filter(|(at, _)| *at >= time);
        later.into_iter().find(|(_, all)| all.contains(&address)).map(|(at, _)| *at)
    }
}

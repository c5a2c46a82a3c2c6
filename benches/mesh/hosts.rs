//! Two hosts with a direct link, each with a bridge and one container, made of network namespaces.

use anyhow::Context;
use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::process::Command;

/// A network namespace and its address.
#[derive(Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) namespace: &'static str,
    pub(crate) address: &'static str,
}

impl Endpoint {
    pub(crate) fn address(self) -> anyhow::Result<Ipv4Addr> {
        Ok(self.address.parse()?)
    }
}

pub(crate) const HOSTS: [Endpoint; 2] = [
    Endpoint { namespace: "bench-host0", address: "172.31.250.11" },
    Endpoint { namespace: "bench-host1", address: "172.31.250.12" },
];
pub(crate) const CONTAINERS: [Endpoint; 2] = [
    Endpoint { namespace: "bench-box0", address: "10.128.0.2" },
    Endpoint { namespace: "bench-box1", address: "10.128.2.2" },
];
/// The containers' gateways, and the bridges that have these addresses.
pub(crate) const GATEWAYS: [(&str, &str); 2] = [("10.128.0.1", "cl-0"), ("10.128.2.1", "cl-1")];

/// The namespaces. Dropping this removes them.
pub(crate) struct Hosts;

impl Hosts {
    /// Creates the namespaces. If `same_subnet` is false, each host treats the other as behind a router, over
    /// the same link.
    pub(crate) fn create(same_subnet: bool) -> anyhow::Result<Self> {
        remove();
        let hosts = Self;
        for endpoint in HOSTS.iter().chain(&CONTAINERS) {
            ip(&format!("netns add {}", endpoint.namespace))?;
            ip(&format!("-n {} link set lo up", endpoint.namespace))?;
        }
        let [one, two] = HOSTS.map(|host| host.namespace);
        ip(&format!("-n {one} link add eth0 type veth peer name eth0 netns {two}"))?;
        for (n, other) in [(0, HOSTS[1]), (1, HOSTS[0])] {
            let Endpoint { namespace, address } = HOSTS[n];
            ip(&format!("-n {namespace} link set eth0 up"))?;
            let prefix = if same_subnet { 24 } else { 32 };
            ip(&format!("-n {namespace} addr add {address}/{prefix} dev eth0"))?;
            if !same_subnet {
                let route = format!("{0} via {0} dev eth0 onlink", other.address);
                ip(&format!("-n {namespace} route add {route}"))?;
            }
            connect_container(n)?;
        }
        Ok(hosts)
    }
}

/// Returns a command that runs a program in a namespace.
pub(crate) fn command_in(endpoint: Endpoint, program: &OsStr) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", endpoint.namespace]).arg(program);
    command
}

impl Drop for Hosts {
    fn drop(&mut self) {
        remove();
    }
}

fn connect_container(n: usize) -> anyhow::Result<()> {
    let (host, Endpoint { namespace, address }) = (HOSTS[n].namespace, CONTAINERS[n]);
    let (gateway, bridge) = GATEWAYS[n];
    ip(&format!("-n {host} link add {bridge} type bridge"))?;
    ip(&format!("-n {host} addr add {gateway}/23 dev {bridge}"))?;
    ip(&format!("-n {host} link add box type veth peer name eth0 netns {namespace}"))?;
    ip(&format!("-n {host} link set box master {bridge} up"))?;
    ip(&format!("-n {host} link set {bridge} up"))?;
    ip(&format!("-n {namespace} addr add {address}/23 dev eth0"))?;
    ip(&format!("-n {namespace} link set eth0 up"))?;
    ip(&format!("-n {namespace} route add default via {gateway}"))?;
    ip(&format!("netns exec {host} sysctl -qw net.ipv4.ip_forward=1"))
}

fn remove() {
    for endpoint in HOSTS.iter().chain(&CONTAINERS) {
        // The namespace usually does not exist, so errors are ignored.
        let _ = Command::new("ip").args(["netns", "del", endpoint.namespace]).output();
    }
}

fn ip(args: &str) -> anyhow::Result<()> {
    let output = Command::new("ip").args(args.split(' ')).output().context("ip")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "ip {args}: {}", stderr.trim());
    Ok(())
}

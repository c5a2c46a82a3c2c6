//! Restores forwarding for the cluster's containers after somebody has flushed the host's firewall.
//!
//! The Docker Engine sets the policy of `FORWARD` to `DROP` and adds its rules when it starts. `iptables -F`, which many
//! firewall scripts begin with, deletes the rules and keeps the policy; `iptables -X` then deletes the chains.
//! The engine does not notice.

use super::kernel::{DOCKER_USER_CHAIN, MeshError, run, run_checked};
use model::Subnet;

/// Chain with the rules that stand in for the engine's.
const CHAIN: &str = "CLUSTER-FORWARD";

/// Returns the input for `iptables-restore`. The cluster's nftables table has already dropped what containers in `pool`
/// may not send or receive, except to the engine's other networks.
fn stand_in_rules(pool: Subnet) -> String {
    let replies = "-m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT";
    let lines = [
        "*filter".to_owned(),
        format!(":{CHAIN} - [0:0]"),
        format!("-A {CHAIN} -d {pool} {replies}"),
        format!("-A {CHAIN} -s {pool} {replies}"),
        format!("-A {CHAIN} -s {pool} -o docker0 -j DROP"),
        format!("-A {CHAIN} -s {pool} -o br-+ -j DROP"),
        format!("-A {CHAIN} -s {pool} -j ACCEPT"),
        format!("-I FORWARD -j {CHAIN}"),
        format!("-I FORWARD -j {DOCKER_USER_CHAIN}"),
        "COMMIT\n".to_owned(),
    ];
    lines.join("\n")
}

/// Watches the engine's rules.
#[derive(Debug, Default)]
pub(super) struct Firewall {
    /// The engine's chain has existed. An engine that uses no iptables has none, and leaves forwarding to the operator.
    engine_uses_iptables: bool,
}

impl Firewall {
    /// Adds the rules if those of the engine were removed. Returns whether that was the case.
    pub(super) async fn restore_forwarding(&mut self, pool: Subnet) -> Result<bool, MeshError> {
        let jump = ["-w", "-C", "FORWARD", "-j", DOCKER_USER_CHAIN];
        let is_intact = run("iptables", &jump, "").await?.status.success();
        let chain_exists = is_intact || has_chain(DOCKER_USER_CHAIN).await?;
        self.engine_uses_iptables |= chain_exists;
        if is_intact || !self.engine_uses_iptables {
            return Ok(false);
        }
        if !chain_exists {
            run_checked("iptables", &["-w", "-N", DOCKER_USER_CHAIN], "").await?;
        }
        // The jumps may still be there if only that to Docker's chain was removed.
        remove().await?;
        run_checked("iptables-restore", &["-w", "--noflush"], &stand_in_rules(pool)).await?;
        Ok(true)
    }
}

/// Returns a problem with the host's iptables rules, and its fix.
pub(super) async fn diagnose(pool: Subnet) -> Option<(String, &'static str)> {
    let rules = run_checked("iptables", &["-w", "-S"], "").await.ok()?;
    find_problem(&String::from_utf8_lossy(&rules), pool).map(|(what, fix)| (what.to_owned(), fix))
}

/// `rules` is the output of `iptables -S`.
fn find_problem(rules: &str, pool: Subnet) -> Option<(&'static str, &'static str)> {
    const RESTART: &str = "restart the Docker Engine on that host, and after each run of the script or `ufw reload` that deletes its chains";
    let has = |rule: &str| rules.lines().any(|line| line == rule);
    if !has("-N DOCKER-USER") {
        // An operator who has turned the engine's rules off has written others.
        let has_own_rules = rules.contains(&pool.to_string()) || rules.contains(" cl-");
        let what = "the iptables chain FORWARD drops packets of containers: the Docker Engine's chains are missing";
        return (has("-P FORWARD DROP") && !has_own_rules).then_some((what, RESTART));
    }
    if !has("-A FORWARD -j DOCKER-USER") {
        return Some((
            "the Docker Engine's rules are missing in the iptables chain FORWARD",
            "find out what removes them, for example a script with `iptables -F`; the edge restores forwarding for the cluster's containers every few seconds",
        ));
    }
    let what = "the Docker Engine's iptables chains were deleted: running containers are connected, but the engine cannot create networks";
    (!has("-N DOCKER")).then_some((what, RESTART))
}

/// Removes the rules.
pub(super) async fn remove() -> Result<(), MeshError> {
    if has_chain(CHAIN).await? {
        // A flush has removed the jump but not the chain.
        run("iptables", &["-w", "-D", "FORWARD", "-j", CHAIN], "").await?;
        run_checked("iptables", &["-w", "-F", CHAIN], "").await?;
        run_checked("iptables", &["-w", "-X", CHAIN], "").await?;
    }
    Ok(())
}

async fn has_chain(chain: &str) -> Result<bool, MeshError> {
    Ok(run("iptables", &["-w", "-n", "-L", chain], "").await?.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_forwarded_but_not_to_other_networks_of_the_engine() {
        let rules = stand_in_rules("10.128.0.0/10".parse().unwrap());
        let position = |rule: &str| {
            rules.lines().position(|line| line == rule).unwrap_or_else(|| panic!("{rule}: {rules}"))
        };
        let accept = position("-A CLUSTER-FORWARD -s 10.128.0.0/10 -j ACCEPT");
        assert!(position("-A CLUSTER-FORWARD -s 10.128.0.0/10 -o docker0 -j DROP") < accept);
        assert!(position("-A CLUSTER-FORWARD -s 10.128.0.0/10 -o br-+ -j DROP") < accept);
        // The last inserted jump comes first: the user's rules and the cluster's mark.
        let jump = position("-I FORWARD -j CLUSTER-FORWARD");
        assert!(jump < position("-I FORWARD -j DOCKER-USER"));
    }

    #[test]
    fn deleted_rules_and_chains_are_named() {
        let pool = "10.128.0.0/10".parse().unwrap();
        let problem = |rules: &[&str]| find_problem(&rules.join("\n"), pool).map_or("", |p| p.0);
        let (drop, jump) = ("-P FORWARD DROP", "-A FORWARD -j DOCKER-USER");
        assert_eq!(problem(&[drop, "-N DOCKER", "-N DOCKER-USER", jump]), "");
        assert!(problem(&[drop, "-N DOCKER", "-N DOCKER-USER"]).contains("rules are missing"));
        assert!(problem(&[drop, "-N DOCKER-USER", jump]).contains("cannot create networks"));
        assert!(problem(&[drop]).contains("drops packets"));
        assert_eq!(problem(&[drop, "-A FORWARD -i cl-+ -j ACCEPT"]), "");
        assert_eq!(problem(&["-P FORWARD ACCEPT"]), "");
    }
}

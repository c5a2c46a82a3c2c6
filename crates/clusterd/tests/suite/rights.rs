//! Authorization of every gRPC method for every kind of caller. The table below must list all methods, so a
//! new method without a role fails the test.

use crate::support::Daemon;
use crate::support::calls::{self, CallResult};
use crate::support::certificates as certificate;
use api::v1;
use model::Role;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::transport::Channel;

/// Who may call a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    /// Users of the Unix socket on this host.
    Host,
    /// Administrators.
    Admin,
    /// Administrators and managers.
    Operator,
    /// Managers.
    Manager,
    /// All nodes.
    Node,
    /// Callers with a join token.
    Token,
}

const ROLES: [(Access, &[&str]); 6] = [
    (Access::Host, &["Local/Init", "Local/JoinCluster", "Local/Leave"]),
    (
        Access::Admin,
        &[
            "Admin/Status",
            "Admin/Nodes",
            "Admin/Services",
            "Admin/Replicas",
            "Admin/Events",
            "Admin/Inspect",
            "Admin/Deploy",
            "Admin/UploadBundle",
            "Admin/Scale",
            "Admin/Down",
            "Admin/Run",
            "Admin/EndRun",
            "Admin/Policies",
            "Admin/Networks",
            "Admin/ListVolumes",
            "Admin/ChangeVolume",
            "Admin/Doctor",
            "Admin/SetPolicy",
            "Admin/SetRollout",
            "Admin/Restart",
            "Admin/Jobs",
            "Admin/RunJob",
            "Admin/Rebalancing",
            "Admin/Rebalance",
            "Admin/SetNode",
            "Admin/RemoveNode",
            "Admin/Token",
            "Admin/SetVoters",
            "Admin/Contents",
            "Admin/CreateContent",
            "Admin/RemoveContent",
            "Admin/Certificates",
            "Admin/SetAcmeAccount",
            "Admin/RenewCertificate",
            "Admin/Certify",
            "Admin/Logs",
            "Admin/Stats",
            "Admin/Backup",
            "Admin/Exec",
            "Admin/LoadImage",
            "Admin/Version",
        ],
    ),
    (
        Access::Operator,
        &[
            "Containers/Usage",
            "Containers/Paths",
            "Containers/Volumes",
            "Containers/RemoveVolume",
            "Containers/Logs",
            "Containers/Exec",
            "Containers/Image",
            "Containers/LoadImage",
            "Containers/SaveImage",
            "Containers/Examine",
        ],
    ),
    (
        Access::Manager,
        &[
            "Members/Key",
            "Members/SealedBundle",
            "Members/KeepBundle",
            "Raft/Append",
            "Raft/Vote",
            "Raft/PreVote",
            "Raft/TransferLeader",
            "Raft/InstallSnapshot",
            "Raft/FetchSnapshot",
            "Raft/Propose",
            "Raft/ReadIndex",
            "Raft/Hello",
        ],
    ),
    (
        Access::Node,
        &[
            "Members/Renew",
            "Members/Beat",
            "Members/Watch",
            "Members/Report",
            "Members/Refresh",
            "Members/Depart",
            "Members/Content",
            "Members/Bundle",
            "Members/ReportCopies",
        ],
    ),
    (Access::Token, &["Members/Join"]),
];

/// Methods that remove the node. Only callers without the right try them, because the test could not continue
/// afterwards.
const REMOVES_NODE: [&str; 2] = ["Local/Leave", "Members/Depart"];

fn required_access(call: &str) -> Access {
    let row = ROLES.iter().find(|(_, calls)| calls.contains(&call));
    row.unwrap_or_else(|| panic!("{call} is missing in ROLES")).0
}

#[test]
fn every_method_has_a_role() {
    let methods = calls::all_methods();
    assert!(methods.len() > 40, "methods are missing: {methods:?}");
    let listed: BTreeSet<&str> =
        ROLES.iter().flat_map(|(_, calls)| calls.iter().copied()).collect();
    let methods: BTreeSet<&str> = methods.iter().map(String::as_str).collect();
    assert_eq!(methods, listed);
}

/// Calls every method as `who`. Exactly the methods that are open to one of `rights` must accept the call.
async fn check_access(channel: &Channel, who: &str, rights: &[Access], served: &[&str]) {
    for call in calls::all_methods() {
        let required_access = required_access(&call);
        let allowed = rights.contains(&required_access);
        let service = call.split('/').next().unwrap();
        if allowed && REMOVES_NODE.contains(&call.as_str()) {
            continue;
        }
        let answer = calls::call_empty(channel, &call).await;
        let right = match &answer {
            CallResult::NotOffered => !served.contains(&service),
            CallResult::Authorized(_) => allowed,
            CallResult::Unauthorized(_) => !allowed,
            CallResult::NoConnection(_) => false,
        };
        assert!(right, "{call} requires {required_access:?}; result for {who}: {answer:?}");
        if required_access == Access::Token
            && let CallResult::Authorized(error) = answer
        {
            let error = error.expect("accepted an empty token");
            assert!(error.message().contains("join token"), "{who}: {error}");
        }
    }
}

/// Services on the control port and on the Unix socket.
const CONTROL: [&str; 4] = ["Members", "Containers", "Admin", "Raft"];
const SOCKET: [&str; 2] = ["Local", "Admin"];

#[tokio::test(flavor = "multi_thread")]
async fn attack_01_every_method_accepts_only_its_role() {
    use Access::{Admin, Host, Manager, Node, Operator, Token};
    let mut daemon = Daemon::start().await;
    let authorities = certificate::add_authorities(&mut daemon).await;
    let (number, worker) = certificate::worker(&daemon, "worker", 2).await;
    // Authorization uses the role in the replicated state, not the role in the certificate.
    let claims_manager = (number, Role::Manager);
    let claims_manager =
        certificate::node(&daemon, &authorities.ours, claims_manager, certificate::now());
    let admin = certificate::admin(&daemon).await;
    let manager = certificate::manager(&daemon);
    let nobody = certificate::anonymous(&daemon);
    let all: [(&str, _, &[Access]); 5] = [
        ("nobody", nobody, &[Token]),
        ("a worker", worker, &[Token, Node]),
        ("a worker that claims to be a manager", claims_manager, &[Token, Node]),
        ("a manager", manager, &[Token, Node, Manager, Operator]),
        ("an administrator", admin, &[Token, Admin, Operator]),
    ];
    let before = daemon.nodes().await;
    for (source, (who, config, rights)) in (10..).zip(all) {
        let channel = daemon.channel(&config, source).await.unwrap();
        check_access(&channel, who, rights, &CONTROL).await;
    }
    check_access(&daemon.local().await, "the host's own administrator", &[Host, Admin], &SOCKET)
        .await;
    assert_eq!(daemon.nodes().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn attack_02_03_09_rejects_invalid_certificates() {
    let mut daemon = Daemon::start().await;
    let authorities = certificate::add_authorities(&mut daemon).await;
    let (now, me) = (certificate::now(), (daemon.founded.node, Role::Manager));
    let node = |by, at| certificate::node(&daemon, by, me, at);
    let (minutes, days) =
        (|n: u64| Duration::from_secs(60 * n), |n: u64| Duration::from_secs(86_400 * n));
    for (source, (what, config)) in (10..).zip([
        ("untrusted authority", node(&authorities.stranger, now)),
        (
            "administrator of an untrusted authority",
            certificate::admin_by(&daemon, &authorities.stranger),
        ),
        ("expired", node(&authorities.ours, now - days(120))),
        ("valid in two hours", node(&authorities.ours, now + minutes(120))),
    ]) {
        let Ok(channel) = daemon.channel(&config, source).await else { continue };
        for call in calls::all_methods() {
            let answer = calls::call_empty(&channel, &call).await;
            assert!(matches!(answer, CallResult::NoConnection(_)), "{call}, {what}: {answer:?}");
        }
    }
    for (source, config) in
        (30..).zip([node(&authorities.ours, now + minutes(30)), node(&authorities.ours, now)])
    {
        let channel = daemon.channel(&config, source).await.unwrap();
        let answer = calls::call_empty(&channel, "Members/Key").await;
        assert!(
            matches!(answer, CallResult::Authorized(None)),
            "rejected a valid certificate: {answer:?}"
        );
    }
    let (number, removed) = certificate::worker(&daemon, "removed", 2).await;
    let channel = daemon.channel(&removed, 40).await.unwrap();
    let answer = calls::call_empty(&channel, "Members/Report").await;
    assert!(matches!(answer, CallResult::Authorized(None)), "rejected a node: {answer:?}");
    let request = v1::RemoveNodeRequest { request: None, node: "removed".into(), force: true };
    daemon.admin().await.remove_node(request).await.unwrap();
    let heard = async {
        while !matches!(
            calls::call_empty(&channel, "Members/Report").await,
            CallResult::Unauthorized(_)
        ) {}
    };
    tokio::time::timeout(crate::support::TIMEOUT, heard)
        .await
        .expect("the removed node is still accepted");
    let foreign = certificate::admin_by(&daemon, &authorities.theirs);
    let foreign = daemon.channel(&foreign, 41).await.unwrap();
    // Both the existing connection and a new one are rejected.
    let again = daemon.channel(&removed, 42).await.unwrap();
    let gone = format!("removed node {number}");
    check_access(&channel, &gone, &[Access::Token], &CONTROL).await;
    check_access(&again, &gone, &[Access::Token], &CONTROL).await;
    check_access(&foreign, "another cluster's administrator", &[Access::Token], &CONTROL).await;
}

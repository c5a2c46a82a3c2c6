//! Fuzzing entry points for queries, and for answers of other name servers.

use super::forward::{answer_for, parse_matching_answer};
use super::message::{Action, DnssecFlags, empty_reply, encode_udp, handle_query, upstream_query};
use crate::view::NameTable;
use hickory_proto::op::{Message, MessageType, ResponseCode};
use model::{
    Mesh, MeshTransport, MeshView, NetworkView, NodeId, ReplicaEndpoint, ServiceEndpoints, Slot,
    TaskId,
};
use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};

pub(super) const CALLER: Ipv4Addr = Ipv4Addr::new(10, 128, 0, 2);

/// Returns the names of one service, `web`, with this many replicas.
pub(super) fn names(replicas: u8) -> NameTable {
    let replica = |n: u8| ReplicaEndpoint {
        task: TaskId { index: n.into(), position: 0 },
        slot: Slot::Number(n.into()),
        node: NodeId(1),
        address: [10, 128, 0, n].into(),
    };
    let web = ServiceEndpoints {
        name: "web".parse().expect("a name"),
        aliases: [].into(),
        virtual_address: Some([10, 176, 0, 0].into()),
        replicas: (1..=replicas).map(replica).collect(),
        draining: [].into(),
        fixed_addresses: [].into(),
        prefer_local: false,
        other_project: false,
    };
    let network = NetworkView {
        project: "shop".parse().expect("a name"),
        subnets: [(NodeId(1), "10.128.0.0/23".parse().expect("a subnet"))].into(),
        services: vec![web],
        networks: [].into(),
        connected_subnets: [].into(),
        internal: false,
    };
    let mesh =
        Mesh { pool: "10.128.0.0/10".parse().expect("a subnet"), transport: MeshTransport::Direct };
    NameTable::new(&MeshView { mesh, networks: vec![Arc::new(network)] }, NodeId(1))
}

static NAMES: LazyLock<NameTable> = LazyLock::new(|| names(40));

/// Handles a container's message. Any answer fits the client's limit and matches the query.
pub fn question(bytes: &[u8]) {
    match handle_query(&NAMES, CALLER, bytes, 1) {
        Action::Ignore => {}
        Action::Answer(answer, max_bytes) => send(max_bytes, &answer),
        Action::Forward(query) => {
            let upstream_query = upstream_query(query.queries[0].clone(), DnssecFlags::of(&query));
            assert!(upstream_query.to_vec().is_ok(), "the upstream query cannot be encoded");
            send(query.max_payload(), &empty_reply(&query, ResponseCode::ServFail));
        }
    }
}

/// Handles `bytes` as an upstream server's response. The matching query is built from its question section.
pub fn answer(bytes: &[u8]) {
    let Ok(sent) = Message::from_vec(bytes) else { return };
    let Some(query) = sent.queries.first() else { return };
    let mut query = upstream_query(query.clone(), DnssecFlags::of(&sent));
    query.metadata.id = sent.metadata.id;
    if let Some(answer) = parse_matching_answer(&query, bytes) {
        send(query.max_payload(), &answer_for(&query, &answer));
    }
}

fn send(max_bytes: u16, answer: &Message) {
    let Some(bytes) = encode_udp(max_bytes, answer) else { return };
    assert!(bytes.len() <= usize::from(max_bytes), "{} bytes for {max_bytes}", bytes.len());
    let read = Message::from_vec(&bytes).expect("an answer of ours can be read");
    assert_eq!(read.metadata.message_type, MessageType::Response);
    assert_eq!((read.metadata.id, &read.queries), (answer.metadata.id, &answer.queries));
}

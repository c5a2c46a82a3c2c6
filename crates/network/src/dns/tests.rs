//! Tests of the replies to queries.

use super::exercise::{CALLER, names};
use super::forward::parse_matching_answer;
use super::message::{Action, encode_udp, handle_query};
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};

fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

fn action_for(query: &Message, rotation: usize) -> Action {
    handle_query(&names(3), CALLER, &query.to_vec().unwrap(), rotation)
}

/// Returns the response code with the addresses or names.
fn answer(name: &str, kind: RecordType) -> (ResponseCode, Vec<String>) {
    let Action::Answer(answer, _) = action_for(&question(name, kind), 0) else {
        panic!("{name} is not answered")
    };
    assert_eq!(answer.metadata.id, 7);
    assert!(answer.answers.iter().all(|r| r.ttl == 1), "the TTL must be 1 s");
    let data = answer.answers.iter().map(|r| match &r.data {
        RData::A(address) => address.0.to_string(),
        RData::PTR(name) => name.0.to_ascii(),
        other => panic!("{other:?}"),
    });
    (answer.metadata.response_code, data.collect())
}

#[test]
fn cluster_names_are_resolved() {
    let none: Vec<String> = Vec::new();
    let ok = ResponseCode::NoError;
    assert_eq!(answer("web.", RecordType::A), (ok, vec!["10.176.0.0".into()]));
    assert_eq!(answer("WeB.", RecordType::A), (ok, vec!["10.176.0.0".into()]));
    assert_eq!(answer("tasks.web.", RecordType::A).1.len(), 3);
    assert_eq!(
        answer("web.", RecordType::AAAA),
        (ok, none.clone()),
        "the name exists, but has no AAAA record"
    );
    let reverse = answer("2.0.128.10.in-addr.arpa.", RecordType::PTR);
    assert_eq!(reverse, (ok, vec!["web.2.".into()]));
    let unknown = (ResponseCode::NXDomain, none.clone());
    assert_eq!(answer("tasks.db.", RecordType::A), unknown);
    assert_eq!(answer("9.0.128.10.in-addr.arpa.", RecordType::PTR), unknown);
    assert_eq!(answer("web.", RecordType::ANY), (ResponseCode::NotImp, none));
    assert!(matches!(action_for(&question("example.com.", RecordType::A), 0), Action::Forward(_)));
}

#[test]
fn the_order_of_replicas_rotates() {
    let first = |rotation| match action_for(&question("tasks.web.", RecordType::A), rotation) {
        Action::Answer(answer, _) => answer.answers[0].data.to_string(),
        other => panic!("{other:?}"),
    };
    assert_eq!(
        [first(0), first(1), first(2), first(3)].map(|a| a[9..].to_owned()),
        ["1", "2", "3", "1"]
    );
}

#[test]
fn attack_23_only_queries_are_answered() {
    for bytes in [&[][..], &[0; 11], &[0xff; 512]] {
        assert!(matches!(handle_query(&names(1), CALLER, bytes, 0), Action::Ignore), "{bytes:?}");
    }
    let mut empty_reply = question("web.", RecordType::A);
    empty_reply.metadata.message_type = MessageType::Response;
    assert!(
        matches!(action_for(&empty_reply, 0), Action::Ignore),
        "two servers would answer each other"
    );
    let mut two = question("web.", RecordType::A);
    two.add_query(Query::query(Name::from_ascii("db.").unwrap(), RecordType::A));
    let Action::Answer(answer, _) = action_for(&two, 0) else { panic!("not answered") };
    assert_eq!(answer.metadata.response_code, ResponseCode::NotImp);
}

#[test]
fn attack_23_an_update_is_not_accepted_as_an_answer() {
    let query = question("example.com.", RecordType::A);
    let mut sent = query.clone();
    sent.metadata.message_type = MessageType::Response;
    assert!(parse_matching_answer(&query, &sent.to_vec().unwrap()).is_some());
    sent.metadata.op_code = OpCode::Update;
    assert!(
        parse_matching_answer(&query, &sent.to_vec().unwrap()).is_none(),
        "an UPDATE may contain empty records"
    );
}

#[test]
fn attack_23_a_reply_never_exceeds_the_clients_limit() {
    let mut many = question("web.", RecordType::A);
    let long = Name::from_ascii(format!("{0}.{0}.example.", "x".repeat(60))).unwrap();
    many.add_queries((0..100).map(|_| Query::query(long.clone(), RecordType::A)));
    let Action::Answer(answer, max_bytes) = action_for(&many, 0) else { panic!("not answered") };
    assert_eq!((max_bytes, encode_udp(max_bytes, &answer)), (512, None));
}

#[test]
fn a_long_answer_is_marked_as_truncated() {
    let mut query = question("tasks.web.", RecordType::A);
    let mut send = |payload: Option<u16>| {
        query.edns = payload.map(|bytes| {
            let mut edns = Edns::new();
            edns.set_max_payload(bytes);
            edns
        });
        let bytes = query.to_vec().unwrap();
        let Action::Answer(answer, max_bytes) = handle_query(&names(50), CALLER, &bytes, 0) else {
            panic!("not answered")
        };
        let sent = encode_udp(max_bytes, &answer).unwrap();
        (sent.len(), Message::from_vec(&sent).unwrap())
    };
    let (length, short) = send(None);
    assert!(short.metadata.truncation && short.answers.len() > 20 && length <= 512);
    let (length, complete) = send(Some(4_096));
    assert!(!complete.metadata.truncation && complete.answers.len() == 50 && length <= 1_232);
}

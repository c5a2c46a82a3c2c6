//! The data directories and the backup of a cluster with three managers and two projects.

use super::{json, path};
use crate::admin::summary::Subject;
use crate::admin::{contents, policy};
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::manager_driver::sealed::{JOIN_TOKEN_PURPOSE, load_authority, secret_purpose};
use crate::offline::restore;
use crate::{Arguments, Mode};
use agent::Snapshot;
use clap::Parser;
use consensus::RecoveryImage;
use identity::{ClusterKey, Sealer};
use model::{ContentKind, Role, State, WallTime};
use network::EdgeView;
use serde_json::{Value, json};
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// Compares fields of summaries with those that `clusterctl --json` printed.
macro_rules! assert_same {
    ($found:expr, $printed:expr, $($field:ident)+) => {{
        let found: Vec<Value> =
            $found.iter().map(|item| json!({$(stringify!($field): item.$field),+})).collect();
        let printed: Vec<Value> = $printed
            .as_array()
            .unwrap()
            .iter()
            .map(|item| json!({$(stringify!($field): item[stringify!($field)]),+}))
            .collect();
        assert_eq!(found, printed);
    }};
}

fn assert_complete(state: &State, key: &ClusterKey) {
    let (now, wall) = (state.now, WallTime(0));
    let subject = Subject { state, waiting: &[], now, wall, leader: None, links: &[] };
    assert_same!(subject.projects(), json("ls.json"), name generation release deployed_ms services);
    assert_same!(subject.services(""), json("status.json")["services"],
        project name mode image wanted completed running healthy updated ports generation removed
        one_off);
    assert_same!(subject.replicas("", &[], false), json("ps.json"),
        project service name task node image state condition healthy wanted generation restarts
        reason current address ports);
    assert_same!(subject.nodes(), json("nodes.json"),
        id name role voter address availability readiness away engine_ready engine version milli_cpus
        memory tasks labels broken_links busy_ports disk_pressure os arch);
    assert_same!(policy::list(state, ""), json("policies.json"), project granted);
    let secrets = contents::list(state, "secret").unwrap();
    assert_same!(secrets, json("secrets.json"), name created_ms used_by);
    assert!(contents::list(state, "config").unwrap().is_empty());

    let volumes: Vec<_> =
        state.volumes.iter().map(|(key, volume)| (key.to_string(), volume.home)).collect();
    assert_eq!(volumes, [("notes_pgdata".to_owned(), model::NodeId(2))]);
    let sealer = Sealer::new(key);
    load_authority(state, &sealer).unwrap();
    for token in state.cluster.iter().flat_map(|c| [&c.manager_token, &c.worker_token]) {
        sealer.open(&token.sealed, JOIN_TOKEN_PURPOSE).unwrap();
    }
    let secrets = state.contents.iter().filter(|(id, _)| id.kind == ContentKind::Secret);
    let secrets = secrets.map(|(id, c)| sealer.open(&c.bytes.0, &secret_purpose(&id.version)));
    assert_eq!(secrets.flatten().count(), 3);
    assert_eq!(state.contents.len(), 4, "three secrets and a config");
}

/// Unpacks the files of a host.
fn unpack(host: u32) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = path(&format!("host{host}.tar.gz"));
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir.path()).status();
    assert!(tar.unwrap().success());
    dir
}

#[test]
fn data_directories_of_the_first_release_are_complete() {
    for host in 1..=3 {
        let dir = unpack(host);
        Config::load(Some(&dir.path().join("clusterd.toml"))).unwrap();
        let data_dir = DataDir::open(&dir.path().join("data")).unwrap();
        let record = data_dir.read_record().unwrap().unwrap();
        let name = format!("host{host}");
        assert_eq!((record.name.as_str(), record.role), (name.as_str(), Role::Manager));
        assert_eq!(record.managers.len(), 3);

        let key = ClusterKey::parse(&fs::read_to_string(data_dir.cluster_key()).unwrap()).unwrap();
        let image = RecoveryImage::from_log_dir(&data_dir.raft()).unwrap();
        assert_eq!(*image.owner(), (record.cluster.clone(), record.node));
        assert_complete(&image.state, &key);

        let snapshot: Snapshot = api::decode(&fs::read(data_dir.view()).unwrap()).unwrap();
        let saved = fs::read(data_dir.edge().join("picture.json")).unwrap();
        let edge: EdgeView = serde_json::from_slice(&saved).unwrap();
        assert_eq!(edge, EdgeView::from(&*snapshot.view));
    }
}

#[test]
fn a_backup_of_the_first_release_is_complete() {
    let (file, passphrase) = (path("cluster.backup"), path("passphrase"));
    let arguments = ["clusterd", "restore", "--passphrase-file"].map(Into::into);
    let arguments = arguments.into_iter().chain([passphrase, file].map(Into::into));
    let Some(Mode::Restore(arguments)) =
        Arguments::parse_from::<_, std::ffi::OsString>(arguments).command
    else {
        panic!()
    };
    let (key, _, image) = restore::read(&arguments).unwrap();
    assert_complete(&image.state, &key);
}

//! Services that a later Compose file lacks.

use crate::common::{Log, deploy, published, refused, service};
use model::*;

/// Deploys only `web`, and keeps the other services.
fn deploy_web(log: &mut Log, web: ServiceSpec) -> Outcome {
    let Command::Deploy(mut deploy) = deploy("shop", &[("web", web)]) else { unreachable!() };
    log.state.keep_orphans(&mut deploy).expect("no conflict");
    log.apply(Command::Deploy(deploy))
}

#[test]
fn an_orphan_keeps_its_replicas_its_volume_and_its_port() {
    let mut log = Log::founded();
    let data: VolumeName = "data".parse().unwrap();
    let mode = ServiceMode::Replicated { replicas: Some(2) };
    let mut db = ServiceSpec { mode, ports: vec![published(5432)], ..service() };
    let (source, options) = (MountSource::Volume(data.clone()), MountOptions::default());
    db.container.mounts.push(Mount { source, target: "/data".into(), read_only: false, options });
    let Command::Deploy(mut first) = deploy("shop", &[("db", db), ("web", service())]) else {
        unreachable!()
    };
    first.spec.volumes.insert(data.clone(), VolumeSpec::default());
    let project = first.spec.name.clone();
    log.apply(Command::Deploy(first));
    let replicas = [("db".parse().unwrap(), 1)].into();
    log.apply(Command::Scale(Scale {
        project: project.clone(),
        replicas,
        expected_generation: None,
    }));

    let unchanged = Outcome::Accepted { generation: 3, scaled: vec![], changed: vec![] };
    assert_eq!(deploy_web(&mut log, service()), unchanged);
    let db = log.service("shop", "db");
    assert_eq!((db.removing, db.generation, db.scale), (false, 1, 1));
    assert!(log.state.projects[&project].volumes.contains_key(&data));
    let rival = ServiceSpec { ports: vec![published(5432)], ..service() };
    assert!(matches!(refused(deploy_web(&mut log, rival)), Refusal::PortTaken { .. }));
    let Command::Deploy(mut renamed) =
        deploy("shop", &[("postgres", ServiceSpec::clone(log.service("shop", "db").spec()))])
    else {
        unreachable!()
    };
    let conflict = log.state.keep_orphans(&mut renamed);
    assert!(matches!(conflict, Err(OrphanConflict::SharedVolume { .. })), "{conflict:?}");
}

#[test]
fn a_pre_start_job_that_its_service_dropped_is_no_orphan() {
    let mut log = Log::founded();
    let once = OneTimeJob { parent: "web".parse().unwrap(), on_node_loss: NodeLossPolicy::Wait };
    let job = service().one_time_job(service().container, Vec::new(), once);
    log.apply(deploy("shop", &[("web", service()), ("web-pre-start", job)]));
    deploy_web(&mut log, service());
    assert_eq!(log.state.projects.values().next().unwrap().services.len(), 1);
}

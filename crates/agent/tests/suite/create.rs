//! The container configuration of an assignment.

use crate::support::*;
use agent::{
    Action, ActionKind, ContainerConfig, ContainerId, ContainerMountSource, ContainerShare,
    ContainerState, ContentDirectories, ContentFile, WorkingCopyMount, label,
};
use model::{
    Assignment, BundleMount, ClusterId, ContentId, ContentKey, ContentKind, ContentMount, Mount,
    MountSource, PortMode, SharedContainer, SharedResource, VolumeSpec, WorkingCopy,
};

fn create(cluster: &ClusterId, assignment: &Assignment) -> ContainerConfig {
    let folders = ContentDirectories {
        secrets: "/run/s".into(),
        configs: "/var/c".into(),
        working_copies: "/var/w".into(),
    };
    agent::container_config(cluster, assignment, &folders)
}

#[test]
fn files_of_the_project_are_per_task_or_a_volume() {
    let mounted = |working_copy| ContentMount {
        content: ContentKey { kind: ContentKind::Bundle, name: "folder.conf".parse().unwrap() },
        external: None,
        version: "v".into(),
        target: "/conf".into(),
        uid: 0,
        gid: 0,
        mode: 0,
        bundle: Some(BundleMount { path: "./conf".into(), working_copy }),
    };
    let volume: model::VolumeName = "folder.conf".parse().unwrap();
    let copy = WorkingCopy {
        volume: volume.clone(),
        subpath: "a".into(),
        read_only: false,
        is_data: false,
    };
    let mut spec = spec();
    spec.container.files = vec![mounted(None), mounted(Some(copy))];
    let mut assignment = with_spec(2, spec);
    for must_exist in [false, true] {
        let made = create(&cluster(), &assignment);
        assert_eq!(made.files[0].path, "/var/c/2-0/0");
        assert_eq!(made.files[0].working_copy, None);
        let project = &assignment.project;
        assert_eq!(made.files[1].path, format!("/var/w/{project}/folder.conf/content"));
        let expected = WorkingCopyMount { subpath: "a".into(), read_only: false, must_exist };
        assert_eq!(made.files[1].working_copy, Some(expected));
        assignment.volumes_with_data.insert(volume.clone());
    }
}

#[test]
fn secrets_and_configs_become_files_of_the_task() {
    let given = |kind, target: &str, uid| ContentMount {
        content: ContentKey { kind, name: "token".parse().unwrap() },
        external: None,
        version: format!("of {kind}"),
        target: target.into(),
        uid,
        gid: 0,
        mode: 0o440,
        bundle: None,
    };
    let mut spec = spec();
    spec.container.files = vec![
        given(ContentKind::Secret, "/run/secrets/token", 7),
        given(ContentKind::Config, "/token", 0),
    ];
    let made = create(&cluster(), &with_spec(2, spec));
    let file = |path: &str, kind, target: &str, uid| ContentFile {
        path: path.into(),
        content: ContentId { kind, version: format!("of {kind}") },
        target: target.into(),
        uid,
        gid: 0,
        mode: 0o440,
        working_copy: None,
    };
    let expected = [
        file("/run/s/2-0/0", ContentKind::Secret, "/run/secrets/token", 7),
        file("/var/c/2-0/1", ContentKind::Config, "/token", 0),
    ];
    assert_eq!(made.files, expected);
}

#[test]
fn names_labels_and_defaults() {
    let mut spec = spec();
    spec.container.labels.insert("mine".into(), "1".into());
    spec.container.labels.insert(label::TASK.into(), "a lie".into());
    spec.container.image.resolved = Some("app@sha256:ab".into());
    spec.ports = vec![published(PortMode::Ingress), published(PortMode::Host)];
    let made = create(&cluster(), &with_spec(2, spec));
    assert_eq!(made.name, "shop-web-2.2-0");
    assert_eq!(made.image, "app@sha256:ab");
    assert_eq!(made.hostname, "web-2");
    assert_eq!(made.network.name, "cl_shop");
    assert_eq!(made.network.aliases, ["web", "web.2"]);
    let label = |key: &str| made.labels[key].as_str();
    assert_eq!(label("mine"), "1");
    assert_eq!(
        [label(label::CLUSTER), label(label::TASK), label(label::PROJECT)],
        ["c1", "2-0", "shop"]
    );
    assert_eq!([label(label::SERVICE), label(label::SLOT)], ["web", "2"]);
    assert_eq!(label(label::DIGEST).len(), 16);
    assert_eq!(made.ports, [published(PortMode::Host)], "the ingress binds its own");
    let agent::ContainerLogging::EngineDefault { json_file_options } = &made.logging else {
        panic!("{:?}", made.logging)
    };
    assert_eq!(json_file_options["max-size"], "10m");
    assert_eq!(made.stop_grace_period.as_secs(), 10);
}

#[test]
fn aliases_of_the_compose_file_become_network_aliases() {
    let mut spec = spec();
    spec.container.engine_options.aliases = vec!["front".into(), "web".into()];
    let made = create(&cluster(), &with_spec(2, spec));
    assert_eq!(made.network.aliases, ["web", "web.2", "front"]);
}

#[test]
fn a_container_that_shares_resources_waits_for_the_other() {
    let shares = |of| vec![SharedContainer { resource: SharedResource::Network, task: of }];
    let web = |of| Assignment { shared_containers: shares(of), ..task(2) };
    Rig::ready(vec![web(None)], vec![]).idle();
    let mut rig = Rig::ready(vec![task(1), web(Some(id(1)))], vec![]);
    rig.done(ActionKind::Create, container(1, ContainerState::Created));
    let made = rig.actions.iter().find_map(|a| match a {
        Action::Create(create) if create.task == id(2) => Some(create.shared_containers.clone()),
        _ => None,
    });
    let other =
        ContainerShare { part: SharedResource::Network, container: ContainerId("c1".into()) };
    assert_eq!(made, Some(vec![other]));
}

#[test]
fn the_digest_depends_on_the_spec_only() {
    let digest = |a: &model::Assignment| create(&cluster(), a).labels[label::DIGEST].clone();
    assert_eq!(digest(&task(1)), digest(&task(2)));
    let mut other = spec();
    other.container.environment.insert("A".into(), "b".into());
    assert_ne!(digest(&task(1)), digest(&with_spec(1, other)));
}

#[test]
fn established_and_external_volumes_must_exist() {
    let source = |task: &model::Assignment| match &create(&cluster(), task).mounts[0].source {
        ContainerMountSource::Volume { name, must_exist, labels, .. } => {
            (name.clone(), *must_exist, labels[label::VOLUME].clone())
        }
        other => panic!("not a volume: {other:?}"),
    };
    let mut task = stateful(1);
    let volume: model::VolumeName = "data".parse().unwrap();
    assert_eq!(source(&task), ("shop_data".into(), false, "data".into()));
    task.volumes_with_data.insert(volume.clone());
    assert_eq!(source(&task), ("shop_data".into(), true, "data".into()));
    task.volumes_with_data.clear();
    let named = VolumeSpec { name: Some("old".into()), ..VolumeSpec::default() };
    task.volumes.insert(volume.clone(), named.clone());
    assert_eq!(source(&task), ("old".into(), false, "data".into()), "it is made under that name");
    task.volumes.insert(volume, VolumeSpec { external: true, ..named });
    assert_eq!(source(&task), ("old".into(), true, "data".into()));
}

#[test]
fn debug_output_hides_the_environment() {
    let mut spec = spec();
    spec.container.environment.insert("TOKEN".into(), "hunter2".into());
    let source = MountSource::Bind("/srv".into());
    spec.container.mounts = vec![Mount {
        source,
        target: "/srv".into(),
        read_only: true,
        options: model::MountOptions::default(),
    }];
    let made = create(&cluster(), &with_spec(1, spec));
    assert!(!format!("{made:?}").contains("hunter2"));
}

#[test]
fn placeholders_identify_the_replica() {
    let rendered = |slot, text: &str| {
        let mut spec = spec();
        spec.container.environment.insert("TEMPLATE".into(), text.into());
        let task = Assignment { slot, ..with_spec(2, spec) };
        create(&cluster(), &task).environment["TEMPLATE"].clone()
    };
    let (second, everywhere) = (model::Slot::Number(2), model::Slot::Node(NODE));
    for (slot, text, expected) in [
        (second, "{{.Task.Slot}}", "2"),
        (everywhere, "{{.Task.Slot}}", "node7"),
        (second, "{{.Task.Name}}", "shop-web-2.2-0"),
        (second, "{{.Task.ID}}", "2-0"),
        (second, "{{.Service.ID}}", "5"),
        (second, "{{.Node.ID}} is {{ .Node.Hostname }}", "7 is n7"),
        (second, "{{.Message}} {{.Task.Nothing}}", "{{.Message}} {{.Task.Nothing}}"),
    ] {
        assert_eq!(rendered(slot, text), expected, "{text}");
    }
}

#[test]
fn host_names_and_paths_support_placeholders() {
    let mut spec = spec();
    spec.container.hostname = Some("db-{{.Task.Slot}}".into());
    spec.container.mounts = vec![Mount {
        source: MountSource::Bind("/srv/{{.Node.Hostname}}/{{.Task.Slot}}".into()),
        target: "/data".into(),
        read_only: false,
        options: model::MountOptions::default(),
    }];
    let made = create(&cluster(), &with_spec(2, spec.clone()));
    assert_eq!(made.hostname, "db-2");
    assert_eq!(made.mounts[0].source, ContainerMountSource::Bind { path: "/srv/n7/2".into() });
    let long = "h".repeat(60);
    spec.container.hostname = Some(format!("{long}-{{{{.Task.Name}}}}"));
    assert_eq!(create(&cluster(), &with_spec(2, spec)).hostname, format!("{long}-sho"));
}

#[test]
fn environment_variables_identify_the_replica() {
    let mut spec = spec();
    let digest = create(&cluster(), &with_spec(2, spec.clone())).labels[label::DIGEST].clone();
    let rendered = |task: &Assignment| -> Vec<String> {
        create(&cluster(), task).environment.iter().map(|(k, v)| format!("{k}={v}")).collect()
    };
    let all = ["CLUSTER_NODE=n7", "CLUSTER_PROJECT=shop", "CLUSTER_SERVICE=web", "CLUSTER_SLOT=2"];
    assert_eq!(rendered(&with_spec(2, spec.clone())), all);
    let older = Assignment { node: None, service_id: None, ..with_spec(2, spec.clone()) };
    assert_eq!(rendered(&older), all[1..], "a view of an older manager names no node");
    assert_eq!(create(&cluster(), &older).labels[label::DIGEST], digest);
    spec.container.environment.insert("CLUSTER_SLOT".into(), "mine".into());
    assert_eq!(rendered(&with_spec(2, spec))[3], "CLUSTER_SLOT=mine");
}

#[test]
fn a_global_replica_is_named_after_its_node() {
    let global = Assignment { slot: model::Slot::Node(NODE), ..task(1) };
    let made = create(&cluster(), &global);
    assert_eq!(made.name, format!("shop-web-n7.{}", global.task));
    assert_eq!(made.environment["CLUSTER_SLOT"], "n7");
    assert_eq!(made.hostname, "web-node7", "stored data may depend on it");
}

#[test]
fn the_digest_is_stable_across_releases() {
    let made = create(&cluster(), &with_spec(1, spec()));
    assert_eq!(made.labels[label::DIGEST], "8c6bd99764f8521e");
}

#[test]
fn with_a_mesh_the_address_is_fixed_and_aliases_are_empty() {
    let mut assignment = task(1);
    assert_eq!(create(&cluster(), &assignment).network.mesh_endpoint, None);
    let subnet: model::Subnet = "10.128.4.0/23".parse().unwrap();
    let address = [10, 128, 4, 9].into();
    let at = model::NetworkAttachment {
        subnet,
        subnet_number: 2,
        address,
        on_custom_networks: false,
        mtu: Some(1300),
    };
    assignment.network = Some(at);
    let network = create(&cluster(), &assignment).network;
    assert_eq!(network.aliases, [""; 0], "it would answer for its own containers only");
    let (bridge, mtu) = ("cl-2".into(), Some(1300));
    assert_eq!(network.mesh_endpoint, Some(agent::MeshEndpoint { subnet, bridge, address, mtu }));
    assert_eq!(network.name, "cl_shop");
    assignment.network = Some(model::NetworkAttachment { on_custom_networks: true, ..at });
    assert_eq!(create(&cluster(), &assignment).network.name, "cl_shop.2");
}

//! Deployments of one service on a cluster of one node, from machines that have different things at `./data`.

use super::*;
use crate::admin::missing_paths;
use crate::admin::summary::tests::{apply as commit, empty_cluster};
use model::{Command, Content, CopyReport, Deploy, Remove, Report, TaskState, TaskStatus};
use std::collections::BTreeSet;

struct Rig {
    state: State,
    node: NodeId,
    /// The node's answer about paths.
    answer: v1::PathsReply,
    is_on_node: bool,
    /// The project folder on the client's machine.
    folder: &'static str,
    remarks: Vec<String>,
}

impl Rig {
    fn new(is_on_node: bool) -> Self {
        let state = empty_cluster();
        let node = *state.nodes.keys().next().unwrap();
        Self {
            state,
            node,
            answer: v1::PathsReply::default(),
            is_on_node,
            folder: "/srv/shop",
            remarks: Vec::new(),
        }
    }

    /// Deploys and starts the service. Every shipped bundle gets a new version.
    fn deploy(&mut self, mounts: &str, kind: Kind) -> Result<Arc<ServiceSpec>, String> {
        let text = format!("name: shop\nservices: {{db: {{image: db, volumes: [{mounts}]}}}}\n");
        let mut spec = compose::parse_canonical(&text, true).unwrap();
        let source = |name: &str, kind: Kind| v1::MountedSource {
            name: format!("folder.{name}"),
            host_path: format!("{}/{name}", self.folder),
            kind: kind.into(),
            obstacle: "it has 200.0 MiB".to_owned(),
        };
        let sources = [source("data", kind), source("conf", Kind::Files)];
        self.remarks.clear();
        let deployment = Deployment { state: &self.state, spec: &spec, sources: &sources };
        let client = self.is_on_node.then_some((self.node, &self.answer));
        let handlings = deployment.decide(client, &mut self.remarks)?;
        let candidates = missing_paths::candidates(&self.state, &spec, &self.answer.missing);
        let answers = [(self.node, self.answer.clone())].into();
        missing_paths::add_host_folders(
            &self.state,
            &mut spec,
            &candidates,
            &answers,
            &mut self.remarks,
        );
        apply(&self.state, &mut spec, &handlings, &sources);
        let service = Arc::make_mut(spec.services.values_mut().next().unwrap());
        service.set_content_versions(|key| match &handlings[key] {
            Handling::Keep { version, .. } => version.clone(),
            _ => self.state.index.to_string(),
        });
        let service = Arc::new(service.clone());
        let contents = service.content_refs().map(|r| (r.id, Content::outside_log(1))).collect();
        let (logins, privileges) = (BTreeMap::new(), BTreeSet::new());
        let deploy = Deploy {
            spec,
            expected_generation: None,
            logins,
            contents,
            privileges,
            grant_privileges: false,
        };
        commit(&mut self.state, Command::Deploy(deploy));
        self.start_tasks();
        Ok(service)
    }

    fn start_tasks(&mut self) {
        let changes =
            planner::plan(&self.state, self.state.now, &planner::Settings::default()).changes;
        commit(&mut self.state, Command::Plan(changes));
        let statuses = self.state.tasks.keys().map(|task| TaskStatus {
            task: *task,
            state: TaskState::Running,
            healthy: true,
            has_health_check: false,
            address: None,
            memory_used: 0,
            restarts_in_place: 0,
        });
        let report =
            Report { node: self.node, statuses: statuses.collect(), deleted_volumes: Vec::new() };
        commit(&mut self.state, Command::Report(report));
    }
}

fn bound(spec: &ServiceSpec) -> Vec<&str> {
    binds(spec).map(|(path, _)| path).collect()
}

#[test]
fn data_stays_in_place_on_a_node_and_is_copied_from_elsewhere() {
    for (is_on_node, kind, in_place, is_data) in [
        (true, Kind::Data, true, None),
        (true, Kind::Unshippable, true, None),
        (true, Kind::Files, false, Some(false)),
        (true, Kind::Empty, false, Some(true)),
        (false, Kind::Data, false, Some(true)),
    ] {
        let spec = Rig::new(is_on_node).deploy("./data:/d", kind).unwrap();
        assert_eq!(bound(&spec) == ["/srv/shop/data"], in_place, "{kind:?}");
        assert_eq!(spec.working_copies().next().map(|copy| copy.is_data), is_data, "{kind:?}");
        assert!(spec.is_stateful());
    }
    let refused = Rig::new(false).deploy("./data:/d", Kind::Unshippable).unwrap_err();
    assert!(
        refused.starts_with("cannot ship ./data: it has 200.0 MiB; deploy on a node"),
        "{refused}"
    );
}

#[test]
fn a_folder_in_place_is_found_from_another_machine_and_after_down() {
    let mut rig = Rig::new(true);
    let first = rig.deploy("./data:/d", Kind::Data).unwrap();
    (rig.is_on_node, rig.folder) = (false, "/home/dev/shop");
    assert_eq!(rig.deploy("./data:/d", Kind::Empty).unwrap(), first);
    commit(
        &mut rig.state,
        Command::Remove(Remove { project: "shop".parse().unwrap(), volumes: false }),
    );
    assert_eq!(rig.deploy("./data:/d", Kind::Files).unwrap(), first);
    assert!(rig.state.check_data_loss(rig.node).is_err());
    rig.deploy("./data:/d:ro", Kind::Files).unwrap();
    assert!(rig.remarks[0].contains("its data on node1 is kept"), "{:?}", rig.remarks);
}

#[test]
fn a_bound_folder_stays_without_a_new_container() {
    let mut rig = Rig::new(true);
    let before =
        rig.deploy("/srv/shop/conf:/c:ro, /srv/shop/data:/d:rslave, /mnt:/m", Kind::Files).unwrap();
    let after = rig.deploy("./conf:/c:ro, ./data:/d, /mnt:/m", Kind::Files).unwrap();
    assert!(before.creates_same_task(&after), "{after:?}");
    assert_eq!(after.host_folders[0].node, Some(rig.node));
    assert_eq!(rig.deploy("./conf:/c:ro, ./data:/d, /mnt:/m", Kind::Files).unwrap(), after);
}

#[test]
fn folders_in_use_and_sensitive_paths_are_not_taken() {
    let mut rig = Rig::new(true);
    rig.answer.used_by.insert("/srv/shop/data".to_owned(), "shop-db-1".to_owned());
    for kind in [Kind::Data, Kind::Files, Kind::Empty] {
        let refused = rig.deploy("./data:/d", kind).unwrap_err();
        assert!(
            refused.starts_with("container shop-db-1 on node1 is using /srv/shop/data"),
            "{refused}"
        );
    }
    for folder in ["/var/lib/clusterd", "/srv/../proc", "srv", "/{{.Node.ID}}"] {
        rig.folder = folder;
        let refused = rig.deploy("./data:/d", Kind::Data).unwrap_err();
        assert!(refused.contains("needs a grant"), "{refused}");
    }
}

#[test]
fn files_are_updated_until_a_container_modifies_one() {
    let mut rig = Rig::new(false);
    let mut last = rig.deploy("./data:/d", Kind::Files).unwrap();
    for (state, kind, is_updated, remarks) in [
        (CopyState::Extended, Kind::Files, true, 0),
        (CopyState::Extended, Kind::Empty, false, 0),
        (CopyState::Extended, Kind::Unshippable, false, 1),
        (CopyState::Modified, Kind::Files, false, 1),
    ] {
        let copies = vec![(rig.state.volumes.keys().next().unwrap().clone(), state)];
        commit(&mut rig.state, Command::ReportCopies(CopyReport { node: rig.node, copies }));
        let next = rig.deploy("./data:/d", kind).unwrap();
        assert_eq!((next != last, rig.remarks.len()), (is_updated, remarks), "{state:?} {kind:?}");
        last = next;
    }
}

#[test]
fn a_writable_path_that_no_node_has_gets_a_home() {
    let mut rig = Rig::new(true);
    rig.answer.missing = ["/srv/new", "/srv/read", "/run/docker.sock"].map(str::to_owned).into();
    let mounts = "/srv/new:/n, /srv/read:/r:ro, /srv/shared:/s, /run/docker.sock:/e";
    let first = rig.deploy(mounts, Kind::Empty).unwrap();
    let folders: Vec<_> =
        first.host_folders.iter().map(|f| (f.host_path.as_str(), f.node)).collect();
    assert_eq!((folders, rig.remarks.len()), (vec![("/srv/new", None)], 1));
    rig.answer.missing.clear();
    assert_eq!(rig.deploy(mounts, Kind::Empty).unwrap(), first);
}

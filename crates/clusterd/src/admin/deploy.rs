//! `clusterctl deploy`: parses the canonical Compose document, resolves each image once, and proposes the project to
//! the cluster.

use crate::admin::names::unresolved_names;
use crate::admin::write::{propose, scaled};
use crate::admin::{contents, deploy_changes, folders, missing_paths, volumes};
use crate::manager_driver::ManagerDriver;
use crate::manager_driver::sealed::LOGIN_PURPOSE;
use crate::manager_driver::status::refusal_status;
use crate::node::NodeContext;
use api::v1::{self, containers_client::ContainersClient};
use futures::future::join_all;
use model::{
    Availability, Command, Deploy, Image, NodeId, Outcome, Privilege, ProjectName, ProjectSpec,
    PullPolicy, Readiness, Refusal, ServiceSpec, State, limits,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Timeout for asking one node about one image.
const IMAGE_QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Deploys a project.
pub(crate) async fn deploy(
    node: &NodeContext,
    manager: &ManagerDriver,
    message: v1::DeployRequest,
) -> Result<v1::DeployReply, Status> {
    if message.document.len() > limits::MAX_COMPOSE_BYTES {
        return Err(Status::resource_exhausted("the Compose document is larger than 1 MiB"));
    }
    let (mut spec, powers) = compose::parse_with_privileges(&message.document)
        .map_err(|complaints| Status::invalid_argument(complaints.to_string()))?;
    spec.adapt_default_restart(manager.log.state().feature_level, !message.complete_by_default);
    // `apply` checks this again. The early check saves resolving the images.
    let granted = manager.log.state().granted(&spec.name);
    let missing: BTreeSet<Privilege> =
        powers.iter().filter(|p| !p.is_granted_by(&granted)).cloned().collect();
    if !missing.is_empty() && !message.allow_host {
        return Err(refusal_status(&Refusal::PrivilegesNotGranted { project: spec.name, missing }));
    }
    let mut remarks = Vec::new();
    let handlings = decide_folders(node, manager, &mut spec, &message, &mut remarks).await?;
    let needed_bundles = contents::needed_bundles(&handlings, &message.contents);
    if !needed_bundles.is_empty() {
        return Ok(v1::DeployReply { needed_bundles, ..v1::DeployReply::default() });
    }
    let (image_remarks, missing_images) =
        resolve_images(node, manager, &mut spec, &message.logins, &message.buildable_images)
            .await?;
    if !missing_images.is_empty() {
        return Ok(v1::DeployReply { missing_images, ..v1::DeployReply::default() });
    }
    remarks.extend(image_remarks);
    spec.source = compose::canonical(&spec);
    folders::apply(&manager.log.state(), &mut spec, &handlings, &message.sources);
    let adoptions = volumes::deploy::check(node, &manager.log.state(), &spec, &mut remarks).await?;
    let mut spec = adapt_to_cluster(manager, spec, &mut remarks)?;
    remarks.extend(super::certificates::adapt_project(&manager.log.state(), &mut spec));
    let contents =
        contents::resolve_contents(node, manager, &mut spec, message.contents, &handlings).await?;
    if !message.dry_run {
        crate::membership::images::locate(node, manager, &spec, &message.logins).await?;
        volumes::deploy::adopt(manager, adoptions).await?;
    }
    let seal =
        |(host, login): (String, Vec<u8>)| (host, manager.sealer.seal(&login, LOGIN_PURPOSE));
    let logins = message.logins.into_iter().map(seal).collect();
    let (seen, grant) = (Some(message.seen).filter(|_| !message.dry_run), message.allow_host);
    let mut deploy = Deploy {
        spec,
        expected_generation: seen,
        logins,
        contents,
        privileges: powers,
        grant_privileges: grant,
    };
    let state = manager.log.state();
    if message.keep_orphans {
        if state.projects.get(&deploy.spec.name).map_or(0, |p| p.generation) < message.seen {
            return Err(Status::unavailable(
                "this manager does not have the project's newest state",
            ));
        }
        state.keep_orphans(&mut deploy).map_err(|e| Status::failed_precondition(e.to_string()))?;
    }
    let reply = commit(manager, &state, deploy, message.dry_run, message.request).await?;
    Ok(v1::DeployReply { remarks, ..reply })
}

/// Proposes the deployment, or with `dry_run` only applies it to a copy of the state. Returns its changes.
async fn commit(
    manager: &ManagerDriver,
    state: &State,
    deploy: Deploy,
    dry_run: bool,
    request: Option<v1::RequestId>,
) -> Result<v1::DeployReply, Status> {
    let (project, command) = (deploy.spec.name.clone(), Command::Deploy(deploy));
    let (expected, after) = deploy_changes::try_out(state, &command);
    let changes = Some(deploy_changes::compare(state, &after, &project));
    let (index, outcome) = match expected {
        _ if !dry_run => propose(manager, command, request).await?,
        Outcome::Refused(why) => return Err(refusal_status(&why)),
        outcome => (0, outcome),
    };
    let Outcome::Accepted { generation, scaled: counts, changed } = outcome else {
        return Err(Status::internal(format!("unexpected outcome {outcome:?}")));
    };
    let changed = changed.iter().map(ToString::to_string).collect();
    let generation = if dry_run { 0 } else { generation };
    Ok(v1::DeployReply {
        index,
        generation,
        scaled: scaled(&counts),
        changed,
        changes,
        ..v1::DeployReply::default()
    })
}

/// Decides what becomes of the files and folders that services mount, after asking the nodes about new ones.
async fn decide_folders(
    node: &NodeContext,
    manager: &ManagerDriver,
    spec: &mut ProjectSpec,
    message: &v1::DeployRequest,
    remarks: &mut Vec<String>,
) -> Result<folders::Handlings, Status> {
    let state = manager.log.state();
    let deployment = folders::Deployment { state: &state, spec, sources: &message.sources };
    let candidates = missing_paths::candidates(&state, spec, &message.missing_paths);
    let paths = [deployment.new_paths(), candidates.clone()].concat();
    let answers = missing_paths::ask_nodes(node, &state, paths).await;
    let is_client =
        |answer: &v1::PathsReply| !answer.machine.is_empty() && answer.machine == message.machine;
    // Several nodes may share one kernel. The client is then most likely on the one that it has called.
    let on_machine = answers.iter().filter(|(_, answer)| is_client(answer));
    let client =
        on_machine.max_by_key(|(id, _)| **id == node.id()).map(|(id, answer)| (*id, answer));
    // Without its answer, this node would copy a folder that a container may be writing to.
    if message.machine == api::machine_id()
        && client.is_none()
        && !deployment.new_paths().is_empty()
    {
        return Err(Status::failed_precondition(
            "cannot check whether containers are using the mounted folders: the container engine of this node does not answer",
        ));
    }
    let handlings = deployment.decide(client, remarks).map_err(Status::failed_precondition)?;
    missing_paths::add_host_folders(&state, spec, &candidates, &answers, remarks);
    Ok(handlings)
}

/// Adapts the project to the cluster's feature level. Adds a remark if its networks cannot be separated.
fn adapt_to_cluster(
    manager: &ManagerDriver,
    spec: ProjectSpec,
    remarks: &mut Vec<String>,
) -> Result<ProjectSpec, Status> {
    let state = manager.log.state();
    if state.mesh().is_none() {
        let usable = state.nodes.values().filter(|n| n.availability == Availability::Active);
        remarks.extend(unresolved_names(&spec, usable.count()));
    }
    let sets: BTreeSet<Vec<&str>> = spec.services.values().map(|s| s.network_names()).collect();
    if sets.len() > 1 && state.mesh().is_none() {
        remarks.push(
            "this cluster has no container network across hosts: all services of the project share one network on each node"
                .to_owned(),
        );
    }
    spec.for_feature_level(state.feature_level).map_err(|network| {
        Status::failed_precondition(format!(
            "network {network} is internal or external, which some nodes do not support yet; upgrade them first (`clusterctl nodes` shows their versions)"
        ))
    })
}

/// Resolves each image once, so that all replicas run the same one. Fails if an image is on no node and cannot be
/// pulled, unless it is `buildable`. Returns remarks, and the images that must be built.
async fn resolve_images(
    node: &NodeContext,
    manager: &ManagerDriver,
    spec: &mut ProjectSpec,
    logins: &BTreeMap<String, Vec<u8>>,
    buildable: &[String],
) -> Result<(Vec<String>, Vec<String>), Status> {
    let images: BTreeSet<(String, PullPolicy)> = spec
        .services
        .values()
        .flat_map(|s| images(s))
        .filter(|image| image.resolved.is_none())
        .map(|image| (image.reference.clone(), image.pull))
        .collect();
    let mut found = BTreeMap::new();
    let (mut remarks, mut missing) = (Vec::new(), Vec::new());
    let state = manager.log.state();
    let stored_login = |registry: &str| {
        let sealed = state.projects.get(&spec.name)?.logins.get(registry)?;
        Some(manager.sealer.open(sealed, LOGIN_PURPOSE).ok()?.to_vec())
    };
    let asked = images.iter().map(|(reference, pull)| {
        let registry = model::registry(reference);
        let given = logins.get(registry).cloned();
        let stored = if given.is_none() { stored_login(registry) } else { None };
        async move {
            let login = given.as_ref().or(stored.as_ref()).map_or(&[][..], |login| login);
            let answers = ask_nodes(node, manager, reference, *pull, login).await;
            // The login of an earlier deployment may have expired, and public images need none.
            let was_rejected =
                |a: &Answer| a.queries_registry && !a.reply.registry_error.is_empty();
            if stored.is_some() && answers.iter().any(was_rejected) {
                return ask_nodes(node, manager, reference, *pull, &[]).await;
            }
            answers
        }
    });
    let asked = join_all(asked).await;
    for ((reference, pull), answers) in images.into_iter().zip(asked) {
        let known =
            running_image(&state, &spec.name, &reference).filter(|_| pull != PullPolicy::Always);
        let resolved = match choose_image(&reference, pull, &answers, &mut remarks) {
            Err(why) => {
                // A copy on some nodes may be newer than the running image.
                let on_no_node = answers.iter().all(|answer| answer.reply.id.is_empty());
                let may_build = pull != PullPolicy::Always && buildable.contains(&reference);
                if on_no_node && known.is_none() && may_build {
                    missing.push(reference);
                    continue;
                }
                let known = known.filter(|_| on_no_node).ok_or(why)?;
                remarks.push(format!(
                    "cannot resolve {reference} in its registry{}; keeping the running image",
                    registry_error(&answers)
                ));
                Some(known)
            }
            Ok(resolved) => {
                remarks.extend(newer_image_remark(&answers, &reference, known.as_deref()));
                resolved
            }
        };
        found.insert((reference, pull), resolved);
    }
    set_resolved_images(spec, &found);
    Ok((remarks, missing))
}

/// Writes the resolved images into the services.
fn set_resolved_images(
    spec: &mut ProjectSpec,
    found: &BTreeMap<(String, PullPolicy), Option<String>>,
) {
    for service in spec.services.values_mut() {
        let mut changed: ServiceSpec = (**service).clone();
        let steps = changed.container.hooks.pre_start.iter_mut().filter_map(|s| s.image.as_mut());
        for image in steps.chain([&mut changed.container.image]) {
            let resolved = found.get(&(image.reference.clone(), image.pull));
            if let Some(resolved) = resolved.filter(|_| image.resolved.is_none()) {
                image.resolved.clone_from(resolved);
            }
        }
        *service = Arc::new(changed);
    }
}

/// Returns the image that the running release uses for `reference`. Nodes may have it without the name, under its
/// digest only.
fn running_image(state: &State, project: &ProjectName, reference: &str) -> Option<String> {
    let services = state.projects.get(project)?.services.values();
    let specs: Vec<_> =
        services.filter_map(|id| state.services.get(id)).map(|s| Arc::clone(s.spec())).collect();
    let mut all = specs.iter().flat_map(|spec| images(spec));
    all.find(|image| image.reference == reference).and_then(|image| image.resolved.clone())
}

/// Returns a remark if the registry has a newer image for `reference` than the running one. The deployment replaces it,
/// which may be unwanted for a database.
fn newer_image_remark(answers: &[Answer], reference: &str, known: Option<&str>) -> Option<String> {
    let known = known?;
    let given = answers.iter().find(|a| a.queries_registry && a.reply.id.is_empty())?;
    let other = !given.reply.digest.is_empty() && given.reply.digest != known;
    other.then(|| format!("{reference} has a newer image, which replaces the running one; set `image: {known}` to keep it"))
}

/// Returns the images of a service: that of its container and those of its `pre_start` steps.
fn images(service: &ServiceSpec) -> impl Iterator<Item = &Image> {
    let steps = service.container.hooks.pre_start.iter().filter_map(|step| step.image.as_ref());
    steps.chain([&service.container.image])
}

/// The answer of one node about an image.
struct Answer {
    node: String,
    /// The node was selected to query the registry.
    queries_registry: bool,
    reply: v1::ImageReply,
}

async fn ask_nodes(
    node: &NodeContext,
    manager: &ManagerDriver,
    reference: &str,
    pull: PullPolicy,
    login: &[u8],
) -> Vec<Answer> {
    let state = manager.log.state();
    let ready: Vec<_> = state
        .nodes
        .values()
        .filter(|n| n.readiness == Readiness::Ready && n.info.engine_ready)
        .collect();
    let ids: Vec<NodeId> = ready.iter().map(|n| n.id).collect();
    let querier = registry_querier(&ids, node.id()).filter(|_| pull != PullPolicy::Never);
    let asked = ready.into_iter().map(|n| {
        let queries_registry = querier == Some(n.id);
        let request = v1::ImageRequest {
            reference: reference.to_owned(),
            ask_registry: queries_registry,
            always: queries_registry && pull == PullPolicy::Always,
            login: if queries_registry { login.to_vec() } else { Vec::new() },
        };
        let (id, address, name) = (n.id, n.control_address(), n.name.to_string());
        async move {
            let mut client = ContainersClient::new(node.dialer.shared_channel(id, address));
            let reply = tokio::time::timeout(IMAGE_QUERY_TIMEOUT, client.image(request))
                .await
                .ok()?
                .ok()?
                .into_inner();
            Some(Answer { node: name, queries_registry, reply })
        }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Selects the node that queries the registry: this one if its engine is ready, otherwise the first ready one.
fn registry_querier(ready: &[NodeId], me: NodeId) -> Option<NodeId> {
    if ready.contains(&me) { Some(me) } else { ready.first().copied() }
}

/// Returns the error of the registry in parentheses, or nothing.
fn registry_error(answers: &[Answer]) -> String {
    let errors = answers.iter().filter(|a| !a.reply.registry_error.is_empty());
    let error = errors.max_by_key(|a| a.queries_registry);
    error.map(|a| format!(" ({})", a.reply.registry_error)).unwrap_or_default()
}

/// Chooses one image for all nodes: by the registry's digest, otherwise by the id of the copies on the nodes.
fn choose_image(
    reference: &str,
    pull: PullPolicy,
    answers: &[Answer],
    remarks: &mut Vec<String>,
) -> Result<Option<String>, Status> {
    if pull != PullPolicy::Always && is_local_only(answers) {
        remarks.push(format!(
            "image {reference} is in no registry, and the nodes' engines identify images differently; use a new tag for each build, so that a deployment notices the change"
        ));
        remarks.extend(missing_copies(reference, answers));
        return Ok(None);
    }
    let is_relevant = |a: &&Answer| a.queries_registry || pull != PullPolicy::Always;
    let known = answers.iter().filter(is_relevant).filter(|a| !a.reply.digest.is_empty());
    let mut known: Vec<&Answer> = known.collect();
    known.sort_by_key(|a| !a.queries_registry);
    if let Some(first) = known.first() {
        let is_on_node = !first.reply.id.is_empty();
        if is_on_node && known.iter().any(|a| a.reply.digest != first.reply.digest) {
            remarks.push(format!(
                "the nodes have different copies of {reference}; using that of {}",
                first.node
            ));
        }
        return Ok(Some(first.reply.digest.clone()));
    }
    if pull == PullPolicy::Always {
        return Err(Status::failed_precondition(format!(
            "cannot pull image {reference}{}; without `pull_policy: always`, the nodes use their own copies",
            registry_error(answers)
        )));
    }
    let have: Vec<&Answer> = answers.iter().filter(|a| !a.reply.id.is_empty()).collect();
    let ids: BTreeSet<&str> = have.iter().map(|a| a.reply.id.as_str()).collect();
    let Some(id) = ids.first() else {
        return Err(Status::failed_precondition(format!(
            "image {reference} is on no node and cannot be pulled{}; load it with `clusterctl image load FILE`",
            registry_error(answers)
        )));
    };
    if ids.len() > 1 {
        return Err(Status::failed_precondition(format!(
            "image {reference} differs between nodes and is in no registry; load the right one with `clusterctl image load FILE`"
        )));
    }
    let on_all_nodes =
        || format!("image {reference} is in no registry; the nodes use their own copies");
    remarks.push(missing_copies(reference, answers).unwrap_or_else(on_all_nodes));
    Ok(Some((*id).to_owned()))
}

/// Returns a remark if some nodes have no copy of an image that is in no registry.
fn missing_copies(reference: &str, answers: &[Answer]) -> Option<String> {
    let lack: Vec<&str> =
        answers.iter().filter(|a| a.reply.id.is_empty()).map(|a| a.node.as_str()).collect();
    (!lack.is_empty()).then(|| {
        format!(
            "image {reference} is in no registry and missing on {}; replicas start there once it has been copied",
            lack.join(", ")
        )
    })
}

/// Returns whether an image is in no registry although some nodes report a digest.
///
/// Engines with the containerd image store derive a digest from the image id, which other engines do not know. Only the
/// name identifies the image on nodes with different stores.
fn is_local_only(answers: &[Answer]) -> bool {
    let is_derived = |a: &Answer| !a.reply.id.is_empty() && a.reply.digest.ends_with(&a.reply.id);
    let has_no_digest = |a: &Answer| a.reply.digest.is_empty() && !a.reply.id.is_empty();
    let mut named = answers.iter().filter(|a| !a.reply.digest.is_empty()).peekable();
    named.peek().is_some() && named.all(is_derived) && answers.iter().any(has_no_digest)
}

/// Returns the nodes that are not lost, with their addresses and names.
pub(crate) fn reachable_nodes(
    manager: &ManagerDriver,
) -> Vec<(NodeId, std::net::SocketAddr, String)> {
    let state = manager.log.state();
    let ready = state.nodes.values().filter(|n| n.readiness != Readiness::Lost);
    ready.map(|n| (n.id, n.control_address(), n.name.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(node: &str, digest: &str, id: &str) -> Answer {
        let reply =
            v1::ImageReply { digest: digest.into(), id: id.into(), ..v1::ImageReply::default() };
        Answer { node: node.into(), queries_registry: false, reply }
    }

    #[test]
    fn one_ready_node_queries_the_registry() {
        let ready = [NodeId(2), NodeId(3)];
        assert_eq!(registry_querier(&ready, NodeId(3)), Some(NodeId(3)));
        assert_eq!(
            registry_querier(&ready, NodeId(1)),
            Some(NodeId(2)),
            "its own engine is not ready"
        );
        assert_eq!(registry_querier(&[], NodeId(1)), None);
    }

    #[test]
    fn an_image_is_chosen_by_digest_or_by_its_only_id() {
        let mut remarks = Vec::new();
        let mut settled =
            |answers: &[Answer]| choose_image("web", PullPolicy::Missing, answers, &mut remarks);
        let known = [answer("a", "", "sha256:1"), answer("b", "web@sha256:9", "sha256:2")];
        assert_eq!(settled(&known).unwrap().as_deref(), Some("web@sha256:9"));
        let stores = [answer("a", "web@sha256:1", "sha256:1"), answer("b", "", "sha256:2")];
        assert_eq!(settled(&stores).unwrap(), None, "a digest from one kind of store only");
        let copies = [answer("a", "", "sha256:1"), answer("b", "", "")];
        assert_eq!(settled(&copies).unwrap().as_deref(), Some("sha256:1"));
        let differ = [answer("a", "", "sha256:1"), answer("b", "", "sha256:2")];
        assert!(settled(&differ).unwrap_err().message().contains("differs"));
        let mut refused = answer("a", "", "");
        refused.reply.registry_error = "denied".into();
        assert!(settled(&[refused]).unwrap_err().message().contains("(denied)"));
        assert_eq!(remarks.len(), 2, "{remarks:?}");
        assert!(remarks[0].contains("new tag") && remarks[1].contains("missing on b"));
    }

    #[test]
    fn a_newer_image_is_reported() {
        let remark = |id: &str, known| {
            let given = Answer { queries_registry: true, ..answer("a", "db@sha256:2", id) };
            newer_image_remark(&[answer("b", "", ""), given], "db:lts", known)
        };
        let text = remark("", Some("db@sha256:1")).unwrap();
        assert!(text.contains("set `image: db@sha256:1` to keep it"), "{text}");
        assert_eq!(remark("", Some("db@sha256:2")), None);
        assert_eq!(remark("", None), None, "the service is new");
        assert_eq!(
            remark("sha256:2", Some("db@sha256:1")),
            None,
            "the image was built or loaded locally"
        );
    }

    #[test]
    fn an_image_that_is_always_pulled_is_chosen_by_the_registry() {
        let mut remarks = Vec::new();
        let mut settled =
            |answers: &[Answer]| choose_image("web", PullPolicy::Always, answers, &mut remarks);
        let asker =
            |digest: &str| Answer { queries_registry: true, ..answer("a", digest, "sha256:1") };
        let copy = || answer("b", "web@sha256:9", "sha256:2");
        assert_eq!(
            settled(&[copy(), asker("web@sha256:a")]).unwrap().as_deref(),
            Some("web@sha256:a")
        );
        let mut refused = asker("");
        refused.reply.registry_error = "toomanyrequests".into();
        let why = settled(&[copy(), refused]).unwrap_err();
        assert!(why.message().contains("(toomanyrequests)"), "{why}");
    }
}

//! Commands about projects: deploy, scale and remove.

use super::{Now, dependencies, shared_containers};
use crate::limits::{MAX_PROJECTS, MAX_REPLICAS_PER_SERVICE, MAX_SERVICES_PER_PROJECT};
use crate::{
    Autoscaling, Deploy, Event, NodeId, Outcome, Port, PortMode, Project, ProjectName, Refusal,
    Remove, Scale, Service, ServiceId, ServiceName, ServiceSpec, State, Volume, VolumeKey,
    VolumeName,
};
use imbl::{OrdMap, OrdSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Applied = Result<Outcome, Refusal>;

impl State {
    pub(super) fn deploy(&mut self, now: Now, deploy: &Deploy) -> Applied {
        let name = &deploy.spec.name;
        self.check_generation(name, deploy.expected_generation)?;
        self.check_limits(deploy)?;
        let deploy = &*self.assign_ports(deploy)?;
        self.check_schedule_count(deploy)?;
        self.check_ports(deploy)?;
        self.check_http_rules(name, &deploy.spec.services)?;
        dependencies::check(&deploy.spec.services)?;
        self.check_contents(deploy)?;
        let joined = self.resolve_external_networks(deploy)?;
        let mut counts = shared_containers::counts(&deploy.spec.services, |service| {
            self.service(name, service).filter(|s| !s.is_global()).map(|s| s.scale)
        })?;
        self.keep_autoscaled_sizes(deploy, &mut counts)?;
        self.check_privileges(now, deploy)?;
        let mut project =
            self.projects.get(name).cloned().unwrap_or_else(|| new_project(name, now));
        project.generation += 1;
        project.release += 1;
        project.deployed_at = now.wall;
        project.source = Arc::from(deploy.spec.source.as_str());
        project.volumes = deploy.spec.volumes.iter().map(|(k, v)| (k.clone(), v.clone())).collect();
        self.disown_external_volumes(deploy);
        project.privileges = deploy.privileges.iter().cloned().collect();
        project.networks = deploy.spec.networks.clone().into_iter().collect();
        project.external_networks = joined;
        project.logins.extend(deploy.logins.iter().map(|(k, v)| (k.clone(), v.clone())));
        for (service, id) in project.services.clone() {
            if !deploy.spec.services.contains_key(&service) {
                self.mark_removing(id);
                project.services.remove(&service);
            }
        }
        let (generation, release) = (project.generation, project.release);
        self.record_event(now, Event::ProjectDeployed { project: name.clone(), release });
        let rerun = self.jobs_to_rerun(name, deploy);
        let (mut scaled, mut changed) = (Vec::new(), Vec::new());
        for (position, (service, spec)) in deploy.spec.services.iter().enumerate() {
            let id = match project.services.get(service) {
                Some(id) => *id,
                None => new_service_id(now, position),
            };
            project.services.insert(service.clone(), id);
            let requested = counts.get(service).copied().flatten();
            let rerun = rerun.contains(service);
            let (is_new, moved) =
                self.update_service(now, id, &project, (service, spec), rerun, requested);
            if is_new {
                changed.push(service.clone());
            }
            scaled.extend(moved.map(|(from, to)| (service.clone(), from, to)));
        }
        for id in project.services.values() {
            self.drop_unused_specs(*id);
        }
        self.update_schedules(now, &project);
        self.projects.insert(name.clone(), project);
        self.record_folders(now, &deploy.spec);
        self.store_contents(&deploy.contents);
        self.remove_unused_contents();
        Ok(Outcome::Accepted { generation, scaled, changed })
    }

    /// One-time jobs that a deploy runs again: those whose parent service has a new generation, and those
    /// that failed.
    fn jobs_to_rerun(&self, project: &ProjectName, deploy: &Deploy) -> BTreeSet<ServiceName> {
        let is_new = |name: &ServiceName| {
            let spec = deploy.spec.services.get(name);
            let known = self.service(project, name);
            known.zip(spec).is_none_or(|(known, spec)| !known.spec().creates_same_task(spec))
        };
        let failed = |name: &ServiceName| {
            let slots = self.service(project, name).map(|s| &s.slots);
            slots.is_some_and(|slots| slots.values().any(|r| r.given_up && !r.completed))
        };
        let once = |spec: &ServiceSpec| spec.one_time_job.as_ref().map(|once| once.parent.clone());
        let all = deploy.spec.services.iter().filter_map(|(name, s)| Some((name, once(s)?)));
        let rerun = all.filter(|(name, before)| is_new(before) || failed(name));
        rerun.map(|(name, _)| name.clone()).collect()
    }

    /// Records the spec of one service. With `again` it gets a new generation even if its tasks would not
    /// change. Returns whether the generation is new, and the replica count before and after if the deploy
    /// changed it.
    fn update_service(
        &mut self,
        now: Now,
        id: ServiceId,
        project: &Project,
        (name, spec): (&ServiceName, &Arc<ServiceSpec>),
        rerun: bool,
        requested: Option<u32>,
    ) -> (bool, Option<(u32, u32)>) {
        let Some(mut service) = self.services.get(&id).cloned() else {
            let service = Service {
                id,
                project: project.name.clone(),
                name: name.clone(),
                generation: 1,
                generation_deployed_at: now.at,
                generation_log_index: now.index,
                newest_generation: 1,
                release: project.release,
                rollout: None,
                specs: OrdMap::unit(1, Arc::clone(spec)),
                scale: requested.unwrap_or(1),
                autoscaling: Autoscaling::default(),
                virtual_address: self.free_virtual_address(),
                removing: false,
                one_off: false,
                cursor: None,
                run: None,
                slots: OrdMap::new(),
            };
            self.services.insert(id, service);
            return (true, None);
        };
        let is_new = rerun || !service.spec().creates_same_task(spec);
        if is_new {
            self.begin_rollout(now, &mut service, spec, project.release);
        } else {
            self.confirm_rollout(now, &mut service, project.release);
        }
        service.specs.insert(service.generation, Arc::clone(spec));
        service.reset_failures();
        let from = service.scale;
        service.scale = requested.unwrap_or(from);
        let to = service.scale;
        if spec.autoscale.is_none() || from != to {
            service.autoscaling = Autoscaling::default();
        }
        if from != to {
            let (project, service) = (project.name.clone(), name.clone());
            self.record_event(now, Event::ServiceScaled { project, service, from, to });
        }
        self.services.insert(id, service);
        (is_new, (from != to).then_some((from, to)))
    }

    pub(super) fn scale(&mut self, now: Now, scale: &Scale) -> Applied {
        let mut project = self
            .projects
            .get(&scale.project)
            .cloned()
            .ok_or_else(|| Refusal::ProjectNotFound(scale.project.clone()))?;
        self.check_generation(&scale.project, scale.expected_generation)?;
        let mut changes = Vec::new();
        for (name, count) in &self.expand_counts(&project, scale)? {
            let service = self.service(&scale.project, name).ok_or_else(|| {
                Refusal::ServiceNotFound { project: scale.project.clone(), service: name.clone() }
            })?;
            if service.is_global() {
                return Err(Refusal::CannotScaleGlobalService(name.clone()));
            }
            if service.spec().one_time_job.is_some() {
                return Err(Refusal::CannotScaleOneTimeJob(name.clone()));
            }
            if *count > MAX_REPLICAS_PER_SERVICE {
                return Err(Refusal::LimitExceeded {
                    what: format!("replicas of {name}"),
                    limit: MAX_REPLICAS_PER_SERVICE.into(),
                });
            }
            let writes = self.written_data(service);
            let several_requested =
                service.spec().mode.requested_replicas().is_some_and(|count| count > 1)
                    || service.spec().autoscale.is_some_and(|policy| policy.max > 1);
            let more = service.scale < 2 && *count > 1 && !several_requested;
            if let Some(volume) = writes.filter(|_| more) {
                let (service, volume) = (name.clone(), volume.clone());
                return Err(Refusal::MultipleVolumeWriters { service, volume });
            }
            changes.push((service.id, name.clone(), service.scale, *count));
        }
        let mut scaled = Vec::new();
        for (id, service, from, to) in changes {
            let fixed = self.services[&id].spec().autoscale.is_some();
            self.services[&id].autoscaling = Autoscaling { fixed, last_resize: None };
            if from == to {
                continue;
            }
            self.services[&id].scale = to;
            scaled.push((service.clone(), from, to));
            self.record_event(
                now,
                Event::ServiceScaled { project: scale.project.clone(), service, from, to },
            );
        }
        project.generation += 1;
        let generation = project.generation;
        self.projects.insert(scale.project.clone(), project);
        Ok(Outcome::Accepted { generation, scaled, changed: Vec::new() })
    }

    /// Returns a volume to which the service writes. Shipped files count only once a container has changed them.
    fn written_data<'a>(&self, service: &'a Service) -> Option<&'a VolumeName> {
        let spec = service.spec();
        spec.writable_volumes().find(|name| {
            let is_changed = |volume: &Volume| volume.changed_copies().next().is_some();
            !spec.has_shipped_copy(name) || self.volume_of(service, name).is_some_and(is_changed)
        })
    }

    /// The requested replica counts, extended to services that share containers and must have the same count.
    fn expand_counts(
        &self,
        project: &Project,
        scale: &Scale,
    ) -> Result<BTreeMap<ServiceName, u32>, Refusal> {
        let specs = project.services.iter().filter_map(|(name, id)| {
            self.services.get(id).map(|service| (name, &**service.spec()))
        });
        let together = shared_containers::groups(specs);
        let mut counts = scale.replicas.clone();
        for (name, count) in &scale.replicas {
            for other in together.get(name).into_iter().flatten() {
                if *counts.entry((*other).clone()).or_insert(*count) != *count {
                    let (one, other) = (name.clone(), (*other).clone());
                    return Err(Refusal::ReplicaCountMismatch { one, other });
                }
            }
        }
        Ok(counts)
    }

    pub(super) fn remove(&mut self, now: Now, remove: &Remove) -> Applied {
        self.check_networks_in_use(&remove.project, |_| false)?;
        let outlived = remove.volumes && self.volumes.keys().any(|k| k.project == remove.project);
        match self.projects.remove(&remove.project) {
            Some(project) => {
                if remove.volumes {
                    self.mark_copies_for_deletion(&project);
                }
                let runs: Vec<ServiceId> =
                    self.one_offs_of(&remove.project).map(|s| s.id).collect();
                for id in project.services.values().chain(&runs) {
                    self.mark_removing(*id);
                }
            }
            None if outlived => {}
            None => return Err(Refusal::ProjectNotFound(remove.project.clone())),
        }
        if remove.volumes {
            let condemned = |v: &Volume| Volume {
                pending_deletion: v.pending_deletion || v.key.project == remove.project,
                ..v.clone()
            };
            self.volumes =
                self.volumes.iter().map(|(key, v)| (key.clone(), condemned(v))).collect();
        }
        self.record_event(now, Event::ProjectRemoved { project: remove.project.clone() });
        Ok(Outcome::Done)
    }

    /// Marks the volumes of global services on all nodes for deletion. They are not assigned to a node, and
    /// each node may hold one.
    fn mark_copies_for_deletion(&mut self, project: &Project) {
        let services = project.services.values().filter_map(|id| self.services.get(id));
        let specs = services.filter(|s| s.is_global()).map(|s| Arc::clone(s.spec()));
        let volumes: BTreeSet<VolumeName> =
            specs.flat_map(|spec| spec.volumes().cloned().collect::<Vec<_>>()).collect();
        for volume in volumes {
            let key = VolumeKey { project: project.name.clone(), volume };
            let mut copies: OrdSet<NodeId> = self.nodes.keys().copied().collect();
            let known = self.volumes.get(&key).map(|v| v.home);
            let Some(home) = known.or_else(|| copies.get_min().copied()) else { return };
            copies.remove(&home);
            let volume = Volume {
                key: key.clone(),
                home,
                origin: None,
                may_hold_data: true,
                pending_deletion: true,
                other_nodes: copies,
                folder: None,
            };
            self.volumes.insert(key, volume);
        }
    }

    pub(super) fn mark_removing(&mut self, id: ServiceId) {
        if let Some(service) = self.services.get_mut(&id) {
            service.removing = true;
        }
    }

    fn check_generation(
        &self,
        project: &ProjectName,
        expected: Option<u64>,
    ) -> Result<(), Refusal> {
        let current = self.projects.get(project).map_or(0, |p| p.generation);
        match expected {
            Some(expected) if expected != current => {
                Err(Refusal::GenerationConflict { project: project.clone(), expected, current })
            }
            _ => Ok(()),
        }
    }

    fn check_limits(&self, deploy: &Deploy) -> Result<(), Refusal> {
        self.check_auto_tls_hosts(&deploy.spec)?;
        let limit = |what: &str, limit: usize| Refusal::LimitExceeded {
            what: what.into(),
            limit: limit as u64,
        };
        if !self.projects.contains_key(&deploy.spec.name) && self.projects.len() >= MAX_PROJECTS {
            return Err(limit("projects", MAX_PROJECTS));
        }
        if deploy.spec.services.len() > MAX_SERVICES_PER_PROJECT {
            return Err(limit("services in one project", MAX_SERVICES_PER_PROJECT));
        }
        let too_many = |s: &Arc<ServiceSpec>| {
            s.mode.requested_replicas().is_some_and(|n| n > MAX_REPLICAS_PER_SERVICE)
        };
        if deploy.spec.services.values().any(too_many) {
            return Err(limit("replicas of one service", MAX_REPLICAS_PER_SERVICE as usize));
        }
        Ok(())
    }
}

fn new_project(name: &ProjectName, now: Now) -> Project {
    Project {
        name: name.clone(),
        generation: 0,
        release: 0,
        deployed_at: now.wall,
        services: OrdMap::new(),
        volumes: OrdMap::new(),
        networks: OrdMap::new(),
        external_networks: OrdMap::new(),
        source: Arc::from(""),
        logins: OrdMap::new(),
        privileges: OrdSet::new(),
    }
}

/// Derives the ID from the log index and the service's position in the deploy. The factor 1024 leaves room
/// for `MAX_SERVICES_PER_PROJECT`.
fn new_service_id(now: Now, position: usize) -> ServiceId {
    ServiceId((now.index << 10) + position as u64)
}

impl ServiceSpec {
    /// Whether a deploy of `other` leaves existing tasks unchanged. Placement, replica count and update
    /// policy may differ without a new generation.
    pub fn creates_same_task(&self, other: &Self) -> bool {
        let host_ports = |s: &Self| -> Vec<Port> {
            s.ports.iter().filter(|p| p.mode == PortMode::Host).copied().collect()
        };
        self.container == other.container
            && self.resources == other.resources
            && self.networks == other.networks
            && self.networking.uses_same_networks(&other.networking)
            && self.shares_with == other.shares_with
            && self.schedule.is_some() == other.schedule.is_some()
            && host_ports(self) == host_ports(other)
    }
}

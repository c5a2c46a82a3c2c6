//! Chooses a node for each pending placement. Begin with [`place_all`].
//!
//! `filters` decides which nodes accept a task and explains rejections, `ranking` orders the accepting nodes,
//! `capacity` tracks free resources while this plan places tasks, `references` keeps services close to those
//! they refer to, `volume_home` binds a service to the node of its volumes, and `balance` finds replicas that
//! would be better placed elsewhere.

mod balance;
mod capacity;
mod filters;
mod ranking;
mod references;
mod request;
mod volume_home;

pub(crate) use balance::{Move, find_moves, may_be_unbalanced};
pub(crate) use capacity::Capacity;
pub(crate) use filters::{
    node_rejection, pinned_rejection, satisfies_constraints, unmet_constraint,
};
pub(crate) use volume_home::{has_volume_on, volume_being_deleted};

use crate::colocation;
use crate::context::Context;
use crate::dependencies;
use crate::draft::{PendingPlacement, PlanDraft, consecutive_slots};
use crate::working_copies::unconfirmed_copy;
use crate::{Reason, Rejection};
use model::{Change, Slot, VolumeKey};
use ranking::NodeRanking;
use references::References;
use request::Request;
use std::collections::BTreeMap;

/// Places everything pending. Dependencies and referenced services are placed first. Services whose
/// dependencies are not ready wait.
pub(crate) fn place_all(ctx: &Context<'_>, draft: &mut PlanDraft) {
    if draft.placements.is_empty() {
        return;
    }
    let mut by_service: BTreeMap<usize, Vec<PendingPlacement>> = BTreeMap::new();
    for placement in std::mem::take(&mut draft.placements) {
        by_service.entry(placement.service).or_default().push(placement);
    }
    let services: Vec<usize> = by_service.keys().copied().collect();
    let (mut capacity, references) = (None, References::new(ctx));
    for service in dependencies::dependencies_first(ctx, &references.referenced_first(&services)) {
        if !draft.has_room_for(1) {
            return;
        }
        let placements = by_service.remove(&service).unwrap_or_default();
        if let Some(reason) = dependencies::unmet_for_start(ctx, service, draft) {
            add_all_waiting(ctx, &placements, &reason, draft);
            continue;
        }
        let capacity = capacity.get_or_insert_with(|| Capacity::new(ctx));
        ServicePlacement::new(ctx, capacity, &references, service).place(&placements, draft);
    }
}

fn add_all_waiting(
    ctx: &Context<'_>,
    placements: &[PendingPlacement],
    reason: &Reason,
    draft: &mut PlanDraft,
) {
    for placement in placements {
        for slot in consecutive_slots(placement.slot, placement.additional) {
            draft.add_waiting(ctx.services[placement.service].service.id, slot, reason.clone());
        }
    }
}

/// The placement of one service's new tasks.
struct ServicePlacement<'r, 'a> {
    ctx: &'r Context<'a>,
    capacity: &'r mut Capacity<'a>,
    request: Request<'r, 'a>,
    /// Ranking shared by ordinary placements, built for the first of them.
    ranked: Option<NodeRanking>,
    /// Why ordinary placements find no node, once one has failed.
    no_node: Option<Reason>,
    /// Upper limit of tasks that this plan creates for the service.
    max_tasks: usize,
}

impl<'r, 'a> ServicePlacement<'r, 'a> {
    fn new(
        ctx: &'r Context<'a>,
        capacity: &'r mut Capacity<'a>,
        references: &References,
        service: usize,
    ) -> Self {
        let request = Request::new(ctx, capacity, references, service);
        Self { ctx, capacity, request, ranked: None, no_node: None, max_tasks: 0 }
    }

    fn place(mut self, placements: &[PendingPlacement], draft: &mut PlanDraft) {
        let service = self.request.svc.service.id;
        self.max_tasks = placements
            .iter()
            .map(|o| 1 + o.additional as usize)
            .sum::<usize>()
            .min(draft.remaining());
        for placement in placements.iter().flat_map(PendingPlacement::per_slot) {
            if !draft.has_room_for(1) {
                return;
            }
            self.request.select_slot(&placement);
            match self.find_node(&placement, draft) {
                Ok(node) => self.assign(&placement, node, draft),
                Err(reason) => {
                    draft.add_waiting(service, placement.slot, reason);
                    self.ctx.memory_refresh_at.into_iter().for_each(|at| draft.schedule_wake(at));
                }
            }
        }
    }

    /// Returns a node for one placement.
    fn find_node(
        &mut self,
        placement: &PendingPlacement,
        draft: &mut PlanDraft,
    ) -> Result<usize, Reason> {
        if let Some(reason) = colocation::unstarted_base(self.ctx, self.request.svc, placement.slot)
        {
            return Err(reason);
        }
        if let Slot::Node(id) = placement.slot {
            return self.on_fixed_node(self.ctx.node_index(id));
        }
        if !self.request.svc.colocated.is_empty() {
            return self.find_colocated_node(placement);
        }
        if let Some((volume, node)) =
            volume_home::home_node(self.ctx, self.capacity, self.request.svc)?
        {
            if self.request.replicas_on(node) > 0
                && let Some(reason) = unconfirmed_copy(self.ctx, self.request.svc, node, draft)
            {
                return Err(reason);
            }
            return self.on_volume_node(volume, node);
        }
        let near = volume_home::related_homes(self.ctx, self.capacity, self.request.svc);
        let takes = |n: &usize| {
            self.request.failed_attempts(*n) == 0
                && filters::accepts(&self.request, self.capacity, *n)
        };
        if let Some(node) = near.into_iter().find(takes) {
            return Ok(node);
        }
        if self.request.uses_shared_ranking() { self.best_ranked() } else { self.best_for_slot() }
    }

    fn on_fixed_node(&self, node: Option<usize>) -> Result<usize, Reason> {
        let Some(node) = node else { return Err(Reason::no_suitable_node(std::iter::empty())) };
        match filters::pinned_task_rejection(self.ctx, &self.request, self.capacity, node, false) {
            None => Ok(node),
            Some(rejection) => Err(Reason::FixedNodeRejected {
                node: self.ctx.nodes[node].name.clone(),
                rejection,
            }),
        }
    }

    fn on_volume_node(&self, volume: VolumeKey, node: usize) -> Result<usize, Reason> {
        match filters::pinned_task_rejection(self.ctx, &self.request, self.capacity, node, true) {
            None => Ok(node),
            Some(rejection) => Err(Reason::VolumeNodeRejected {
                volume,
                node: self.ctx.nodes[node].name.clone(),
                rejection,
            }),
        }
    }

    /// Returns the node required by colocated tasks, or else a node where one may stay, or else the best node
    /// that accepts the whole group.
    fn find_colocated_node(&self, placement: &PendingPlacement) -> Result<usize, Reason> {
        let (svc, slot) = (self.request.svc, placement.slot);
        let colocated = colocation::unplaced(self.capacity, svc, slot);
        let home = self.volume_node_of_group(&colocated)?;
        let rejected = |node| {
            let on_volume_node = home.as_ref().is_some_and(|(_, home)| *home == node);
            filters::pinned_task_rejection(
                self.ctx,
                &self.request,
                self.capacity,
                node,
                on_volume_node,
            )
        };
        if let Some((with, node)) = colocation::required_node(self.ctx, self.capacity, svc, slot) {
            let elsewhere = home.clone().filter(|(_, home)| *home != node);
            return match (rejected(node), elsewhere) {
                (None, None) => Ok(node),
                (Some(rejection), _) => Err(Reason::ColocatedNodeRejected {
                    with,
                    node: self.ctx.nodes[node].name.clone(),
                    rejection,
                }),
                (None, Some((volume, home))) => {
                    let node = self.ctx.nodes[home].name.clone();
                    let rejection = Rejection::ConstraintNotMet {
                        constraint: format!("being beside {with}").into(),
                    };
                    Err(Reason::VolumeNodeRejected { volume, node, rejection })
                }
            };
        }
        if let Some((volume, node)) = home {
            return self.on_volume_node(volume, node);
        }
        let stays = colocation::preferred_node(self.ctx, svc, slot);
        match stays.filter(|node| filters::accepts(&self.request, self.capacity, *node)) {
            Some(node) => Ok(node),
            None => self.best_for_group(&colocated),
        }
    }

    /// Returns the node that holds volumes of the service or of its colocated services.
    fn volume_node_of_group(
        &self,
        colocated: &[usize],
    ) -> Result<Option<(VolumeKey, usize)>, Reason> {
        let own = volume_home::home_node(self.ctx, self.capacity, self.request.svc)?;
        let others = colocated.iter().map(|other| {
            volume_home::home_node(self.ctx, self.capacity, &self.ctx.services[*other])
        });
        own.map_or_else(
            || others.into_iter().find_map(Result::transpose).transpose(),
            |own| Ok(Some(own)),
        )
    }

    fn best_for_group(&self, colocated: &[usize]) -> Result<usize, Reason> {
        let all = |n: usize| {
            filters::group_rejection(self.ctx, &self.request, self.capacity, colocated, n)
        };
        let rejection =
            |n: usize| filters::rejection(&self.request, self.capacity, n).or_else(|| all(n));
        let nodes = 0..self.ctx.nodes.len();
        let takes = nodes.clone().filter(|n| rejection(*n).is_none());
        let best = takes.min_by_key(|n| ranking::full_rank(&self.request, self.capacity, *n));
        best.or_else(|| self.best_unstable(|n| all(n).is_none())).ok_or_else(|| {
            let name = |other: &usize| self.ctx.services[*other].service.name.clone();
            Reason::no_suitable_node_for_group(
                colocated.iter().map(name).collect(),
                nodes.filter_map(rejection),
            )
        })
    }

    /// Returns the best node of the shared ranking.
    fn best_ranked(&mut self) -> Result<usize, Reason> {
        if let Some(reason) = &self.no_node {
            return Err(reason.clone());
        }
        let (request, capacity, max_tasks) = (&self.request, &*self.capacity, self.max_tasks);
        let ranked =
            self.ranked.get_or_insert_with(|| NodeRanking::new(request, capacity, max_tasks));
        if let Some(node) = ranked.next(request, capacity).or_else(|| self.best_unstable(|_| true))
        {
            return Ok(node);
        }
        let reason = self.explain();
        self.no_node = Some(reason.clone());
        Err(reason)
    }

    /// Returns the best node for a placement with a ranking of its own: it replaces a task, or its slot has
    /// failed on some nodes.
    fn best_for_slot(&self) -> Result<usize, Reason> {
        let admitted = (0..self.ctx.nodes.len())
            .filter(|n| filters::accepts(&self.request, self.capacity, *n));
        let best = admitted.min_by_key(|n| ranking::full_rank(&self.request, self.capacity, *n));
        best.or_else(|| self.best_unstable(|_| true)).ok_or_else(|| self.explain())
    }

    /// Returns the best node among those that were lost repeatedly. An unstable node is better than none.
    fn best_unstable(&self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let (request, capacity) = (&self.request, &*self.capacity);
        let rejection =
            |n: usize| filters::pinned_task_rejection(self.ctx, request, capacity, n, false);
        let takes = |n: &usize| rejection(*n).is_none() && fits(*n);
        (0..self.ctx.nodes.len())
            .filter(takes)
            .min_by_key(|n| ranking::full_rank(request, capacity, *n))
    }

    fn explain(&self) -> Reason {
        let nodes = 0..self.ctx.nodes.len();
        Reason::no_suitable_node(
            nodes.filter_map(|n| filters::rejection(&self.request, self.capacity, n)),
        )
    }

    /// Assigns a task to a node. Later placements take it into account.
    fn assign(&mut self, placement: &PendingPlacement, node: usize, draft: &mut PlanDraft) {
        let svc = self.request.svc;
        let homes = volume_home::without_home(self.ctx, self.capacity, svc);
        if !draft.has_room_for(1 + homes.len()) {
            return;
        }
        let id = self.ctx.nodes[node].id;
        for volume in homes {
            self.capacity.volume_homes.insert(volume.clone(), node);
            draft.push(Change::AssignVolume { volume, node: id });
        }
        draft.push(Change::CreateTask {
            service: svc.service.id,
            generation: svc.service.generation,
            slot: placement.slot,
            node: id,
            newest_task: placement.newest_task,
            cause: placement.cause.clone(),
        });
        self.capacity.place(placement.service, svc.spec, node);
        draft.dependencies.mark_progressing(placement.service);
        if !svc.colocated.is_empty() {
            self.capacity.placed_slots.insert((placement.service, placement.slot), node);
        }
        self.request.add_replica(node);
    }
}

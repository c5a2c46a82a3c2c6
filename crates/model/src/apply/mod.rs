//! Applies commands to the state.
//!
//! [`State::apply`] cannot fail: it answers an invalid command with [`Outcome::Refused`]. The refusal depends
//! on the state and the entry only, so every manager refuses alike. Each file holds one family of commands.

mod addresses;
mod autoscaling;
mod certificates;
mod contents;
mod dependencies;
mod folders;
mod images;
mod networks;
mod nodes;
mod one_offs;
mod ports;
mod privileges;
mod projects;
mod rebalancing;
mod recovery;
mod restarts;
mod rollouts;
mod schedules;
mod shared_containers;
mod tasks;
mod volumes;

use crate::limits::{MAX_EVENTS, MAX_REMEMBERED_REQUESTS, REQUEST_RETENTION};
use crate::{
    Command, Entry, Event, EventRecord, Outcome, Refusal, RequestId, State, Time, WallTime,
};

/// Index and times of the entry that is being applied.
#[derive(Clone, Copy)]
struct Now {
    index: u64,
    at: Time,
    wall: WallTime,
}

impl State {
    /// Applies the entry at `index`. If its request was applied before, returns the recorded outcome and
    /// changes nothing.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Outcome {
        self.index = index;
        self.now = self.now.max(entry.at);
        let now = Now { index, at: self.now, wall: entry.wall };
        let Some(request) = entry.request else { return self.dispatch(now, &entry.command) };
        self.forget_requests();
        if let Some(outcome) = self.requests.get(&request) {
            return outcome.clone();
        }
        if let Some(refusal) = self.check_request(request) {
            return Outcome::Refused(refusal);
        }
        let outcome = self.dispatch(now, &entry.command);
        self.requests.insert(request, outcome.clone());
        outcome
    }

    /// Skips an entry that contains no command, such as a membership change.
    pub fn skip(&mut self, index: u64) {
        self.index = index;
    }

    fn dispatch(&mut self, now: Now, command: &Command) -> Outcome {
        if self.cluster.is_none() && !matches!(command, Command::CreateCluster(_)) {
            return Outcome::Refused(Refusal::NoCluster);
        }
        let done = match command {
            Command::CreateCluster(c) => self.create_cluster(now, c),
            Command::Join(c) => self.join(now, c),
            Command::UpdateNodeInfo(c) => self.update_node_info(now, c),
            Command::Report(c) => self.report(now, c),
            Command::ReportCopies(c) => Ok(self.report_copies(now, c)),
            Command::SetReadiness(c) => Ok(self.set_readiness(now, c)),
            Command::RecordImages(c) => Ok(self.record_images(now, c)),
            Command::Plan(c) => Ok(self.apply_plan(now, c)),
            Command::Autoscale(c) => Ok(self.autoscale(now, c)),
            Command::ResumeAutoscaling(c) => self.resume_autoscaling(now, c),
            Command::Deploy(c) => self.deploy(now, c),
            Command::Scale(c) => self.scale(now, c),
            Command::Remove(c) => self.remove(now, c),
            Command::ChangeVolume(c) => self.change_volume(now, c),
            Command::SetPrivileges(c) => self.set_privileges(now, c),
            Command::RunOneOff(c) => self.run_one_off(now, c),
            Command::RemoveOneOff(c) => self.remove_one_off(c),
            Command::ControlRollout(c) => self.set_rollout(now, c),
            Command::Restart(c) => self.restart(now, c),
            Command::RunJob(c) => self.run_job(now, c),
            Command::Rebalance(action) => Ok(self.control_rebalancing(now, *action)),
            Command::SetNode(c) => self.set_node(now, c),
            Command::RemoveNode(c) => self.remove_node(now, c),
            Command::SetToken { role, token } => self.set_token(*role, token),
            Command::SetVoters { count } => self.set_voters(*count),
            Command::Certificate(c) => self.change_certificates(now, c),
            Command::CreateContent(c) => self.create_content(now, c),
            Command::RemoveContent(c) => self.remove_content(now, c),
        };
        done.unwrap_or_else(Outcome::Refused)
    }

    /// Refuses requests that are too old, or too far in the future. Some of the latter are valid: after a
    /// change of leader, cluster time continues from the last entry, so a request created shortly before may
    /// have a later time. Such a request is remembered for longer.
    fn check_request(&self, request: RequestId) -> Option<Refusal> {
        if request.created_at + REQUEST_RETENTION < self.now
            || request.created_at > self.now + REQUEST_RETENTION
        {
            return Some(Refusal::RequestTooOld);
        }
        (self.requests.len() >= MAX_REMEMBERED_REQUESTS).then_some(Refusal::TooManyRequests)
    }

    /// Forgets expired requests. They are ordered by creation time, and requests created before the limit are
    /// refused, so a forgotten request cannot be applied again.
    fn forget_requests(&mut self) {
        while let Some((oldest, _)) = self.requests.get_min() {
            if oldest.created_at + REQUEST_RETENTION >= self.now {
                break;
            }
            let oldest = *oldest;
            self.requests.remove(&oldest);
        }
    }

    fn record_event(&mut self, now: Now, event: Event) {
        self.postpone_rebalancing(now, &event);
        if self.events.len() >= MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(EventRecord { index: now.index, at: now.at, wall: now.wall, event });
    }
}

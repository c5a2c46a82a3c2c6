//! The leader's table of measurements, from which it decides the size of autoscaled services.
//!
//! The table is not replicated. A new leader starts with an empty one, and so holds every size until it has figures.

use model::{NodeId, Readiness, Resize, Service, ServiceId, State, Task, TaskId, Time};
use planner::autoscale::{Load, Total, Trend, autoscale};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Interval at which the driver measures all nodes.
pub const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// Older measurements do not count. Rates are averages over this period.
const MAX_AGE: Duration = MEASURE_INTERVAL.saturating_mul(3);
/// A replica's processor and memory use counts once it has been ready for this long, because a start is not load.
const WARM_UP_PERIOD: Duration = Duration::from_secs(10);

/// The counters of one node at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measurement {
    /// By task: processor time since its start in microseconds, and memory use in bytes.
    pub tasks: BTreeMap<TaskId, (u64, u64)>,
    /// HTTP requests that the node's edge has answered, by service; `None` if the edge does not answer.
    pub requests: Option<BTreeMap<ServiceId, u64>>,
}

/// Recent measurements, and the trend of each autoscaled service.
#[derive(Clone, Debug, Default)]
pub struct Autoscaler {
    /// Oldest first.
    measurements: BTreeMap<NodeId, VecDeque<(Time, Measurement)>>,
    trends: BTreeMap<ServiceId, Trend>,
}

impl Autoscaler {
    /// Adds a node's counters. `now` is the time of the driver's monotonic clock.
    pub fn record(&mut self, now: Time, node: NodeId, measurement: Measurement) {
        self.measurements.entry(node).or_default().push_back((now, measurement));
    }

    /// Returns the changes to propose. Call it after each round of measurements.
    pub fn decide(&mut self, state: &State, now: Time, cluster_now: Time) -> Vec<Resize> {
        self.measurements.retain(|_, recent| {
            recent.retain(|(at, _)| now.since(*at) <= MAX_AGE);
            !recent.is_empty()
        });
        let earlier = std::mem::take(&mut self.trends);
        let mut resizes = Vec::new();
        for service in state.services.values().filter(|s| s.active_autoscale_policy().is_some()) {
            let load = self.load(state, service, cluster_now);
            let (trend, resize) = autoscale(service, &load, earlier.get(&service.id).copied(), now);
            self.trends.extend(trend.map(|trend| (service.id, trend)));
            resizes.extend(resize);
        }
        resizes
    }

    fn load(&self, state: &State, service: &Service, cluster_now: Time) -> Load {
        let is_present =
            |node: &NodeId| state.nodes.get(node).is_some_and(|n| n.readiness != Readiness::Lost);
        let ready: Vec<&Task> =
            state.tasks_of(service.id).filter(|t| t.is_serving() && is_present(&t.node)).collect();
        let is_warm = |task: &Task| {
            task.healthy_since.is_some_and(|since| cluster_now.since(since) >= WARM_UP_PERIOD)
        };
        let cpu = |task: &&Task| {
            self.rate(task.node, |m| Some(m.tasks.get(&task.id)?.0)).filter(|_| is_warm(task))
        };
        let memory = |task: &&Task| {
            let (_, newest) = self.measurements.get(&task.node)?.back()?;
            Some(newest.tasks.get(&task.id)?.1).filter(|_| is_warm(task))
        };
        let requests = |node: &NodeId| {
            let count =
                |m: &Measurement| Some(m.requests.as_ref()?.get(&service.id).copied().unwrap_or(0));
            self.rate(*node, |m| count(m)?.checked_mul(1_000_000))
        };
        Load {
            replicas: ready.len() as u32,
            milli_cpus: total(ready.iter().map(cpu)),
            memory: total(ready.iter().map(memory)),
            milli_requests: total(state.nodes.keys().filter(|node| is_present(node)).map(requests)),
        }
    }

    /// Returns the growth of a counter per millisecond. `None` without two fresh values, or if the counter was reset.
    fn rate(&self, node: NodeId, counter: impl Fn(&Measurement) -> Option<u64>) -> Option<u64> {
        let mut values =
            self.measurements.get(&node)?.iter().filter_map(|(at, m)| Some((*at, counter(m)?)));
        let (first, last) = (values.next()?, values.next_back()?);
        last.1.checked_sub(first.1)?.checked_div(last.0.since(first.0).as_millis() as u64)
    }
}

fn total(figures: impl Iterator<Item = Option<u64>>) -> Total {
    figures.fold(Total { sum: 0, is_complete: true }, |total, figure| Total {
        sum: total.sum.saturating_add(figure.unwrap_or(0)),
        is_complete: total.is_complete && figure.is_some(),
    })
}

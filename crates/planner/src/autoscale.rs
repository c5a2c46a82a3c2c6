//! Decides the size of a service from its load, by target tracking: the replicas that the total load needs at the target
//! per replica. The leader keeps the load and the [`Trend`] in memory; neither is in the log.

use model::{AutoscalePolicy, Resize, RolloutPhase, Service, Time};
use std::cmp::Ordering;
use std::time::Duration;

/// How long more replicas must have been needed before they are started.
pub const SCALE_UP_DELAY: Duration = Duration::from_secs(15);
/// How long fewer replicas must have sufficed before some are stopped, unless the service sets another delay.
pub const SCALE_DOWN_DELAY: Duration = Duration::from_secs(300);
/// How long the figures may still include a load that has ended.
const SETTLE_PERIOD: Duration = Duration::from_secs(10);
/// A load that differs from the target by at most this many percent changes nothing.
const TOLERANCE_PERCENT: u64 = 10;
/// Thousandths of a unit per unit.
const MILLI: u64 = 1_000;

/// The sum of one metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    /// Sum of the fresh figures.
    pub sum: u64,
    /// No figure is missing or old. Otherwise the sum is a lower bound.
    pub is_complete: bool,
}

/// The load of a service's ready replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Number of ready replicas.
    pub replicas: u32,
    /// Processor use, in thousandths of a core.
    pub milli_cpus: Total,
    /// Memory use, in bytes.
    pub memory: Total,
    /// HTTP requests, in thousandths per second.
    pub milli_requests: Total,
}

/// A need for more or fewer replicas that has lasted without interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trend {
    /// Generation and size of the service that it applies to.
    basis: (u64, u32),
    direction: Ordering,
    since: Time,
    /// The most replicas that were needed meanwhile.
    peak: u32,
}

/// The replicas that one metric needs.
struct Demand {
    replicas: u32,
    is_complete: bool,
    reason: String,
}

/// Returns the trend to remember, and the change to make now.
///
/// The size is held during a roll-out. Incomplete figures are a lower bound: they can prove a need for more replicas,
/// never for fewer.
pub fn autoscale(
    service: &Service,
    load: &Load,
    trend: Option<Trend>,
    now: Time,
) -> (Option<Trend>, Option<Resize>) {
    let Some(policy) = service.active_autoscale_policy() else { return (None, None) };
    let from = service.scale;
    let resize = |to, reason| Resize {
        service: service.id,
        generation: service.generation,
        from,
        to,
        reason,
    };
    if policy.bounded(from) != from {
        return (
            None,
            Some(resize(
                policy.bounded(from),
                format!("bounds are {} to {}", policy.min, policy.max),
            )),
        );
    }
    let is_rolling = service.rollout.as_ref().is_some_and(|r| r.phase == RolloutPhase::Running);
    let demands = demands(service, policy, load);
    let is_complete = load.replicas > 0 && demands.iter().all(|demand| demand.is_complete);
    let Some(demand) =
        demands.into_iter().max_by_key(|demand| demand.replicas).filter(|_| !is_rolling)
    else {
        return (None, None);
    };
    let wanted = policy.bounded(demand.replicas);
    let (basis, direction) = ((service.generation, from), wanted.cmp(&from));
    if direction == Ordering::Equal || direction == Ordering::Less && !is_complete {
        return (None, None);
    }
    let earlier = trend.filter(|trend| (trend.basis, trend.direction) == (basis, direction));
    // Rates are averages, so they take a few seconds to show the end of a load. The delay counts from then.
    let is_still_falling = |trend: &Trend| {
        direction == Ordering::Less && wanted < trend.peak && now.since(trend.since) < SETTLE_PERIOD
    };
    let earlier = earlier.filter(|trend| !is_still_falling(trend));
    let (since, peak) =
        earlier.map_or((now, wanted), |trend| (trend.since, trend.peak.max(wanted)));
    let (delay, to) = match direction {
        Ordering::Greater => (SCALE_UP_DELAY, wanted),
        _ => (policy.scale_down_delay.unwrap_or(SCALE_DOWN_DELAY), peak.max(from.div_ceil(2))),
    };
    let is_due = now.since(since) >= delay;
    (Some(Trend { basis, direction, since, peak }), is_due.then(|| resize(to, demand.reason)))
}

fn demands(service: &Service, policy: &AutoscalePolicy, load: &Load) -> Vec<Demand> {
    let resources = &service.spec().resources;
    let average = |total: Total| total.sum / u64::from(load.replicas.max(1));
    let demand = |total: Total, target: u64, reason: String| Demand {
        replicas: replicas_for(total.sum, target.max(1), service.scale),
        is_complete: total.is_complete,
        reason,
    };
    let share = |name: &str, total: Total, limit: u64, percent: u32| {
        let reason = format!(
            "{name} {} % of {percent} %",
            average(total).saturating_mul(100) / limit.max(1)
        );
        demand(total, limit.saturating_mul(percent.into()) / 100, reason)
    };
    let cpu = policy
        .cpu_percent
        .map(|p| share("cpu", load.milli_cpus, resources.milli_cpus.unwrap_or(MILLI), p));
    let memory = policy
        .memory_percent
        .zip(resources.memory)
        .map(|(p, limit)| share("memory", load.memory, limit, p));
    let requests = policy.requests_per_second.map(|target| {
        let reason = format!("requests {}/s of {target}/s", average(load.milli_requests) / MILLI);
        demand(load.milli_requests, u64::from(target) * MILLI, reason)
    });
    [cpu, memory, requests].into_iter().flatten().collect()
}

/// Returns the replicas that carry `total` at `target` each, or `current` if that is within the tolerance.
fn replicas_for(total: u64, target: u64, current: u32) -> u32 {
    let capacity = target.saturating_mul(current.into());
    if total.abs_diff(capacity).saturating_mul(100) <= capacity.saturating_mul(TOLERANCE_PERCENT) {
        return current;
    }
    u32::try_from(total.div_ceil(target)).unwrap_or(u32::MAX)
}

//! `x-cluster.scale`: bounds and targets for the number of replicas.

use crate::keys::Section;
use crate::reader::{Fields, Reader};
use crate::yaml::scalar;
use model::limits::MAX_REPLICAS_PER_SERVICE;
use model::{AutoscalePolicy, ServiceMode, ServiceSpec};

/// Without a CPU limit, a target of several hundred percent means several cores.
const MAX_CPU_PERCENT: u32 = 10_000;
const MAX_REQUESTS_PER_SECOND: u32 = 1_000_000;

/// Reads the policy of a service whose other keys have been read into `spec`.
pub(crate) fn read_autoscale(
    r: &mut Reader<'_>,
    fields: &Fields<'_>,
    spec: &ServiceSpec,
) -> Option<AutoscalePolicy> {
    let extension = r.fields(fields.get("x-cluster")?, "x-cluster", Section::Cluster);
    let scale = r.fields(extension.get("scale")?, "scale", Section::ClusterScale);
    let replicas = || scalar::integer::<u32>(1, MAX_REPLICAS_PER_SERVICE.into());
    let (min, max) = (r.value(&scale, "min", replicas()), r.value(&scale, "max", replicas()));
    let policy = AutoscalePolicy {
        min: min.unwrap_or(1),
        max: max.unwrap_or(MAX_REPLICAS_PER_SERVICE),
        cpu_percent: r.value(&scale, "cpu", with_unit("%", MAX_CPU_PERCENT, "60%")),
        memory_percent: r.value(&scale, "memory", with_unit("%", 100, "80%")),
        requests_per_second: r.value(
            &scale,
            "requests",
            with_unit("/s", MAX_REQUESTS_PER_SECOND, "50/s"),
        ),
        scale_down_delay: r.value(&scale, "down_after", scalar::duration),
    };
    let exceeds_limit =
        policy.cpu_percent.is_some_and(|cpu| cpu > 100) && spec.resources.milli_cpus.is_some();
    let problems = [
        (
            scale.get("max").is_none(),
            "max",
            "`scale` needs `max`",
            "set the most replicas that the service may have",
        ),
        (
            policy.min > policy.max,
            "min",
            "`min` is greater than `max`",
            "lower `min` or raise `max`",
        ),
        (
            !matches!(spec.mode, ServiceMode::Replicated { .. }),
            "max",
            "only replicated services can scale automatically",
            "remove `x-cluster.scale`, or make the service replicated",
        ),
        (
            exceeds_limit,
            "cpu",
            "`cpu` is a share of the CPU limit and cannot exceed 100%",
            "lower it, for example to 60%",
        ),
        (
            policy.memory_percent.is_some() && spec.resources.memory.is_none(),
            "memory",
            "`memory` is a share of the memory limit, and the service has none",
            "set `deploy.resources.limits.memory`",
        ),
        (
            policy.requests_per_second.is_some() && spec.http.is_empty(),
            "requests",
            "`requests` counts HTTP requests that the cluster routes, and the service has no HTTP rule",
            "add `x-cluster.http`; requests on published TCP ports cannot be counted",
        ),
    ];
    for (_, key, message, help) in problems.into_iter().filter(|(applies, ..)| *applies) {
        r.log.error_with_help(scale.at(key).unwrap_or(scale.at), message, help);
    }
    Some(policy)
}

/// Returns a parser for a positive whole number with an optional unit.
fn with_unit(
    unit: &'static str,
    max: u32,
    example: &'static str,
) -> impl Fn(&str) -> Result<u32, String> {
    move |text| {
        let number = text.trim().strip_suffix(unit).unwrap_or(text).trim().parse().ok();
        number
            .filter(|n| (1..=max).contains(n))
            .ok_or_else(|| format!("1{unit} to {max}{unit}, such as `{example}`"))
    }
}

//! Schedules, from `x-cluster.schedule` or from the labels of swarm-cronjob.

use crate::diagnostics::key_report::KeyStatus;
use crate::diagnostics::{Location, sanitize};
use crate::keys::Section;
use crate::reader::{Fields, Reader};
use crate::service::traefik::{Labels, labels_with_prefix};
use crate::yaml::scalar::{self, count, duration};
use model::limits::{MAX_JOB_HISTORY, MAX_REPLICAS_PER_SERVICE};
use model::{
    Calendar, DEFAULT_TIME_ZONE, InvalidCalendar, MissedRunPolicy, NodeLossPolicy, OverlapPolicy,
    Schedule, ServiceMode, ServiceName, ServiceSpec, WallTime,
};
use std::collections::BTreeMap;

/// Values of `overlap`.
pub(crate) const OVERLAP: [(&str, OverlapPolicy); 3] = [
    ("skip", OverlapPolicy::Skip),
    ("allow", OverlapPolicy::Allow),
    ("replace", OverlapPolicy::Replace),
];
/// Values of `missed`.
pub(crate) const MISSED: [(&str, MissedRunPolicy); 2] =
    [("run", MissedRunPolicy::Run), ("skip", MissedRunPolicy::Skip)];
/// Values of `on-unknown`.
pub(crate) const ON_UNKNOWN: [(&str, NodeLossPolicy); 2] =
    [("wait", NodeLossPolicy::Wait), ("rerun", NodeLossPolicy::Rerun)];

/// Keys under `x-cluster` that need a schedule.
const OPTIONS: [&str; 6] = ["timezone", "overlap", "deadline", "missed", "history", "on-unknown"];
const LABEL_PREFIX: &str = "swarm.cronjob.";

/// A schedule before its calendar has been checked.
struct Found {
    schedule: Schedule,
    at: Location,
    /// Replicas per run, if labels set them.
    replicas: Option<u32>,
}

/// Makes the service a scheduled job if it has a schedule. Its other keys have been read into `spec`.
/// `x-cluster` takes precedence over labels.
pub(crate) fn read_schedule(r: &mut Reader<'_>, fields: &Fields<'_>, spec: &mut ServiceSpec) {
    let extension = fields.get("x-cluster").map(|n| r.fields(n, "x-cluster", Section::Cluster));
    let found = match extension.as_ref().and_then(|e| Some((e, e.non_empty("schedule")?.at))) {
        Some((extension, at)) => r.text(extension, "schedule").map(|expression| Found {
            schedule: Schedule::new(calendar(&expression)),
            at,
            replicas: None,
        }),
        None => read_labels(r, fields, spec),
    };
    let Some(Found { mut schedule, at, replicas }) = found else {
        for (key, at) in OPTIONS.iter().filter_map(|key| Some((key, extension.as_ref()?.at(key)?)))
        {
            r.report_no_effect(at, &format!("x-cluster.{key}"), "the service has no `schedule`");
        }
        return;
    };
    if let Some(extension) = &extension {
        read_options(r, extension, &mut schedule);
    }
    let zone_at = extension.and_then(|e| e.at("timezone")).unwrap_or(at);
    check_calendar(r, &schedule.calendar, at, zone_at);
    check_service(r, spec, at);
    spec.mode = if spec.mode.is_global() {
        ServiceMode::GlobalJob
    } else {
        let total = replicas.or(spec.mode.requested_replicas()).unwrap_or(1);
        if total == 0 && !r.service_disabled {
            r.log.warn(at, "the schedule is suspended, because the service has 0 replicas");
        }
        ServiceMode::ReplicatedJob { total: Some(total), concurrent: None }
    };
    spec.schedule = Some(schedule);
}

/// Splits off a leading `CRON_TZ=Europe/Paris`.
fn calendar(text: &str) -> Calendar {
    let text = text.trim();
    let zoned = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
    let (zone, expression) =
        zoned.and_then(|rest| rest.split_once(' ')).unwrap_or((DEFAULT_TIME_ZONE, text));
    Calendar { expression: expression.trim().to_owned(), time_zone: zone.to_owned() }
}

fn read_options(r: &mut Reader<'_>, extension: &Fields<'_>, schedule: &mut Schedule) {
    if let Some(zone) = r.text(extension, "timezone") {
        schedule.calendar.time_zone = zone;
    }
    schedule.overlap = r.one_of_words(extension, "overlap", &OVERLAP).unwrap_or(schedule.overlap);
    schedule.deadline = r.non_empty(extension, "deadline", duration).filter(|d| !d.is_zero());
    schedule.missed = r.one_of_words(extension, "missed", &MISSED).unwrap_or(schedule.missed);
    let history = r.non_empty(extension, "history", scalar::integer(1, MAX_JOB_HISTORY.into()));
    schedule.history = history.unwrap_or(schedule.history);
    let on_node_loss = r.one_of_words(extension, "on-unknown", &ON_UNKNOWN);
    schedule.on_node_loss = on_node_loss.unwrap_or(schedule.on_node_loss);
}

/// Reads the labels with the defaults of swarm-cronjob: a run replaces the previous one, and missed times are
/// skipped.
fn read_labels(r: &mut Reader<'_>, fields: &Fields<'_>, spec: &ServiceSpec) -> Option<Found> {
    // A canonical document contains the schedule under `x-cluster`.
    r.options.deployer.as_ref()?;
    let labels = labels_with_prefix(r, fields, spec, LABEL_PREFIX);
    if !read_label(r, &labels, "enable", scalar::boolean)?.0 {
        return None;
    }
    let Some((expression, at)) = read_label(r, &labels, "schedule", |text| Ok(text.to_owned()))
    else {
        r.log.error(fields.at, "`swarm.cronjob.enable` needs the label `swarm.cronjob.schedule`");
        return None;
    };
    let skips = read_label(r, &labels, "skip-running", scalar::boolean).is_some_and(|(on, _)| on);
    let replicas = read_label(r, &labels, "replicas", count(MAX_REPLICAS_PER_SERVICE));
    let schedule = Schedule {
        overlap: if skips { OverlapPolicy::Skip } else { OverlapPolicy::Replace },
        missed: MissedRunPolicy::Skip,
        ..Schedule::new(calendar(&expression))
    };
    Some(Found { schedule, at, replicas: Some(replicas.map_or(1, |(count, _)| count)) })
}

fn read_label<T>(
    r: &mut Reader<'_>,
    labels: &Labels,
    name: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Option<(T, Location)> {
    let label = format!("{LABEL_PREFIX}{name}");
    let (text, at) = labels.get(&label)?;
    let path = format!("{}.labels.{label}", r.section_path);
    r.log.record_key(*at, path, KeyStatus::Honoured, "", "");
    match parse(text) {
        Ok(value) => Some((value, *at)),
        Err(expected) => {
            r.log.error(*at, format!("`{label}`: expected {expected}, found `{}`", sanitize(text)));
            None
        }
    }
}

fn check_calendar(r: &mut Reader<'_>, calendar: &Calendar, at: Location, zone_at: Location) {
    let expression = sanitize(&calendar.expression);
    match calendar.parse() {
        Ok(timetable) if timetable.next_after(WallTime(0)).is_some() => {}
        Ok(_) => r.log.error(at, format!("schedule `{expression}` matches no date")),
        Err(InvalidCalendar::Expression) => r.log.error_with_help(
            at,
            format!("invalid schedule `{expression}`"),
            "write minute, hour, day, month and weekday, such as `30 3 * * *`, or `@daily` or `@every 90m`",
        ),
        Err(InvalidCalendar::TimeZone) => r.log.error_with_help(
            zone_at,
            format!("unknown time zone `{}`", sanitize(&calendar.time_zone)),
            "use a name such as `Europe/Berlin` or `UTC`",
        ),
    }
}

fn check_service(r: &mut Reader<'_>, spec: &ServiceSpec, at: Location) {
    let help = "remove the schedule, or move the command to a service of its own";
    if !spec.ports.is_empty() || !spec.http.is_empty() {
        r.log.error_with_help(at, "a scheduled job cannot publish ports or serve HTTP rules", help);
    }
    if let Some(share) = spec.shares_with.first() {
        let message = format!("a scheduled job cannot share the containers of `{}`", share.service);
        r.log.error_with_help(at, message, "use a named volume or the network instead");
    }
}

/// Logs an error for each service that needs a scheduled job, which has no containers between its runs.
pub(crate) fn check_dependents(
    r: &mut Reader<'_>,
    services: &BTreeMap<ServiceName, ServiceSpec>,
    locations: &BTreeMap<ServiceName, Location>,
) {
    for (name, spec) in services {
        let shared = spec.shares_with.iter().map(|share| &share.service);
        let mut needed = spec.depends_on.iter().map(|d| &d.service).chain(shared);
        let job = needed.find(|other| services.get(*other).is_some_and(|s| s.schedule.is_some()));
        if let Some((job, at)) = job.zip(locations.get(name)) {
            let message = format!("`{name}` cannot depend on `{job}`, which is a scheduled job");
            r.log.error_with_help(*at, message, "remove the dependency or the schedule");
        }
    }
}

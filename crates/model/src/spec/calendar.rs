//! Cron expressions in a time zone. The time zones are compiled in, so the result does not depend on the host.

use crate::WallTime;
use croner::Cron;
use croner::parser::{CronParser, Year};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp, civil};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Length of a cron expression, in bytes.
const MAX_EXPRESSION_BYTES: usize = 256;
/// Time zone of a calendar that names none.
pub const DEFAULT_TIME_ZONE: &str = "UTC";

/// The times at which a job runs, as the Compose file gives them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calendar {
    /// Five cron fields, six with leading seconds, a name such as `@daily`, or `@every 90m`.
    pub expression: String,
    /// Name in the IANA time zone database.
    pub time_zone: String,
}

/// The invalid part of a [`Calendar`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidCalendar {
    /// The expression cannot be parsed.
    Expression,
    /// The time zone is unknown.
    TimeZone,
}

/// A parsed [`Calendar`].
#[derive(Clone, Debug)]
pub struct Timetable {
    recurrence: Recurrence,
    zone: TimeZone,
}

#[derive(Clone, Debug)]
enum Recurrence {
    /// Multiples of this number of seconds since the Unix epoch.
    Interval(i64),
    /// Runs in every hour, so it keeps its pace when the clocks change.
    Hourly(Box<Cron>),
    /// Runs at certain times of the day, each of them once.
    TimesOfDay(Box<Cron>),
}

impl Calendar {
    /// Parses the expression and looks up the time zone.
    pub fn parse(&self) -> Result<Timetable, InvalidCalendar> {
        let recurrence = recurrence(&self.expression).ok_or(InvalidCalendar::Expression)?;
        let zone = TimeZoneDatabase::bundled().get(&self.time_zone).ok();
        let zone = zone.filter(|zone| !zone.is_unknown()).ok_or(InvalidCalendar::TimeZone)?;
        Ok(Timetable { recurrence, zone })
    }
}

impl fmt::Display for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.expression, self.time_zone)
    }
}

fn recurrence(expression: &str) -> Option<Recurrence> {
    if expression.len() > MAX_EXPRESSION_BYTES || !expression.is_ascii() {
        return None;
    }
    if let Some(interval) = expression.strip_prefix("@every ") {
        let interval: SignedDuration = interval.trim().parse().ok()?;
        let is_whole_seconds = interval.as_secs() > 0 && interval.subsec_nanos() == 0;
        return is_whole_seconds.then_some(Recurrence::Interval(interval.as_secs()));
    }
    let expression = if expression == "@midnight" { "@daily" } else { expression };
    let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true).build();
    let cron = Box::new(parser.parse(expression).ok()?);
    let is_hourly = (0..24).all(|hour| cron.pattern.hour_match(hour).unwrap_or(false));
    Some(if is_hourly { Recurrence::Hourly(cron) } else { Recurrence::TimesOfDay(cron) })
}

impl Timetable {
    /// Returns the first scheduled time after `time`; `None` if there is none, as for February 30.
    ///
    /// A time of day that the clocks skip moves to the end of the gap. A time of day that the clocks repeat
    /// counts at its first occurrence.
    pub fn next_after(&self, time: WallTime) -> Option<WallTime> {
        let after = Timestamp::from_second(time.0.div_euclid(1_000)).ok()?;
        let next = match &self.recurrence {
            Recurrence::Interval(seconds) => {
                let count = after.as_second().div_euclid(*seconds) + 1;
                Timestamp::from_second(count.checked_mul(*seconds)?).ok()?
            }
            Recurrence::Hourly(cron) => {
                let zoned = after.to_zoned(self.zone.clone());
                cron.find_next_occurrence(&zoned, false).ok()?.timestamp()
            }
            Recurrence::TimesOfDay(cron) => {
                let mut local = self.zone.to_datetime(after);
                loop {
                    local = cron.find_next_occurrence(&local, false).ok()?;
                    let instant = self.resolve(local)?;
                    if instant > after {
                        break instant;
                    }
                }
            }
        };
        Some(WallTime(next.as_millisecond()))
    }

    /// Returns the first and the last scheduled time after `after`, up to and including `until`.
    pub fn between(&self, after: WallTime, until: WallTime) -> Option<(WallTime, WallTime)> {
        let next = |time: i64| self.next_after(WallTime(time)).filter(|next| *next <= until);
        let first = next(after.0)?;
        // A long outage may span millions of scheduled times, so this is a binary search.
        let (mut last, mut limit) = (first, until.0);
        while let Some(following) = next(last.0) {
            last = following;
            let middle = last.0.midpoint(limit);
            match next(middle) {
                Some(later) => last = later.max(last),
                None => limit = middle,
            }
        }
        Some((first, last))
    }

    fn resolve(&self, local: civil::DateTime) -> Option<Timestamp> {
        let candidates = self.zone.to_ambiguous_timestamp(local);
        let earlier = candidates.earlier().ok()?;
        match candidates.offset() {
            AmbiguousOffset::Gap { .. } => Some(self.zone.following(earlier).next()?.timestamp()),
            _ => Some(earlier),
        }
    }
}

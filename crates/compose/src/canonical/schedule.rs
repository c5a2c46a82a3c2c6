//! Writes the schedule of a service.

use crate::service::schedule::{MISSED, ON_UNKNOWN, OVERLAP};
use crate::yaml::scalar::duration_text;
use crate::yaml::writer::{MapBuilder, YamlValue, number, text};
use model::Schedule;

/// Adds the keys of a schedule to `x-cluster`.
pub(crate) fn write_schedule(extension: &mut MapBuilder, schedule: Option<&Schedule>) {
    let Some(schedule) = schedule else { return };
    extension.put("schedule", text(&schedule.calendar.expression));
    extension.put("timezone", text(&schedule.calendar.time_zone));
    extension.put("overlap", word(&OVERLAP, &schedule.overlap));
    extension.put("deadline", schedule.deadline.map(|deadline| text(duration_text(deadline))));
    extension.put("missed", word(&MISSED, &schedule.missed));
    extension.put("history", number(schedule.history));
    extension.put("on-unknown", word(&ON_UNKNOWN, &schedule.on_node_loss));
}

fn word<T: PartialEq>(words: &[(&str, T)], value: &T) -> Option<YamlValue> {
    words.iter().find(|(_, meaning)| meaning == value).map(|(word, _)| text(*word))
}

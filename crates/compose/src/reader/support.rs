//! Reports how each key of a file is handled, and refuses keys and values that are not supported or need a grant.

use crate::diagnostics::key_report::KeyStatus;
use crate::diagnostics::{Location, sanitize, suggestion};
use crate::keys::{KeySupport, Section, keys_of};
use crate::reader::{Fields, Reader};
use crate::yaml::tree::{Entry, Node, Value};
use model::{Privilege, PrivilegeKind};
use std::collections::BTreeMap;

/// Status, reason and remedy of a refused key that the user ignores with `--ignore`.
const IGNORED_KEY: (KeyStatus, &str, &str) = (KeyStatus::Harmless, "ignored with `--ignore`", "");

impl Reader<'_> {
    /// Returns the keys of a map, and reports how each is handled. Unknown keys are errors.
    pub(crate) fn fields<'n>(
        &mut self,
        node: &'n Node,
        parent_key: &str,
        section: Section,
    ) -> Fields<'n> {
        let mut fields = Fields { entries: BTreeMap::new(), at: node.at };
        for entry in self.map_entries(node, parent_key) {
            let key = entry.key.as_str();
            if key.starts_with("x-") {
                // Extensions are ignored, except for this product's own, which its readers check.
                if key == "x-cluster" {
                    fields.entries.insert(key, entry);
                }
                continue;
            }
            match keys_of(section).iter().find(|(name, _)| *name == key) {
                Some((_, support)) => {
                    fields.entries.insert(key, entry);
                    self.report_key(entry, *support, section, parent_key);
                }
                None => self.reject_unknown_key(entry, section),
            }
        }
        fields
    }

    /// Like `fields`, for a map inside a key that has been reported as a whole: the keys appear in the key
    /// report only.
    pub(crate) fn fields_within<'n>(
        &mut self,
        node: &'n Node,
        parent_key: &str,
        section: Section,
    ) -> Fields<'n> {
        let outer = std::mem::replace(&mut self.report_only, true);
        let fields = self.fields(node, parent_key, section);
        self.report_only = outer;
        fields
    }

    fn report_key(
        &mut self,
        entry: &Entry,
        support: KeySupport,
        section: Section,
        parent_key: &str,
    ) {
        let key = &entry.key;
        let path = crate::keys::path(section, &self.section_path, parent_key, key);
        let (status, reason, remedy) = match support {
            // An empty value or `false` requests nothing, so nothing is lost.
            _ if is_empty_or_false(&entry.node) => (KeyStatus::Honoured, "", ""),
            _ if section == Section::Deploy
                && key == "labels"
                && has_cronjob_label(&entry.node) =>
            {
                (KeyStatus::Honoured, "", "")
            }
            KeySupport::Honoured => (KeyStatus::Honoured, "", ""),
            KeySupport::Emulated(how) => (KeyStatus::Emulated, how, ""),
            KeySupport::Harmless(reason) | KeySupport::Warned(reason) => {
                (KeyStatus::Harmless, reason, "")
            }
            KeySupport::Refused(..) if self.options.ignore.contains(key) => IGNORED_KEY,
            KeySupport::Refused(reason, remedy) => (KeyStatus::Refused, reason, remedy),
        };
        self.log.record_key(entry.at, path, status, reason, remedy);
        match support {
            _ if status == KeyStatus::Honoured || self.report_only => {}
            KeySupport::Warned(reason) => {
                self.log.warn(entry.at, format!("`{key}` has no effect: {reason}"));
            }
            KeySupport::Refused(reason, remedy) => {
                self.log_unsupported_key(entry.at, key, reason, remedy);
            }
            _ => {}
        }
    }

    /// Logs a refused key, which the user can ignore with `--ignore`.
    fn log_unsupported_key(&mut self, at: Location, key: &str, reason: &str, remedy: &str) {
        if self.service_disabled {
            return;
        }
        if !self.is_ignored(at, key) {
            let help = format!("{remedy}, or leave the key out: `--ignore {key}`");
            self.log.error_with_help(at, format!("`{key}` is not supported: {reason}"), help);
        }
    }

    /// Whether the user leaves a key out with `--ignore`. Logs a warning if so.
    pub(crate) fn is_ignored(&mut self, at: Location, key: &str) -> bool {
        let is_ignored = self.options.ignore.contains(key);
        if is_ignored {
            self.log.warn(at, format!("`{key}` is ignored"));
        }
        is_ignored
    }

    /// Refuses a key because of its value. The user can ignore the key with `--ignore`.
    pub(crate) fn refuse_key(&mut self, at: Location, key: &str, reason: &str, remedy: &str) {
        let path = self.key_path(key);
        let ignored = self.options.ignore.contains(key);
        let (status, reason, remedy) =
            if ignored { IGNORED_KEY } else { (KeyStatus::Refused, reason, remedy) };
        self.log.record_key(at, path, status, reason, remedy);
        self.log_unsupported_key(at, key, reason, remedy);
    }

    /// Refuses a value. The user cannot ignore it.
    pub(crate) fn refuse_value(&mut self, at: Location, key: &str, message: &str, remedy: &str) {
        let path = self.key_path(key);
        self.log.record_key(at, path, KeyStatus::Refused, message, remedy);
        if !self.service_disabled {
            self.log.error_with_help(at, message, remedy);
        }
    }

    /// Refuses keys that a canonical document cannot have, because they refer to other files or to profiles.
    pub(crate) fn refuse_in_canonical(&mut self, fields: &Fields<'_>, keys: &[&str]) {
        for key in keys.iter().filter(|_| self.options.deployer.is_none()) {
            if let Some(at) = fields.at(key) {
                self.log.error(at, format!("a canonical document cannot have `{key}`"));
            }
        }
    }

    /// Refuses a key that gives a container access to its host, unless the project has a grant for the key.
    pub(crate) fn require_grant(&mut self, at: Location, key: &str, message: &str) {
        self.require_privilege(at, key, Privilege::all_values(privilege_kind(key)), message);
    }

    /// Refuses a value that gives a container access to its host, unless the project has a grant for the
    /// value or for the key.
    pub(crate) fn require_grant_for_value(
        &mut self,
        at: Location,
        key: &str,
        value: &str,
        message: &str,
    ) {
        self.require_privilege(at, key, Privilege::with_value(privilege_kind(key), value), message);
    }

    fn require_privilege(&mut self, at: Location, key: &str, privilege: Privilege, message: &str) {
        let (project, privileges) = (&self.project, model::format_privileges([&privilege]));
        let help = format!(
            "this lets the container take over its host; to allow it, run `clusterctl policy grant -p {project} {privileges}` or deploy with `--allow-host`"
        );
        let path = self.key_path(key);
        self.log.record_key(at, path, KeyStatus::NeedsFlag, message, &help);
        if self.service_disabled {
            return;
        }
        let is_granted =
            self.options.grants.get(&self.project).is_some_and(|g| privilege.is_granted_by(g));
        self.required_privileges.insert(privilege);
        if !self.options.allow_host && !is_granted {
            self.log.error_with_help(at, message, help);
        }
    }

    /// Reports that a key has no effect with its value.
    pub(crate) fn report_no_effect(&mut self, at: Location, key: &str, reason: &str) {
        let path = self.key_path(key);
        self.log.record_key(at, path, KeyStatus::Harmless, reason, "");
        if !self.service_disabled {
            self.log.warn(at, format!("`{key}` has no effect: {reason}"));
        }
    }

    /// Reports that a key with its value is emulated.
    pub(crate) fn report_emulated(&mut self, at: Location, key: &str, how: &str) {
        let path = self.key_path(key);
        self.log.record_key(at, path, KeyStatus::Emulated, how, "");
    }

    /// Returns the path of a key in the section being read.
    fn key_path(&self, key: &str) -> String {
        format!("{}.{key}", self.section_path)
    }

    fn reject_unknown_key(&mut self, entry: &Entry, section: Section) {
        // Docker Compose checks the keys of disabled services too.
        let was_muted = self.log.set_muted(false);
        let key = sanitize(&entry.key);
        match self.suggest(&entry.key, keys_of(section).iter().map(|(name, _)| *name)) {
            Some(similar) => {
                self.log.error(entry.at, format!("unknown key `{key}`; did you mean `{similar}`?"));
            }
            None => self.log.error(entry.at, format!("unknown key `{key}`")),
        }
        self.log.set_muted(was_muted);
    }

    /// Suggests the name that was probably meant. Once diagnostics are only counted, no suggestion is
    /// computed.
    pub(crate) fn suggest<'c>(
        &self,
        word: &str,
        candidates: impl Iterator<Item = &'c str>,
    ) -> Option<&'c str> {
        if self.log.is_full() { None } else { suggestion::nearest(word, candidates) }
    }
}

fn privilege_kind(key: &str) -> PrivilegeKind {
    key.parse().expect("every key that needs a grant has a privilege kind")
}

fn is_empty_or_false(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Scalar(text) => text == "false",
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
    }
}

/// Whether a map or list of labels has one of swarm-cronjob, which the reader of schedules evaluates.
fn has_cronjob_label(labels: &Node) -> bool {
    let is_cronjob = |label: &str| label.starts_with("swarm.cronjob.");
    match &labels.value {
        Value::Map(entries) => entries.iter().any(|entry| is_cronjob(&entry.key)),
        Value::List(items) => items.iter().filter_map(Node::scalar).any(is_cronjob),
        _ => false,
    }
}

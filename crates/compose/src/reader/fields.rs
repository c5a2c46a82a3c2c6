//! Typed look-ups in the tree of a Compose file.
//!
//! A look-up that fails logs the error and returns nothing, and its caller continues. So one load reports all errors of a file.

use crate::diagnostics::{Location, is_unprintable, sanitize, suggestion};
use crate::limits::{MAX_LABEL_BYTES, MAX_LABELS, MAX_LIST_ITEMS};
use crate::reader::Reader;
use crate::yaml::tree::{Entry, Node, Value};
use crate::yaml::{plain_scalar, scalar};
use std::collections::BTreeMap;

/// The known keys of a map.
pub(crate) struct Fields<'n> {
    pub(super) entries: BTreeMap<&'n str, &'n Entry>,
    /// Location of the map.
    pub(crate) at: Location,
}

impl<'n> Fields<'n> {
    /// Returns the value of a key, unless it is null.
    pub(crate) fn get(&self, key: &str) -> Option<&'n Node> {
        self.entries.get(key).map(|e| &e.node).filter(|n| !n.is_null())
    }

    /// Returns the value of a key, unless it is null or an empty text. `${NAME:-}` results in an empty text.
    pub(crate) fn non_empty(&self, key: &str) -> Option<&'n Node> {
        self.get(key).filter(|node| node.scalar() != Some(""))
    }

    /// Returns the location of a key, unless its value is null.
    pub(crate) fn at(&self, key: &str) -> Option<Location> {
        self.entries.get(key).filter(|e| !e.node.is_null()).map(|e| e.at)
    }
}

impl Reader<'_> {
    /// Returns the entries of a map. Null counts as an empty map.
    pub(crate) fn map_entries<'n>(&mut self, node: &'n Node, parent_key: &str) -> &'n [Entry] {
        match &node.value {
            Value::Map(entries) => entries,
            Value::Null => &[],
            _ => {
                self.log.error(
                    node.at,
                    format!("`{parent_key}`: expected a map, found {}", node.kind()),
                );
                &[]
            }
        }
    }

    /// Returns a scalar parsed by `parse`, whose error names the expected value.
    pub(crate) fn value<T>(
        &mut self,
        fields: &Fields<'_>,
        key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        let node = fields.get(key)?;
        self.scalar(node, key, parse)
    }

    /// Like `value`, but an empty text counts as absent.
    pub(crate) fn non_empty<T>(
        &mut self,
        fields: &Fields<'_>,
        key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        self.scalar(fields.non_empty(key)?, key, parse)
    }

    /// Parses the scalar of a node.
    pub(crate) fn scalar<T>(
        &mut self,
        node: &Node,
        parent_key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        let Some(text) = node.scalar() else {
            self.log.error(
                node.at,
                format!("`{parent_key}`: expected a single value, found {}", node.kind()),
            );
            return None;
        };
        match parse(text) {
            Ok(value) => Some(value),
            Err(expected) => {
                let found = sanitize(text);
                self.log.error(
                    node.at,
                    format!("`{parent_key}`: expected {expected}, found `{found}`"),
                );
                None
            }
        }
    }

    /// Returns the value of a key that accepts a few words.
    pub(crate) fn one_of_words<T: Copy>(
        &mut self,
        fields: &Fields<'_>,
        key: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        self.non_empty(fields, key, |text| {
            words
                .iter()
                .find(|(w, _)| *w == text)
                .map(|(_, t)| *t)
                .ok_or_else(|| expected_one_of(text, words))
        })
    }

    /// Returns a text without control characters that is no longer than a label.
    pub(crate) fn text(&mut self, fields: &Fields<'_>, key: &str) -> Option<String> {
        self.non_empty(fields, key, single_line_text)
    }

    /// Returns a boolean.
    pub(crate) fn boolean(&mut self, fields: &Fields<'_>, key: &str) -> Option<bool> {
        self.value(fields, key, scalar::boolean)
    }

    /// Returns a file mode. YAML reads a number without quotes and without a leading zero as decimal.
    pub(crate) fn mode(&mut self, fields: &Fields<'_>, key: &str) -> Option<u32> {
        let node = fields.get(key)?;
        let plain = node.plain_scalar().filter(|text| !text.starts_with('0'));
        let number = plain.and_then(plain_scalar::integer).and_then(|n| u32::try_from(n).ok());
        let Some(mode) = number.filter(|n| *n <= 0o7777) else {
            return self.scalar(node, key, scalar::mode);
        };
        let message = format!(
            "`{key}`: {mode} is a decimal number and means 0{mode:o}; octal needs a leading zero"
        );
        self.log.warn(node.at, message);
        Some(mode)
    }

    /// Returns the items of a list. With `single`, a single value counts as a list of one item.
    pub(crate) fn items<'n>(
        &mut self,
        node: &'n Node,
        parent_key: &str,
        single: bool,
    ) -> &'n [Node] {
        match &node.value {
            Value::List(items) if items.len() > MAX_LIST_ITEMS => {
                self.log
                    .error(node.at, format!("`{parent_key}`: more than {MAX_LIST_ITEMS} entries"));
                &[]
            }
            Value::List(items) => items,
            Value::Scalar(_) if single => std::slice::from_ref(node),
            Value::Null => &[],
            _ => {
                self.log.error(
                    node.at,
                    format!("`{parent_key}`: expected a list, found {}", node.kind()),
                );
                &[]
            }
        }
    }

    /// Returns the items of a list, or a single value, parsed by `parse`. Empty texts are left out.
    pub(crate) fn list<T>(
        &mut self,
        fields: &Fields<'_>,
        key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Vec<T> {
        let Some(node) = fields.get(key) else { return Vec::new() };
        let items = self.items(node, key, true).iter().filter(|item| item.scalar() != Some(""));
        items.filter_map(|item| self.scalar(item, key, &parse)).collect()
    }

    /// Logs an error if a list is longer than a canonical document may have.
    pub(crate) fn check_item_count(&mut self, at: Location, parent_key: &str, count: usize) {
        if count > MAX_LIST_ITEMS {
            self.log.error(at, format!("`{parent_key}`: more than {MAX_LIST_ITEMS} entries"));
        }
    }

    /// Returns the pairs of a map, or of a list of `KEY=VALUE`. The value is optional.
    pub(crate) fn key_value_pairs(&mut self, node: &Node, parent_key: &str) -> Vec<Pair> {
        let mut pairs: Vec<Pair> = Vec::new();
        if let Value::Map(entries) = &node.value {
            for entry in entries {
                let value = match &entry.node.value {
                    Value::Null => None,
                    _ => match self.scalar(&entry.node, parent_key, |s| Ok(s.to_owned())) {
                        Some(text) if entry.node.is_plain => Some(self.plain_text(entry, text)),
                        Some(text) => Some(text),
                        None => continue,
                    },
                };
                pairs.push(Pair { key: entry.key.clone(), value, at: entry.at });
            }
            return pairs;
        }
        if node.scalar().is_some() {
            self.log
                .error(node.at, format!("`{parent_key}`: expected a map or a list of `KEY=VALUE`"));
            return pairs;
        }
        for item in self.items(node, parent_key, false) {
            let Some(text) = self.scalar(item, parent_key, |s| Ok(s.to_owned())) else { continue };
            let (key, value) = match text.split_once('=') {
                Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
                None => (text, None),
            };
            pairs.push(Pair { key, value, at: item.at });
        }
        pairs
    }

    /// Returns the text that Docker Compose uses for a value without quotes, and warns if a number changes.
    fn plain_text(&mut self, entry: &Entry, text: String) -> String {
        if matches!(text.as_str(), "True" | "TRUE" | "False" | "FALSE") {
            return text.to_ascii_lowercase();
        }
        let Some(number) = plain_scalar::number_text(&text).filter(|n| *n != text) else {
            return text;
        };
        let message = format!(
            "the value of `{}` is read as a number, which changes its spelling; put it in quotes to keep it",
            sanitize(&entry.key)
        );
        self.log.warn(entry.node.at, message);
        number
    }

    /// Returns the pairs of a map or list as labels, within their limits. An absent value becomes an empty
    /// text.
    pub(crate) fn labels(&mut self, node: &Node, parent_key: &str) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for Pair { key, value, at } in self.key_value_pairs(node, parent_key) {
            let value = value.unwrap_or_default();
            if key.is_empty() || key.contains(is_unprintable) {
                let key = sanitize(&key);
                self.log.error(
                    at,
                    format!("`{parent_key}`: `{key}` is empty or contains control characters"),
                );
            } else if key.len().max(value.len()) > MAX_LABEL_BYTES {
                let (key, max) = (sanitize(&key), MAX_LABEL_BYTES);
                self.log.error(
                    at,
                    format!("`{parent_key}`: `{key}` or its value is longer than {max} bytes"),
                );
            } else {
                labels.insert(key, value);
            }
        }
        if labels.len() > MAX_LABELS {
            let max = MAX_LABELS;
            self.log.error(node.at, format!("`{parent_key}`: more than {max} entries"));
        }
        labels
    }
}

/// A key with an optional value and its location.
pub(crate) struct Pair {
    pub(crate) key: String,
    pub(crate) value: Option<String>,
    pub(crate) at: Location,
}

/// Parses a text without control characters that is no longer than a label.
pub(crate) fn single_line_text(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(is_unprintable) {
        return Err("a text without control characters".to_owned());
    }
    if text.len() > MAX_LABEL_BYTES {
        return Err(format!("at most {MAX_LABEL_BYTES} bytes"));
    }
    Ok(text.to_owned())
}

fn expected_one_of<T>(text: &str, words: &[(&str, T)]) -> String {
    let all: Vec<String> = words.iter().map(|(w, _)| format!("`{w}`")).collect();
    match suggestion::nearest(text, words.iter().map(|(w, _)| *w)) {
        Some(similar) => format!("one of {} (did you mean `{similar}`?)", all.join(", ")),
        None => format!("one of {}", all.join(", ")),
    }
}

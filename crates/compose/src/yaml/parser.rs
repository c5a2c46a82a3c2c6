//! Parses YAML text into a [`Node`] tree. It resolves anchors, `<<` merges and tags, refuses duplicate keys,
//! and enforces the limits on depth and number of values before it allocates anything.

use crate::diagnostics::{DiagnosticLog, Location, sanitize};
use crate::limits::{MAX_VALUES, MAX_YAML_DEPTH};
use crate::yaml::tree::{Entry, MergeMode, Node, Value};
use serde_saphyr::granit_parser::{ErrorKind, Event, Parser, ScalarStyle, Span, Tag, options};
use std::collections::BTreeMap;

/// Parses the documents of a file. Returns `None` after an error.
///
/// `value_count` counts the values of all files of a project.
pub(crate) fn parse(
    text: &str,
    file: u16,
    log: &mut DiagnosticLog,
    total_values: &mut usize,
) -> Option<Vec<Node>> {
    let mut builder = TreeBuilder {
        file,
        log,
        stack: Vec::new(),
        anchors: BTreeMap::new(),
        value_count: *total_values,
    };
    let documents = builder.parse_documents(text);
    *total_values = builder.value_count;
    documents
}

fn too_deep() -> String {
    format!("nested more than {MAX_YAML_DEPTH} levels deep")
}

fn find_nul(text: &str, file: u16) -> Option<Location> {
    let before = &text[..text.find('\0')?];
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count());
    Some(location(file, line, column, 1))
}

/// Converts a position of the parser, whose columns start at 0.
fn location(file: u16, line: usize, column: usize, length: usize) -> Location {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    Location { file, line: number(line), column: number(column + 1), length: number(length) }
}

/// Parsing stopped after an error, which has been logged.
struct Aborted;

struct TreeBuilder<'l> {
    file: u16,
    log: &'l mut DiagnosticLog,
    stack: Vec<OpenNode>,
    anchors: BTreeMap<usize, (Node, usize)>,
    value_count: usize,
}

/// A list or map whose end has not been reached.
struct OpenNode {
    at: Location,
    anchor: usize,
    merge: MergeMode,
    /// The value of `TreeBuilder::value_count` when the list or map began.
    value_count: usize,
    body: OpenValue,
}

enum OpenValue {
    List(Vec<Node>),
    Map {
        entries: Vec<Entry>,
        seen: BTreeMap<String, Location>,
        merged: Vec<Node>,
        key: Option<Key>,
    },
}

struct Key {
    text: String,
    at: Location,
    is_merge: bool,
}

impl TreeBuilder<'_> {
    fn parse_documents(&mut self, text: &str) -> Option<Vec<Node>> {
        if let Some(at) = find_nul(text, self.file) {
            self.log.error(at, "the file contains a NUL character");
            return None;
        }
        let options = options! { emit_comments: false };
        let mut documents = Vec::new();
        for step in Parser::new_from_str_with_options(text, options) {
            let (event, span) = match step {
                Ok(step) => step,
                Err(e) => {
                    let at = location(self.file, e.marker().line(), e.marker().col(), 1);
                    let message = match e.kind() {
                        ErrorKind::RecursionLimitExceeded => too_deep(),
                        _ => format!("not valid YAML: {}", sanitize(&e.info())),
                    };
                    self.log.error(at, message);
                    return None;
                }
            };
            match self.handle_event(event, &span) {
                Ok(Some(node)) => documents.push(node),
                Ok(None) => {}
                Err(Aborted) => return None,
            }
        }
        Some(documents)
    }

    fn location_of(&self, span: &Span) -> Location {
        let (start, end) = (span.start, span.end);
        let length =
            if end.line() == start.line() { end.col().saturating_sub(start.col()) } else { 1 };
        location(self.file, start.line(), start.col(), length)
    }

    /// Handles an event of the parser. Returns the root node once it is complete.
    fn handle_event(&mut self, event: Event<'_>, span: &Span) -> Result<Option<Node>, Aborted> {
        let at = self.location_of(span);
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let (value, merge) = self.scalar(&text, style, tag.as_deref(), at)?;
                let is_merge = style == ScalarStyle::Plain && text == "<<";
                self.count_values(1 + text.len() / 32, at)?;
                let is_plain = style == ScalarStyle::Plain && tag.is_none() && !text.contains('$');
                let node = Node { at, value, merge, is_plain };
                self.anchor(anchor, &node, 1 + text.len() / 32, at)?;
                self.add_node(node, is_merge)
            }
            Event::SequenceStart(_, anchor, tag) => {
                self.open_node(at, anchor, tag.as_deref(), OpenValue::List(Vec::new()))
            }
            Event::MappingStart(_, anchor, tag) => {
                let body = OpenValue::Map {
                    entries: Vec::new(),
                    seen: BTreeMap::new(),
                    merged: Vec::new(),
                    key: None,
                };
                self.open_node(at, anchor, tag.as_deref(), body)
            }
            Event::SequenceEnd | Event::MappingEnd => self.close_node(),
            Event::Alias(id) => self.alias(id, at),
            _ => Ok(None),
        }
    }

    fn scalar(
        &mut self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        at: Location,
    ) -> Result<(Value, MergeMode), Aborted> {
        if text.contains('\0') {
            self.log.error(at, "the value contains a NUL character");
            return Err(Aborted);
        }
        let merge = self.merge_mode(tag, at);
        let core = tag.and_then(Tag::core_suffix);
        let null = style == ScalarStyle::Plain
            && matches!(text, "" | "~" | "null" | "Null" | "NULL")
            && core != Some("str");
        let value =
            if null || core == Some("null") { Value::Null } else { Value::Scalar(text.to_owned()) };
        Ok((value, merge))
    }

    fn merge_mode(&mut self, tag: Option<&Tag>, at: Location) -> MergeMode {
        let Some(tag) = tag.filter(|tag| !tag.is_yaml_core_schema()) else {
            return MergeMode::Default;
        };
        match tag.original().as_str() {
            "!reset" => MergeMode::Reset,
            "!override" => MergeMode::Override,
            other => {
                self.log.warn(at, format!("unknown YAML tag `{}` is ignored", sanitize(other)));
                MergeMode::Default
            }
        }
    }

    fn open_node(
        &mut self,
        at: Location,
        anchor: usize,
        tag: Option<&Tag>,
        body: OpenValue,
    ) -> Result<Option<Node>, Aborted> {
        if self.stack.len() == MAX_YAML_DEPTH {
            self.log.error(at, too_deep());
            return Err(Aborted);
        }
        let merge = self.merge_mode(tag, at);
        let value_count = self.value_count;
        self.count_values(1, at)?;
        self.stack.push(OpenNode { at, anchor, merge, value_count, body });
        Ok(None)
    }

    fn close_node(&mut self) -> Result<Option<Node>, Aborted> {
        let Some(frame) = self.stack.pop() else { return Ok(None) };
        let value = match frame.body {
            OpenValue::List(items) => Value::List(items),
            OpenValue::Map { entries, mut seen, merged, .. } => {
                Value::Map(self.merge_aliased_maps(entries, &mut seen, merged))
            }
        };
        let node = Node { at: frame.at, value, merge: frame.merge, is_plain: false };
        self.anchor(frame.anchor, &node, self.value_count - frame.value_count, frame.at)?;
        self.add_node(node, false)
    }

    /// Adds the keys of the maps under `<<`, in their order, unless the map has them itself.
    fn merge_aliased_maps(
        &mut self,
        mut entries: Vec<Entry>,
        seen: &mut BTreeMap<String, Location>,
        merged: Vec<Node>,
    ) -> Vec<Entry> {
        let mut parts = Vec::new();
        for node in merged {
            match node.value {
                Value::List(items) => parts.extend(items),
                _ => parts.push(node),
            }
        }
        for part in parts {
            let Value::Map(from) = part.value else {
                self.log.error(part.at, format!("`<<`: expected a map, found {}", part.kind()));
                continue;
            };
            for entry in from {
                if !seen.contains_key(&entry.key) {
                    seen.insert(entry.key.clone(), entry.at);
                    entries.push(entry);
                }
            }
        }
        entries
    }

    fn alias(&mut self, id: usize, at: Location) -> Result<Option<Node>, Aborted> {
        let Some((node, value_count)) = self.anchors.get(&id) else {
            self.log.error(at, "the alias refers to the value that contains it");
            return Err(Aborted);
        };
        let (value_count, mut node) = (
            *value_count,
            if self.value_count + value_count > MAX_VALUES { None } else { Some(node.clone()) },
        );
        self.count_values(value_count, at)?;
        node.take().map_or(Ok(None), |node| self.add_node(node, false))
    }

    fn anchor(
        &mut self,
        id: usize,
        node: &Node,
        value_count: usize,
        at: Location,
    ) -> Result<(), Aborted> {
        if id != 0 {
            self.count_values(value_count, at)?;
            self.anchors.insert(id, (node.clone(), value_count));
        }
        Ok(())
    }

    fn count_values(&mut self, value_count: usize, at: Location) -> Result<(), Aborted> {
        self.value_count += value_count;
        if self.value_count > MAX_VALUES {
            self.log.error(at, format!("more than {MAX_VALUES} values after expanding aliases"));
            return Err(Aborted);
        }
        Ok(())
    }

    /// Adds a finished node to the open list or map, or returns it if it is the root.
    fn add_node(&mut self, node: Node, is_merge: bool) -> Result<Option<Node>, Aborted> {
        let Some(frame) = self.stack.last_mut() else { return Ok(Some(node)) };
        match &mut frame.body {
            OpenValue::List(items) => items.push(node),
            OpenValue::Map { entries, seen, merged, key } => match key.take() {
                Some(key) if key.is_merge => merged.push(node),
                Some(Key { text, at, .. }) => {
                    if let Some(first) = seen.insert(text.clone(), at) {
                        let name = sanitize(&text);
                        let line = first.line;
                        self.log.error(
                            at,
                            format!("duplicate key `{name}`, first defined in line {line}"),
                        );
                    } else {
                        entries.push(Entry { key: text, at, node });
                    }
                }
                None => {
                    if let Value::Scalar(text) = node.value {
                        *key = Some(Key { text, at: node.at, is_merge });
                    } else {
                        self.log.error(
                            node.at,
                            format!("a key must be a single value, not {}", node.kind()),
                        );
                        return Err(Aborted);
                    }
                }
            },
        }
        Ok(None)
    }
}

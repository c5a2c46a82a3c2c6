//! The tree of a YAML file, in which every key and value knows its location. It gives no meaning to keys.

use crate::diagnostics::Location;

/// How a value is merged with the value of an earlier file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MergeMode {
    /// By the rules of its key.
    #[default]
    Default,
    /// `!reset`: removes the key.
    Reset,
    /// `!override`: replaces the earlier value.
    Override,
}

/// A value and its location.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) at: Location,
    pub(crate) value: Value,
    pub(crate) merge: MergeMode,
    /// The scalar has no quotes, tag or variable, so YAML may read it as a number or boolean.
    pub(crate) is_plain: bool,
}

/// The content of a node. A scalar keeps its text as written (`1.10` and `017` stay as they are), because the
/// key decides which type is expected.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Scalar(String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

/// A key of a map and its value.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) at: Location,
    pub(crate) node: Node,
}

impl Node {
    pub(crate) fn new(at: Location, value: Value) -> Self {
        Self { at, value, merge: MergeMode::Default, is_plain: false }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Returns the text of a scalar.
    pub(crate) fn scalar(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the text of a scalar that YAML may read as a number or boolean.
    pub(crate) fn plain_scalar(&self) -> Option<&str> {
        self.scalar().filter(|_| self.is_plain)
    }

    /// Returns the value of a key for editing, if the node is a map that has it.
    pub(crate) fn entry_mut(&mut self, key: &str) -> Option<&mut Node> {
        let Value::Map(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|e| e.key == key).map(|e| &mut e.node)
    }

    /// Returns the value of a key, if the node is a map that has it.
    pub(crate) fn entry(&self, key: &str) -> Option<&Node> {
        let Value::Map(entries) = &self.value else { return None };
        entries.iter().find(|e| e.key == key).map(|e| &e.node)
    }

    /// Returns the number of values in the tree, including this one. A text counts one more per 32 bytes.
    pub(crate) fn value_count(&self) -> usize {
        match &self.value {
            Value::Null => 1,
            Value::Scalar(text) => 1 + text.len() / 32,
            Value::List(items) => 1 + items.iter().map(Self::value_count).sum::<usize>(),
            Value::Map(entries) => 1 + entries.iter().map(|e| e.node.value_count()).sum::<usize>(),
        }
    }

    /// Whether both trees have the same content. Locations and the order of keys do not matter.
    pub(crate) fn equals(&self, other: &Self) -> bool {
        match (&self.value, &other.value) {
            (Value::Null, Value::Null) => true,
            (Value::Scalar(a), Value::Scalar(b)) => a == b,
            (Value::List(a), Value::List(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.equals(b))
            }
            (Value::Map(a), Value::Map(b)) => {
                let other: std::collections::BTreeMap<&str, &Self> =
                    b.iter().map(|e| (e.key.as_str(), &e.node)).collect();
                a.len() == b.len()
                    && a.iter().all(|e| other.get(e.key.as_str()).is_some_and(|n| e.node.equals(n)))
            }
            _ => false,
        }
    }

    /// Returns the kind of value, as messages name it.
    pub(crate) fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "nothing",
            Value::Scalar(_) => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }
}

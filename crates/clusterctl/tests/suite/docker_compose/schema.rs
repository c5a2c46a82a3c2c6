//! The forms that the JSON schema of the Compose Specification allows. A form is a place in the schema with one of its
//! types or enumerated values.

use serde_json::Value;
use std::collections::BTreeSet;

/// Returns all forms.
pub(super) fn forms(schema: &Value) -> BTreeSet<String> {
    let mut forms = BTreeSet::new();
    let mut places = vec![String::new()];
    places.extend(children(schema, "", "definitions"));
    while let Some(place) = places.pop() {
        forms.extend(types(schema, &place).iter().map(|kind| format!("{place}: {kind}")));
        let words = schema.pointer(&format!("{place}/enum")).and_then(Value::as_array);
        forms.extend(words.into_iter().flatten().map(|word| format!("{place} = {word}")));
        for keyword in ["properties", "patternProperties", "oneOf", "items"] {
            places.extend(children(schema, &place, keyword));
        }
    }
    forms
}

/// Removes the forms that a value uses at a place of the schema, and those of the values within it.
pub(super) fn remove_used_forms(
    schema: &Value,
    place: &str,
    value: &Value,
    unused: &mut BTreeSet<String>,
) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    if !types(schema, place).contains(kind) {
        return;
    }
    unused.remove(&format!("{place}: {kind}"));
    unused.remove(&format!("{place} = {value}"));
    let mut inner: Vec<(String, &Value)> =
        alternatives(schema, place).into_iter().map(|p| (p, value)).collect();
    inner.extend(
        value.as_array().into_iter().flatten().map(|item| (format!("{place}/items"), item)),
    );
    for (key, entry) in value.as_object().into_iter().flatten() {
        inner.push((format!("{place}/properties/{key}"), entry));
        inner.extend(children(schema, place, "patternProperties").into_iter().map(|p| (p, entry)));
    }
    for (place, value) in inner {
        remove_used_forms(schema, &place, value, unused);
    }
}

/// Returns the places under a keyword, as JSON pointers.
fn children(schema: &Value, place: &str, keyword: &str) -> Vec<String> {
    let parent = format!("{place}/{keyword}");
    match schema.pointer(&parent) {
        Some(_) if keyword == "items" => vec![parent],
        Some(Value::Object(entries)) => {
            entries.keys().map(|key| format!("{parent}/{key}")).collect()
        }
        Some(Value::Array(items)) => {
            (0..items.len()).map(|index| format!("{parent}/{index}")).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the places to which a place delegates, by `$ref` or `oneOf`.
fn alternatives(schema: &Value, place: &str) -> Vec<String> {
    let reference = schema.pointer(&format!("{place}/$ref")).and_then(Value::as_str);
    let reference = reference.map(|pointer| pointer.trim_start_matches('#').to_owned());
    children(schema, place, "oneOf").into_iter().chain(reference).collect()
}

/// Returns the types that a place allows. Integers count as numbers.
fn types(schema: &Value, place: &str) -> BTreeSet<String> {
    let own = schema.pointer(&format!("{place}/type")).into_iter();
    let own =
        own.flat_map(|kind| kind.as_array().map_or(std::slice::from_ref(kind), Vec::as_slice));
    let own = own.filter_map(Value::as_str).map(|kind| kind.replace("integer", "number"));
    own.chain(alternatives(schema, place).iter().flat_map(|place| types(schema, place))).collect()
}

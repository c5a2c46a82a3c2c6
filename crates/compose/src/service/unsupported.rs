//! Keys that have no effect in a cluster: `develop`, `provider`, `models`, `credential_spec` and others. Their syntax is checked.

use crate::diagnostics::sanitize;
use crate::keys::Section;
use crate::reader::{Fields, Reader, single_line_text};
use crate::yaml::tree::{Node, Value};

pub(crate) fn check_develop(r: &mut Reader<'_>, fields: &Fields<'_>) {
    let Some(node) = fields.get("develop") else { return };
    let inner = r.fields(node, "develop", Section::Develop);
    let Some(list) = inner.get("watch") else { return };
    for item in r.items(list, "watch", false) {
        let watch = r.fields(item, "watch", Section::Watch);
        let actions = ["rebuild", "sync", "restart", "sync+restart", "sync+exec"];
        r.one_of_words(&watch, "action", &actions.map(|a| (a, ())));
        r.text(&watch, "path");
        for key in ["path", "action"] {
            if watch.get(key).is_none() {
                r.log.error(item.at, format!("`watch` needs `{key}`"));
            }
        }
        r.boolean(&watch, "initial_sync");
        if let Some(exec) = watch.get("exec") {
            r.fields(exec, "exec", Section::WatchExec);
        }
    }
}

pub(crate) fn check_unsupported_keys(r: &mut Reader<'_>, fields: &Fields<'_>) {
    if let Some(node) = fields.get("provider") {
        let inner = r.fields_within(node, "provider", Section::Provider);
        if inner.get("type").is_none() {
            r.log.error(node.at, "`provider` needs a `type`");
        }
    }
    if let Some(node) = fields.get("credential_spec") {
        r.fields_within(node, "credential_spec", Section::Credential);
    }
    if let Some(Node { value: Value::Map(models), .. }) = fields.get("models") {
        for model in models {
            r.fields_within(&model.node, "models", Section::ServiceModel);
        }
    }
    r.boolean(fields, "attach");
    r.list(fields, "expose", single_line_text);
    if fields.get("isolation").is_some() {
        r.value(fields, "isolation", |text| match text {
            "default" | "process" | "hyperv" => Ok(()),
            other => Err(format!("`default`, `process` or `hyperv`, not `{}`", sanitize(other))),
        });
    }
}

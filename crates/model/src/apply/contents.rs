//! Commands about secrets, configs and bundles. Versions deployed with a project are kept while a spec refers to them;
//! external ones are kept until a user removes them.

use super::Now;
use crate::limits::{
    MAX_BUNDLE_BYTES, MAX_CLUSTER_BUNDLE_BYTES, MAX_CLUSTER_CONTENT_BYTES, MAX_CONTENT_BYTES,
    MAX_EXTERNAL_CONTENTS, MAX_PROJECT_CONTENT_BYTES,
};
use crate::{
    Content, ContentId, ContentKey, ContentKind, ContentRef, ContentRefusal, CreateContent, Deploy,
    Event, ExternalContent, Outcome, Refusal, State,
};
use imbl::OrdSet;
use std::collections::{BTreeMap, BTreeSet};

type Applied = Result<Outcome, Refusal>;

impl State {
    /// Refuses a deploy that refers to a secret or config whose content neither exists nor comes with the
    /// deploy, or that exceeds a size limit.
    pub(super) fn check_contents(&self, deploy: &Deploy) -> Result<(), Refusal> {
        for (name, spec) in &deploy.spec.services {
            for reference in spec.content_refs() {
                let service = || format!("{}/{name}", deploy.spec.name);
                self.check_content(deploy, reference, service).map_err(Refusal::Content)?;
            }
        }
        let sizes = || deploy.contents.values().filter(|c| !c.is_outside_log()).map(|c| c.size);
        if let Some((id, _)) = deploy.contents.iter().find(|(id, c)| too_large(id.kind, c)) {
            return Err(large(id.kind.to_string(), max_bytes(id.kind)));
        }
        if sizes().sum::<u64>() > MAX_PROJECT_CONTENT_BYTES as u64 {
            let what = "total of the secrets, configs and shipped files in a project";
            return Err(large(what.to_owned(), MAX_PROJECT_CONTENT_BYTES));
        }
        self.check_cluster_content_size(&deploy.contents)
    }

    fn check_content(
        &self,
        deploy: &Deploy,
        reference: ContentRef,
        service: impl Fn() -> String,
    ) -> Result<(), ContentRefusal> {
        let ContentRef { key, external, id } = reference;
        let Some(key) = external else {
            let known = deploy.contents.contains_key(&id) || self.contents.contains_key(&id);
            return if known { Ok(()) } else { Err(ContentRefusal::NotSent(key)) };
        };
        match self.external_contents.get(&key) {
            Some(external) if external.version == id.version => Ok(()),
            _ => Err(ContentRefusal::NotFoundForService { key, service: service() }),
        }
    }

    /// Refuses new contents that exceed the cluster's total size limit.
    fn check_cluster_content_size(
        &self,
        contents: &BTreeMap<ContentId, Content>,
    ) -> Result<(), Refusal> {
        let in_log = "total of all secrets, configs and shipped files in the cluster";
        for (is_outside_log, what, limit) in [
            (false, in_log, MAX_CLUSTER_CONTENT_BYTES),
            (true, "total of all shipped folders in the cluster", MAX_CLUSTER_BUNDLE_BYTES),
        ] {
            let size = |c: &Content| if c.is_outside_log() == is_outside_log { c.size } else { 0 };
            let new = contents.iter().filter(|(id, _)| !self.contents.contains_key(*id));
            let new: u64 = new.map(|(_, c)| size(c)).sum();
            let held: u64 = self.contents.values().map(size).sum();
            if new > 0 && held + new > limit as u64 {
                return Err(large(what.to_owned(), limit));
            }
        }
        Ok(())
    }

    /// Stores new versions. Encrypting the same secret twice gives different bytes, so an existing version is
    /// not overwritten.
    pub(super) fn store_contents(&mut self, contents: &BTreeMap<ContentId, Content>) {
        for (id, content) in contents {
            if !self.contents.contains_key(id) {
                self.contents.insert(id.clone(), content.clone());
            }
        }
    }

    /// Deletes versions to which no stored spec and no external secret or config refers.
    pub(super) fn remove_unused_contents(&mut self) {
        if self.contents.is_empty() {
            return;
        }
        let specs = self.services.values().flat_map(|s| s.specs.values());
        let mut used: OrdSet<ContentId> =
            specs.flat_map(|spec| spec.content_refs().map(|reference| reference.id)).collect();
        used.extend(
            self.external_contents
                .iter()
                .map(|(key, e)| ContentId { kind: key.kind, version: e.version.clone() }),
        );
        let unused: BTreeSet<ContentId> =
            self.contents.keys().filter(|id| !used.contains(*id)).cloned().collect();
        for id in &unused {
            self.contents.remove(id);
        }
    }

    pub(super) fn create_content(&mut self, now: Now, create: &CreateContent) -> Applied {
        let CreateContent { key, version, content } = create;
        if self.external_contents.contains_key(key) {
            return Err(Refusal::Content(ContentRefusal::AlreadyExists(key.clone())));
        }
        if self.external_contents.len() >= MAX_EXTERNAL_CONTENTS {
            let what = "external secrets and configs".to_owned();
            return Err(Refusal::LimitExceeded { what, limit: MAX_EXTERNAL_CONTENTS as u64 });
        }
        if too_large(key.kind, content) {
            return Err(large(key.kind.to_string(), max_bytes(key.kind)));
        }
        let id = ContentId { kind: key.kind, version: version.clone() };
        let contents = BTreeMap::from([(id, content.clone())]);
        self.check_cluster_content_size(&contents)?;
        self.store_contents(&contents);
        let external = ExternalContent { version: version.clone(), created_at: now.wall };
        self.external_contents.insert(key.clone(), external);
        self.record_event(now, Event::ContentChanged { key: key.clone(), created: true });
        Ok(Outcome::Done)
    }

    pub(super) fn remove_content(&mut self, now: Now, key: &ContentKey) -> Applied {
        if !self.external_contents.contains_key(key) {
            return Err(Refusal::Content(ContentRefusal::NotFound(key.clone())));
        }
        let users = self.services_using(key);
        if !users.is_empty() {
            return Err(Refusal::Content(ContentRefusal::InUse { key: key.clone(), users }));
        }
        self.external_contents.remove(key);
        self.remove_unused_contents();
        self.record_event(now, Event::ContentChanged { key: key.clone(), created: false });
        Ok(Outcome::Done)
    }
}

fn too_large(kind: ContentKind, content: &Content) -> bool {
    content.size > max_bytes(kind) as u64
}

fn max_bytes(kind: ContentKind) -> usize {
    if kind == ContentKind::Bundle { MAX_BUNDLE_BYTES } else { MAX_CONTENT_BYTES }
}

fn large(what: String, limit: usize) -> Refusal {
    Refusal::Content(ContentRefusal::TooLarge { what, limit: limit as u64 })
}

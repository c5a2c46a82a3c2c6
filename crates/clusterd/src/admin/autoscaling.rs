//! Autoscaling for people: the size of a service and the reason for it.

use api::v1::{self, waiting_info::Kind};
use model::Service;

/// Returns the bounds and the last change; `None` without a policy.
pub(super) fn summary(service: &Service) -> Option<v1::AutoscaleSummary> {
    let policy = service.spec().autoscale?;
    let last_change =
        service.autoscaling.last_resize.as_ref().map(ToString::to_string).unwrap_or_default();
    Some(v1::AutoscaleSummary {
        min: policy.min,
        max: policy.max,
        fixed: service.autoscaling.fixed,
        last_change,
    })
}

/// Returns a line for `ps` and `status` about an autoscaled service.
pub(super) fn remark(service: &v1::ServiceSummary) -> Option<String> {
    let autoscale = service.autoscale.as_ref().filter(|_| !service.removed)?;
    let name = format!("{}/{}", service.project, service.name);
    if autoscale.fixed {
        let size = service.wanted;
        return Some(format!(
            "{name} is fixed at {size} replicas; resume autoscaling with `clusterctl scale {name}=auto`"
        ));
    }
    let change = Some(&autoscale.last_change).filter(|change| !change.is_empty())?;
    let has_no_node =
        |w: &&v1::WaitingSummary| w.info.as_ref().is_some_and(|info| info.kind() == Kind::NoNode);
    Some(match service.waiting.iter().filter(has_no_node).count() {
        0 => format!("{name} {change}"),
        waiting => format!(
            "{name} {change}; no node has room for {waiting} of them: more hosts are needed"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_without_room_ask_for_more_hosts() {
        let last_change = "3 → 5: cpu 91 % of 60 %".to_owned();
        let autoscale = Some(v1::AutoscaleSummary { last_change, ..<_>::default() });
        let mut service = v1::ServiceSummary {
            project: "shop".into(),
            name: "web".into(),
            autoscale,
            ..<_>::default()
        };
        assert_eq!(remark(&service).unwrap(), "shop/web 3 → 5: cpu 91 % of 60 %");
        let info = Some(v1::WaitingInfo { kind: Kind::NoNode.into(), ..<_>::default() });
        service.waiting = vec![v1::WaitingSummary { info, ..<_>::default() }];
        assert!(remark(&service).unwrap().ends_with("room for 1 of them: more hosts are needed"));
    }
}

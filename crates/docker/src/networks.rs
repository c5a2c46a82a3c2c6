//! The bridge networks of the cluster's projects: created before the first container, removed with the project.

use crate::engine::{REQUEST_TIMEOUT, api_version_at_least};
use crate::error::with_timeout;
use crate::{Engine, EngineError, UnorderedMap};
use agent::{ContainerNetwork, MeshEndpoint, label};
use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect};
use model::ProjectName;
use std::collections::BTreeMap;
use std::time::Duration;

/// Options of a network driver.
type Options = UnorderedMap<String>;

/// Timeout of a call that creates or removes a network.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(30);

/// Option of the bridge driver that decides whether other hosts reach the addresses of a network's containers.
const GATEWAY_MODE: &str = "com.docker.network.bridge.gateway_mode_ipv4";

impl Engine {
    pub(crate) async fn ensure_network(
        &self,
        network: &ContainerNetwork,
    ) -> Result<(), EngineError> {
        let _one_at_a_time = self.lock_networks().await;
        let client = self.client().await?;
        let options = match &network.mesh_endpoint {
            Some(endpoint) => Some(self.bridge_options(endpoint).await?),
            None => None,
        };
        match with_timeout(REQUEST_TIMEOUT, client.inspect_network(&network.name, None)).await {
            Ok(found)
                if has_subnet(&found, network) && has_gateway_mode(&found, options.as_ref()) =>
            {
                return Ok(());
            }
            // A network from an earlier deployment or engine version. The engine refuses to remove it while
            // containers use it.
            Ok(found) if self.is_ours(found.labels.clone().into_iter().flatten()) => {
                let removed =
                    with_timeout(NETWORK_TIMEOUT, client.remove_network(&network.name)).await;
                // Containers still use it. It is replaced after the last one has left.
                if removed.is_err() && has_subnet(&found, network) {
                    return Ok(());
                }
                removed?;
            }
            Ok(_) => return Ok(()),
            Err(error) if !error.is_not_found() => return Err(error),
            Err(_) => {}
        }
        let request = NetworkCreateRequest {
            name: network.name.clone(),
            driver: Some("bridge".to_owned()),
            labels: Some(network.labels.clone().into_iter().collect()),
            ipam: network.mesh_endpoint.as_ref().map(ipam_config),
            options,
            ..NetworkCreateRequest::default()
        };
        match with_timeout(NETWORK_TIMEOUT, client.create_network(request)).await {
            Err(error) if error.is_conflict() => Ok(()),
            other => other.map(drop),
        }
    }

    /// Returns the options of a bridge network. The mesh's own rules masquerade packets that leave the
    /// cluster and keep the source address of those to other hosts' containers.
    async fn bridge_options(&self, endpoint: &MeshEndpoint) -> Result<Options, EngineError> {
        let reply = with_timeout(REQUEST_TIMEOUT, self.client().await?.version()).await?;
        let mut options = Options::from([
            ("com.docker.network.bridge.name".to_owned(), endpoint.bridge.clone()),
            ("com.docker.network.bridge.enable_ip_masquerade".to_owned(), "false".to_owned()),
        ]);
        if reply.api_version.is_some_and(|version| blocks_remote_hosts(&version)) {
            // Without this option, the engine drops packets from other hosts to a container.
            options.insert(GATEWAY_MODE.to_owned(), "nat-unprotected".to_owned());
        }
        if let Some(mtu) = endpoint.mtu {
            options.insert("com.docker.network.driver.mtu".to_owned(), mtu.to_string());
        }
        Ok(options)
    }

    /// Removes all networks of a project.
    pub(crate) async fn remove_networks(&self, project: &ProjectName) -> Result<(), EngineError> {
        let _one_at_a_time = self.lock_networks().await;
        let client = self.client().await?;
        for network in self.networks().await? {
            let labels = network.labels.unwrap_or_default();
            let ours = labels.get(label::PROJECT).map(String::as_str) == Some(project.as_str());
            let Some(id) = network.id.filter(|_| ours) else { continue };
            match with_timeout(NETWORK_TIMEOUT, client.remove_network(&id)).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn is_ours(&self, labels: impl IntoIterator<Item = (String, String)>) -> bool {
        let labels: BTreeMap<String, String> = labels.into_iter().collect();
        labels.get(label::CLUSTER) == Some(&self.cluster().0)
    }
}

/// Returns whether an existing network has the wanted gateway mode, if one is needed.
fn has_gateway_mode(found: &NetworkInspect, wanted: Option<&Options>) -> bool {
    let mode = |options: Option<&Options>| options.and_then(|o| o.get(GATEWAY_MODE)).cloned();
    mode(wanted).is_none() || mode(found.options.as_ref()) == mode(wanted)
}

/// Returns whether an existing network has the wanted subnet.
fn has_subnet(found: &NetworkInspect, wanted: &ContainerNetwork) -> bool {
    let Some(endpoint) = &wanted.mesh_endpoint else { return true };
    let pools = found.ipam.iter().flat_map(|ipam| ipam.config.iter().flatten());
    let subnet = endpoint.subnet.to_string();
    pools.filter_map(|pool| pool.subnet.as_ref()).any(|s| *s == subnet)
}

fn ipam_config(endpoint: &MeshEndpoint) -> Ipam {
    let pool = IpamConfig {
        subnet: Some(endpoint.subnet.to_string()),
        gateway: Some(endpoint.subnet.gateway().to_string()),
        ..IpamConfig::default()
    };
    Ipam { config: Some(vec![pool]), ..Ipam::default() }
}

/// Returns whether the engine blocks packets from other hosts to containers by default, as Docker Engine does
/// since version 28.
fn blocks_remote_hosts(version: &str) -> bool {
    api_version_at_least(version, (1, 48))
}

#[cfg(test)]
mod tests {
    use super::blocks_remote_hosts;

    #[test]
    fn detects_engines_that_block_remote_hosts() {
        for (version, guards) in [("1.41", false), ("1.47", false), ("1.48", true), ("2.0", true)] {
            assert_eq!(blocks_remote_hosts(version), guards, "{version}");
        }
    }
}

//! Starts the HTTP gateway, and the one for the schema registry's port.

use ringmain_gateway::{Gateway, GatewayOptions, Port};
use tracing::warn;

use super::{Addresses, Node, ServeError, Setup, descriptors, logins};

impl Node {
    /// Starts those that are configured, and returns the node's addresses.
    pub(super) fn open_http(&mut self, setup: &Setup) -> Result<Addresses, ServeError> {
        // This is first, so that an HTTP port that was not configured gives way.
        if let Some(requested) = setup.schema_registry {
            let started = Port::bind(requested, false)
                .and_then(|port| Gateway::start_registry(port, self.gateway_options(setup)));
            let (gateway, address) =
                started.map_err(|error| ServeError::bind("--schema-registry", requested, error))?;
            (self.registry, self.addresses.schema_registry) = (Some(gateway), Some(address));
        }
        if let Some((port, requested)) = self.http_port.take().zip(setup.http.as_ref()) {
            let (gateway, address) = Gateway::start(port, self.gateway_options(setup))
                .map_err(|error| ServeError::bind("--http", requested.address, error))?;
            if address.port() != requested.address.port() && requested.address.port() != 0 {
                warn!("port {} is taken: HTTP is served on {address}", requested.address.port());
            }
            (self.http, self.addresses.http) = (Some(gateway), Some(address));
        }
        Ok(self.addresses)
    }

    fn gateway_options(&self, setup: &Setup) -> GatewayOptions {
        let advertised = setup.kafka.iter().filter_map(|kafka| kafka.settings.advertised_host.clone());
        let native = setup.cluster.iter().filter_map(|cluster| cluster.native_host.clone());
        let gateways = usize::from(setup.http.is_some()) + usize::from(setup.schema_registry.is_some());
        GatewayOptions {
            native: self.addresses.native,
            data_dir: setup.data_dir.clone(),
            names: setup.http_names.iter().cloned().chain(advertised).chain(native).collect(),
            rate: setup.http.as_ref().and_then(|http| http.rate),
            connections_max: descriptors::http_connections_max().div_ceil(gateways),
            ports: self.addresses.client_ports(),
            tls: self.tls.clone(),
            user_rules: logins::user_rules(setup, self.tls.as_deref()),
            impersonation: self.impersonation.clone(),
            bypasses_auth: setup.bypasses_auth,
            provider: self.provider.clone(),
        }
    }

    /// Waits until the HTTP gateway has stopped. Never completes if there is none.
    pub(super) async fn wait_for_http_exit(http: &mut Option<Gateway>) {
        match http {
            Some(gateway) => gateway.ended().await,
            None => std::future::pending().await,
        }
        *http = None;
    }
}

//! Requests to the schema registry.

use ringmain_wire::native::frame::Api;
use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

impl Client {
    /// Sends a request of the registry's REST API. An error status is a response.
    #[doc(hidden)]
    pub async fn schema_registry(&self, request: RegistryRequest) -> Result<RegistryResponse, ClientError> {
        // All others can be repeated.
        let new = if request.method == "DELETE" { Call::change } else { Call::query };
        self.send_admin(new(Api::SchemaRegistry, request)).await
    }
}

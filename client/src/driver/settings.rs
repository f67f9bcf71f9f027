//! Requests for the broker settings that can be changed at runtime.

use ringmain_wire::native::frame::Api;
use ringmain_wire::native::settings::{SettingOverride, SettingsResponse};

use super::Client;
use crate::core::Call;
use crate::error::ClientError;

impl Client {
    /// Sets or resets a setting. The request is idempotent.
    #[doc(hidden)]
    pub async fn alter_broker_setting(&self, request: SettingOverride) -> Result<(), ClientError> {
        self.send_admin(Call::change(Api::AlterSettings, request)).await
    }

    /// Returns the startup values of the responding node, and all overrides.
    #[doc(hidden)]
    pub async fn broker_settings(&self) -> Result<SettingsResponse, ClientError> {
        self.send_admin(Call::query(Api::DescribeSettings, ())).await
    }
}

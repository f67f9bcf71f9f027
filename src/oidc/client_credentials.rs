//! Gets an access token for a mirror, with the client credentials grant (RFC 6749, section 4.4).

use core::time::Duration;

use ringmain_client::Tls;
use ringmain_wire::native::impersonation::Hidden;
use ringmain_wire::native::mirror::{Secret, SourceLogin, TokenEndpoint};
use serde_json::Value;

use crate::ConsoleClient;
use crate::http::{parse_url, send};

/// Returns a token, and its lifetime if the provider states one. `login` has the client's id and secret.
///
/// # Errors
/// Returns a message if the provider cannot be reached, or refuses the client.
pub async fn request_token(
    endpoint: &TokenEndpoint,
    login: &SourceLogin,
) -> Result<(Secret, Option<Duration>), String> {
    let url = parse_url(&endpoint.url)?;
    let tls = endpoint
        .ca
        .as_ref()
        .map(|ca| Tls::trusting_pem(ca.as_bytes()))
        .transpose()
        .map_err(|error| error.to_string())?;
    let client =
        ConsoleClient { id: login.user.clone(), secret: Some(Hidden(login.password.0.clone().into())) };
    let scope = endpoint.scope.as_deref().map(|scope| ("scope", scope));
    let grant: Vec<_> = [("grant_type", "client_credentials")].into_iter().chain(scope).collect();
    let post = async |uses_header| {
        let (header, form) = client.form(&grant, uses_header);
        let response = send(&url, tls.as_ref(), header.as_deref(), Some(form)).await;
        response.map_err(|error| error.replace("--oidc-ca", "--source-token-ca"))
    };
    let mut response = post(true).await?;
    // The client may be registered to send its secret in the form.
    if response.status().is_client_error() {
        response = Some(post(false).await?).filter(|second| second.status().is_success()).unwrap_or(response);
    }
    let (status, body) =
        (response.status(), serde_json::from_slice::<Value>(response.body()).unwrap_or_default());
    let Some(token) = body["access_token"].as_str().filter(|_| status.is_success()) else {
        return Err(format!(
            "{url} responds with {status} and the error {:?}",
            body["error"].as_str().unwrap_or_default()
        ));
    };
    // Entra's first version sends it as a string.
    let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    Ok((Secret(token.to_owned()), seconds.map(Duration::from_secs)))
}

//! Creates users for tests that authenticate.

use ringmain_access::scram::{Credentials, ITERATIONS_DEFAULT};
use ringmain_client::{Client, ClientConfig, ClientError, Security};
use ringmain_wire::native::users::{AlterUserRequest, KeptPassword, LoginChange};
use ringmain_wire::scram::Mechanism;

/// Returns a request that creates a superuser with `password`, or removes the user if there is no password.
///
/// # Panics
/// Never: the default iteration count is valid.
#[must_use]
pub fn user(name: &str, password: Option<&str>) -> AlterUserRequest {
    let kept = password.map(|password| {
        let salt = b"salt".to_vec();
        let kept = Credentials::of_password(Mechanism::Sha256, password, salt.clone(), ITERATIONS_DEFAULT);
        let kept = kept.expect("as many rounds are allowed");
        let (stored_key, server_key) = kept.keys();
        let (stored_key, server_key) = (stored_key.to_vec(), server_key.to_vec());
        KeptPassword { salt, iterations: ITERATIONS_DEFAULT, stored_key, server_key }
    });
    let logins = vec![LoginChange { mechanism: 1, kept }];
    AlterUserRequest {
        name: name.to_owned(),
        is_super: Some(password.is_some()),
        logins,
        ..Default::default()
    }
}

/// Sends user changes to a broker.
///
/// # Errors
/// Returns the broker's error.
///
/// # Panics
/// Panics if no runtime can be created.
pub fn change(
    native: std::net::SocketAddr,
    security: &Security,
    users: impl IntoIterator<Item = AlterUserRequest>,
) -> Result<(), ClientError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client =
            Client::connect_with(&native.to_string(), ClientConfig::default(), security.clone()).await?;
        for user in users {
            client.alter_user(user).await?;
        }
        Ok(())
    })
}

//! Suggests a similar name when a group does not exist.

use ringmain_client::{Client, ClientError, GroupErrorCode};

use crate::failure::Failure;
use crate::suggest::nearest;

/// Converts the error of a request about the group `name` into a failure for the user.
pub(super) async fn explain(client: &Client, name: &str, error: ClientError) -> Failure {
    let ClientError::Group { code: GroupErrorCode::UnknownGroup, .. } = &error else { return error.into() };
    let failure = Failure::failed(GroupErrorCode::UnknownGroup.name(), format!("there is no group {name:?}"));
    let known = client.list_groups("").await.unwrap_or_default();
    match nearest(name, known.into_iter().map(|group| group.group)) {
        Some(suggestion) => failure.hint(format!("did you mean {suggestion:?}?")),
        None => failure.hint("see: ringmain group list"),
    }
}

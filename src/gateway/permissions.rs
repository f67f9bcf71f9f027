//! `GET /v1/permissions`: tells callers what they may do, so that they need not try and be denied.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use ringmain_admin::documents::responses;
use ringmain_wire::native::permissions::{AuthorizedOperationsRequest, AuthorizedOperationsResponse};

use super::App;
use super::callers::RequestCaller;
use super::live::{self, WantsStream};
use super::parameters::{Parameter, Parameters, Values};
use super::problem::Problem;

pub(super) const RESOURCES: &[Parameter] = &[
    Parameter { name: "topic", what: "The topic to report on. It need not exist.", values: Values::Text },
    Parameter { name: "group", what: "The group to report on. It need not exist.", values: Values::Text },
];

responses! {
    /// The operations that the caller may perform, such as `read` and `alter-configs`.
    struct PermissionsDocument {
        /// Whether ACLs apply to the caller, so that lists may omit resources.
        restricted: bool,
        cluster: Vec<String>,
        /// On the named topic, or else on at least one.
        topic: Vec<String>,
        /// On the named group, or else on at least one.
        group: Vec<String>,
        /// On at least one transactional id.
        transactional_id: Vec<String>,
    }
}

pub(super) async fn describe(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    query: Parameters,
    watching: WantsStream,
) -> Result<Response, Problem> {
    let [topic, group] = ["topic", "group"].map(|name| query.text(name).map(str::to_owned));
    live::respond(app, by, watching, move |caller| {
        let request = AuthorizedOperationsRequest { topic: topic.clone(), group: group.clone() };
        async move {
            let AuthorizedOperationsResponse { is_restricted, cluster, topic, group, transactional_id } =
                caller.here.client().await?.authorized_operations(request).await?;
            Ok(PermissionsDocument { restricted: is_restricted, cluster, topic, group, transactional_id })
        }
    })
    .await
}

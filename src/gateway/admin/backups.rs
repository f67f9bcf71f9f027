//! The routes for backups.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing;
use ringmain_admin::documents::{BackupReportDocument, BackupsDocument, Schema};

use super::problem;
use crate::App;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::problem::Problem;
use crate::response::json_with;
use crate::routes::Route;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/backups",
        summary: "Lists the backups in the tier, oldest first. The status is 409 if there is no tier.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], BackupsDocument::schema),
        error_statuses: &[409],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/backups",
        summary: "Backs up the cluster to its tier; responds once the backup is complete.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[201], BackupReportDocument::schema),
        error_statuses: &[409],
        by: || routing::post(back_up),
    },
];

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(BackupsDocument::new(&caller.broker.client().await?.describe_backups().await.map_err(problem)?))
    })
    .await
}

async fn back_up(RequestCaller(caller): RequestCaller) -> Result<Response, Problem> {
    let report = BackupReportDocument::new(caller.broker.client().await?.back_up().await.map_err(problem)?);
    if !report.problems.is_empty() {
        let detail = format!("the backup of {} is damaged: {}", report.at, report.problems.join("; "));
        return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "backup_damaged", detail));
    }
    Ok(json_with(StatusCode::CREATED, &report))
}

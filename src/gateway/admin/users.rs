//! The routes for users.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing;
use ringmain_access::users::AlterUser;
use ringmain_admin::documents::{DeletedUsersDocument, Schema, UserDocument, UsersDocument, requests};
use ringmain_admin::users::{self, PASSWORD_BYTES_MAX};
use tokio::sync::Mutex;

use super::{access_client, problem};
use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::parameters::{Parameter, Parameters, Values};
use crate::problem::Problem;
use crate::response::{PathParameters, json, json_with};
use crate::routes::{JSON, Route};

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/users",
        summary: "Lists users, without their credentials.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], UsersDocument::schema),
        error_statuses: &[],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/users",
        summary: "Creates a user, who inherits any ACLs that the name already has. Requires a login.",
        query: &[],
        headers: &[],
        takes: &[(JSON, NewUser::request_schema)],
        success: (&[201], UserDocument::schema),
        error_statuses: &[409],
        by: || routing::post(create),
    },
    Route {
        method: "put",
        path: "/v1/users/{user}/password",
        summary: "Sets a user's password, which closes the user's connections and sessions. Requires a login.",
        query: &[],
        headers: &[],
        takes: &[(JSON, NewPassword::request_schema)],
        success: (&[200], UserDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::put(set_password),
    },
    Route {
        method: "delete",
        path: "/v1/users/{user}",
        summary: "Deletes a user with its grants and roles. Requires a login.",
        query: DELETE,
        headers: &[],
        takes: &[],
        success: (&[200], DeletedUsersDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::delete(delete),
    },
];

const DELETE: &[Parameter] = &[Parameter {
    name: "with_acls",
    what: "Also remove the user's deny ACLs, which otherwise stay for the next user of that name.",
    values: Values::Boolean,
}];

requests! {
    /// A user to be created.
    struct NewUser {
        name: String,
        /// Required unless `no_password` is set.
        password: Option<String>,
        /// Whether the user may do everything.
        superuser: Option<bool>,
        /// For a super user who authenticates with a certificate or a token.
        no_password: Option<bool>,
    }

    /// A user's new password.
    struct NewPassword {
        password: String,
    }
}

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(UsersDocument::new(caller.broker.client().await?.list_users().await?))
    })
    .await
}

async fn create(RequestCaller(caller): RequestCaller, request: Request) -> Result<Response, Problem> {
    let NewUser { name, password, superuser, no_password } = command(request).await?;
    let client = access_client(&caller).await?;
    let (is_super, no_password) = (superuser.unwrap_or(false), no_password.unwrap_or(false));
    if password.is_some() == no_password || no_password && !is_super {
        return Err(Problem::invalid("give either a password, or no_password for a super user"));
    }
    // The broker checks this too, but its error has no code of its own.
    if users::find(&client.list_users().await?, &name).is_ok() {
        return Err(Problem::new(StatusCode::CONFLICT, "user_exists", format!("user {name:?} exists")));
    }
    let user = new_user(name, password, is_super).await?;
    Ok(json_with(StatusCode::CREATED, &users::create(client, user).await.map_err(problem)?))
}

async fn set_password(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let NewPassword { password } = command(request).await?;
    let client = access_client(&caller).await?;
    let user = new_user(name, Some(password), false).await?;
    Ok(json(&users::set_password(client, user).await?))
}

async fn delete(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
    query: Parameters,
) -> Result<Response, Problem> {
    let with_acls = query.boolean("with_acls");
    let client = access_client(&caller).await?;
    let known = client.list_users().await?;
    let user = match users::find_to_delete(client, &known, &name).await.map_err(Problem::from) {
        // The name may be a certificate's, so its ACLs are left to the operator.
        Err(missing) if users::has_revocable_acls(&client.list_acls().await?.acls, &name, with_acls) => {
            return Err(missing.with_location("the name still has ACLs"));
        }
        found => found?,
    };
    users::delete(client, user, with_acls, caller.user.as_deref()).await.map_err(problem)?;
    Ok(json(&DeletedUsersDocument { users: vec![name] }))
}

/// Validates and hashes a password. Hashing runs off the gateway's thread, for one request at a time.
async fn new_user(name: String, password: Option<String>, is_super: bool) -> Result<AlterUser, Problem> {
    static HASHING: Mutex<()> = Mutex::const_new(());
    // The command line reads a password from one line of a file.
    if let Some(password) = &password
        && (!(1..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(['\n', '\r']))
    {
        return Err(Problem::invalid(format!(
            "a password has 1 to {PASSWORD_BYTES_MAX} bytes, and no line break"
        )));
    }
    let turn = HASHING.lock().await;
    let hashing = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        users::new_user(&name, password.as_deref(), is_super)
    });
    Ok(hashing.await.map_err(|_| Problem::bug())??)
}

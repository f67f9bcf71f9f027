//! Authenticates each request before it is processed.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::login::Demand;

use super::App;
use super::callers::{Caller, CallerIdentity, RequestCaller};
use super::connections::ConnectionOwner;
use super::console::{Sessions, is_public_route};
use super::guard::is_from_console;
use super::passwords::{BasicCredentials, Passwords, VerifiedPassword, refusal};
use super::problem::Problem;
use super::server::Sender;
use super::traffic::{is_probe, now};

/// The gateway's authentication state.
#[derive(Debug)]
pub(super) struct Logins {
    /// Holds the authentication mode, which follows the cluster's.
    voucher: ImpersonationAuth,
    /// Whether TLS clients must present a certificate that names a user, or log in.
    requests_certificates: bool,
    passwords: Passwords,
    /// The sessions of console users.
    pub(super) sessions: Sessions,
}

impl Logins {
    pub(super) fn new(requests_certificates: bool, voucher: ImpersonationAuth) -> Self {
        let sessions = Sessions::new(&voucher);
        Self { requests_certificates, sessions, passwords: Passwords::new(voucher.clone()), voucher }
    }

    /// Returns whether authentication is enabled.
    pub(super) fn is_enabled(&self) -> bool {
        self.voucher.demand() != Demand::Off
    }

    /// Checks a user's password with a request to the broker in the node's own name.
    ///
    /// # Errors
    /// Returns an error if the password is wrong or cannot be checked now.
    pub(super) async fn check(
        &self,
        node: &Caller,
        sender: &Sender,
        login: &BasicCredentials,
    ) -> Result<VerifiedPassword, Problem> {
        self.passwords.check(node.broker.client().await?, sender, login).await
    }
}

/// Authenticates a request and passes it on with its sender's identity.
pub(super) async fn answer(app: &App, request: Request, next: Next) -> Response {
    let is_from_console = is_from_console(request.method(), request.headers());
    let mut response = if is_probe(&request) || is_public_route(&request) {
        next.run(request).await
    } else {
        serve_caller(app, request, next).await
    };
    if is_from_console && response.status() == StatusCode::UNAUTHORIZED {
        // The console has its own login page, and the browser would prompt as well.
        response.headers_mut().remove(WWW_AUTHENTICATE);
    }
    response
}

async fn serve_caller(app: &App, mut request: Request, next: Next) -> Response {
    let Some(sender) = request.extensions().get::<Sender>() else { return Problem::bug().into_response() };
    let admitted = identify(app, sender, request.method(), request.headers()).await.and_then(|who| {
        sender.connection.admit(now(), ConnectionOwner::of(who.user.as_ref(), sender.address)).map(|()| who)
    });
    let caller = match admitted {
        Ok(who) => app.callers.find(who),
        Err(problem) => return problem.into_response(),
    };
    request.extensions_mut().insert(RequestCaller(Arc::clone(&caller)));
    let outcome = tokio::select! {
        biased;
        response = next.run(request) => Some(response),
        () = caller.rejected() => None,
    };
    // The request may have succeeded before the caller was rejected.
    if let Some(response) = outcome.filter(|response| response.status().is_success() || !caller.is_rejected())
    {
        return response;
    }
    refusal("this user was deleted, or its password has changed").into_response()
}

/// Returns the identity of a request's sender.
///
/// # Errors
/// Returns an error if required credentials are missing or wrong.
async fn identify(
    app: &App,
    sender: &Sender,
    method: &Method,
    headers: &HeaderMap,
) -> Result<CallerIdentity, Problem> {
    let address = sender.address.to_canonical();
    let anonymous = CallerIdentity { user: None, password_stamp: None, address };
    if !app.logins.is_enabled() {
        // Without authentication, all callers share the same connections.
        return Ok(CallerIdentity { address: IpAddr::V4(Ipv4Addr::UNSPECIFIED), ..anonymous });
    }
    if is_from_console(method, headers)
        && let Some((user, right)) = find_session(app, address, headers).await?
    {
        return Ok(CallerIdentity { user: Some(user), password_stamp: Some(right.stamp.0), address });
    }
    if let Some(login) = BasicCredentials::of(headers)? {
        let right = app.logins.check(&app.auth_caller, sender, &login).await?;
        return Ok(CallerIdentity {
            user: Some(login.user.into()),
            password_stamp: Some(right.stamp.0),
            address,
        });
    }
    if sender.user.is_some() {
        return Ok(CallerIdentity { user: sender.user.clone(), ..anonymous });
    }
    let is_requested = app.logins.requests_certificates && sender.is_encrypted;
    if app.logins.voucher.demand() == Demand::Required || is_requested {
        let detail = "this broker serves nobody who has not logged in: send a name and a password";
        return Err(refusal(detail));
    }
    Ok(anonymous)
}

/// Returns the user of the request's console session, if any.
///
/// # Errors
/// Returns an error if the session's credentials are no longer valid or cannot be checked now.
async fn find_session(
    app: &App,
    address: IpAddr,
    headers: &HeaderMap,
) -> Result<Option<(Arc<str>, VerifiedPassword)>, Problem> {
    let Some(session) = app.logins.sessions.find(now(), headers) else { return Ok(None) };
    let auth_caller = app.auth_caller.broker.client().await?;
    let mut cached = session.password.lock().await;
    match app.logins.passwords.confirm(auth_caller, address, (&session.user, ""), &mut cached).await {
        Ok(right) => Ok(Some((Arc::clone(&session.user), right))),
        Err(problem) => {
            if !problem.is_transient() {
                app.logins.sessions.end(headers);
            }
            Err(problem)
        }
    }
}

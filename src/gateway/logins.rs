//! Authenticates each request before it is processed.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ringmain_access::failure_log::{FailureLog, Source};
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::login::Demand;
use ringmain_access::tokens::TokenRefusal;
use ringmain_access::tokens::sasl::bearer;
use ringmain_oidc::{LoginError, Provider};
use ringmain_wire::ids::TimestampMs;

use super::App;
use super::callers::{Caller, CallerIdentity, RequestCaller};
use super::clock::{monotonic, now_ms};
use super::connections::ConnectionOwner;
use super::console::{Proof, Sessions, is_public_route};
use super::guard::is_from_console;
use super::passwords::{BasicCredentials, Passwords, VerifiedPassword, refusal};
use super::problem::Problem;
use super::rate::Rate;
use super::server::Sender;
use super::traffic::{is_probe, now};

/// How many requests to the identity provider one unauthenticated address may cause.
const PROVIDER_REQUESTS_PER_SECOND: NonZeroU32 = NonZeroU32::new(10).unwrap();

/// The gateway's authentication state.
#[derive(Debug)]
pub(super) struct Logins {
    /// Holds the authentication mode, which follows the cluster's.
    impersonation: ImpersonationAuth,
    /// Whether TLS clients must present a certificate that names a user, or log in.
    requests_certificates: bool,
    /// Whether changes are audited although nobody logs in.
    is_bypassed: bool,
    passwords: Passwords,
    /// The sessions of console users.
    pub(super) sessions: Sessions,
    /// Set if callers may authenticate with tokens.
    pub(super) provider: Option<Arc<Provider>>,
    token_failures: Mutex<FailureLog>,
    provider_requests: Mutex<Rate>,
}

impl Logins {
    pub(super) fn new(
        requests_certificates: bool,
        is_bypassed: bool,
        impersonation: ImpersonationAuth,
        provider: Option<Arc<Provider>>,
    ) -> Self {
        let sessions = Sessions::new(&impersonation);
        Self {
            requests_certificates,
            is_bypassed,
            sessions,
            passwords: Passwords::new(impersonation.clone()),
            impersonation,
            provider,
            token_failures: Mutex::default(),
            provider_requests: Mutex::new(Rate::of(PROVIDER_REQUESTS_PER_SECOND)),
        }
    }

    /// Returns whether authentication is enabled.
    pub(super) fn is_enabled(&self) -> bool {
        self.impersonation.demand() != Demand::Off
    }

    /// Records a refused token in the audit log, and returns the response.
    fn refuse_token(&self, sender: &Sender, TokenRefusal { error, user }: TokenRefusal) -> Problem {
        let why = error.message();
        self.log_failure(sender, user.as_deref(), why);
        if error.is_transient() { Problem::unavailable(why) } else { refusal(why) }
    }

    /// Like [`refuse_token`](Self::refuse_token), for a console login at the provider.
    pub(super) fn refuse_login(&self, sender: &Sender, error: LoginError) -> Problem {
        match error {
            LoginError::Token(refused) => self.refuse_token(sender, refused),
            LoginError::Unavailable(why) => Problem::unavailable(why),
            LoginError::Refused(why) => {
                self.log_failure(sender, None, &why);
                refusal(why)
            }
        }
    }

    /// Counts a login step that makes this node send a request to the provider.
    ///
    /// # Errors
    /// Returns an error if the sender takes such steps too often.
    pub(super) fn admit_provider_request(&self, sender: &Sender) -> Result<(), Problem> {
        let mut rate = self.provider_requests.lock().unwrap_or_else(PoisonError::into_inner);
        rate.take(now(), sender.address.to_canonical()).map_err(|_| {
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", "this address starts too many logins")
                .retry_after(Duration::from_secs(1))
        })
    }

    /// Records a failed login through the provider in the audit log.
    fn log_failure(&self, sender: &Sender, user: Option<&str>, why: &str) {
        let (now, client) = (monotonic(), sender.address.to_canonical());
        let mut failures = self.token_failures.lock().unwrap_or_else(PoisonError::into_inner);
        for (source, repeats) in failures.poll_repeats(now) {
            let (client, user) = (source.address.map(tracing::field::display), source.user);
            tracing::warn!(target: "ringmain::audit", user, client, repeats, "more logins have failed");
        }
        if let Some(Source { user, .. }) = failures.handle_token_failure(now, Some(client), user, why) {
            tracing::warn!(target: "ringmain::audit", user, %client, way = "Bearer", "a login has failed: {why}");
        }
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
pub(super) async fn respond(app: &App, request: Request, next: Next) -> Response {
    let is_from_console = is_from_console(request.method(), request.headers());
    let mut response = if is_probe(&request) || is_public_route(&request) {
        next.run(request).await
    } else {
        serve_caller(app, request, next).await
    };
    let is_unauthorized = response.status() == StatusCode::UNAUTHORIZED;
    if is_unauthorized && is_from_console {
        // The console has its own login page, and the browser would prompt as well.
        response.headers_mut().remove(WWW_AUTHENTICATE);
    } else if is_unauthorized && app.logins.provider.is_some() {
        response
            .headers_mut()
            .append(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"ringmain\""));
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
    refusal("this user was deleted, its password has changed, or its token has expired").into_response()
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
    let anonymous = CallerIdentity::anonymous(address);
    if !app.logins.is_enabled() {
        // Without authentication or an audit log, all callers share the same connections.
        let address = if app.logins.is_bypassed { address } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) };
        return Ok(CallerIdentity::anonymous(address));
    }
    if is_from_console(method, headers)
        && let Some(who) = find_session(app, sender, headers).await?
    {
        return Ok(who);
    }
    if let Some((provider, token)) = app.logins.provider.as_ref().zip(bearer_token(headers)) {
        let identity = provider.verifier().verify(token, TimestampMs(now_ms()));
        return Ok(CallerIdentity::of_token(
            identity.map_err(|error| app.logins.refuse_token(sender, error))?,
            address,
        ));
    }
    if let Some(login) = BasicCredentials::of(headers)? {
        let right = app.logins.check(&app.auth_caller, sender, &login).await?;
        return Ok(CallerIdentity::of_password(login.user.into(), right.stamp, address));
    }
    if sender.user.is_some() {
        return Ok(CallerIdentity { user: sender.user.clone(), ..anonymous });
    }
    let is_requested = app.logins.requests_certificates && sender.is_encrypted;
    if app.logins.impersonation.demand() == Demand::Required || is_requested {
        let detail = "this broker serves nobody who has not logged in: send a name and a password";
        return Err(refusal(detail));
    }
    Ok(anonymous)
}

/// Returns the token in the request's only `Authorization` header.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    bearer(values.next().filter(|_| values.next().is_none())?.to_str().ok()?)
}

/// Returns the user of the request's console session, if any.
///
/// # Errors
/// Returns an error if the session's credentials are no longer valid or cannot be checked now.
async fn find_session(
    app: &App,
    sender: &Sender,
    headers: &HeaderMap,
) -> Result<Option<CallerIdentity>, Problem> {
    let Some(session) = app.logins.sessions.find(now(), headers) else { return Ok(None) };
    let address = sender.address.to_canonical();
    let in_session = |who| Some(CallerIdentity { session: Some(session.number), ..who });
    let end = || {
        app.logins.sessions.end(headers);
        app.callers.reject_session(session.number);
    };
    let password = match session.proof {
        Proof::Password(password) => password,
        Proof::Provider(login, _) => {
            let Some(provider) = &app.logins.provider else { return Ok(None) };
            let (mut login, clock) = (login.lock().await, || TimestampMs(now_ms()));
            let roles = Arc::clone(&login.identity.roles);
            if let Err(error) = provider.renew(&mut login, clock).await {
                let problem = app.logins.refuse_login(sender, error);
                if !problem.is_transient() {
                    end();
                }
                if !problem.is_transient() || login.identity.expires <= clock() {
                    return Err(problem);
                }
            }
            if BTreeSet::from_iter(&*roles) != BTreeSet::from_iter(&*login.identity.roles) {
                // Its open streams have the earlier roles. Browsers open them again.
                app.callers.reject_session(session.number);
            }
            return Ok(in_session(CallerIdentity::of_token(login.identity.clone(), address)));
        }
    };
    let auth_caller = app.auth_caller.broker.client().await?;
    let mut cached = password.lock().await;
    match app.logins.passwords.confirm(auth_caller, address, (&session.user, ""), &mut cached).await {
        Ok(right) => {
            Ok(in_session(CallerIdentity::of_password(Arc::clone(&session.user), right.stamp, address)))
        }
        Err(problem) => {
            if !problem.is_transient() {
                end();
            }
            Err(problem)
        }
    }
}

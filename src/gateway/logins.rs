//! Who asks: before a request goes any further, it is known whom it comes from.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ringmain_access::login::Demand;
use ringmain_access::vouching::Voucher;

use super::App;
use super::callers::{By, Caller, Who};
use super::connections::Party;
use super::console::{Sessions, is_for_anybody};
use super::guard::is_of_console;
use super::passwords::{Basic, Passwords, Right, refusal};
use super::problem::Problem;
use super::server::Sender;
use super::traffic::{is_probe, now};

/// How requests say whom they come from.
#[derive(Debug)]
pub(super) struct Logins {
    /// Has the login mode, which follows the cluster.
    voucher: Voucher,
    /// Encrypted clients are to show a certificate that names a user, or to log in.
    asks_certificates: bool,
    passwords: Passwords,
    /// Of people at the console.
    pub(super) sessions: Sessions,
}

impl Logins {
    pub(super) fn new(asks_certificates: bool, voucher: Voucher) -> Self {
        let sessions = Sessions::new(&voucher);
        Self { asks_certificates, sessions, passwords: Passwords::new(voucher.clone()), voucher }
    }

    /// Whether anybody can log in.
    pub(super) fn are_possible(&self) -> bool {
        self.voucher.demand() != Demand::Off
    }

    /// Whether that is the user's password, which the broker is asked in the name of the node itself.
    ///
    /// # Errors
    /// When it is not, or cannot be checked now.
    pub(super) async fn check(
        &self,
        node: &Caller,
        sender: &Sender,
        login: &Basic,
    ) -> Result<Right, Problem> {
        self.passwords.check(node.broker.client().await?, sender, login).await
    }
}

/// Lets a request go on to be answered, as whoever has sent it.
pub(super) async fn answer(app: &App, request: Request, next: Next) -> Response {
    let is_of_console = is_of_console(request.method(), request.headers());
    let mut response = if is_probe(&request) || is_for_anybody(&request) {
        next.run(request).await
    } else {
        answer_caller(app, request, next).await
    };
    if is_of_console && response.status() == StatusCode::UNAUTHORIZED {
        // It has a page for that, and the browser would ask as well.
        response.headers_mut().remove(WWW_AUTHENTICATE);
    }
    response
}

async fn answer_caller(app: &App, mut request: Request, next: Next) -> Response {
    let Some(sender) = request.extensions().get::<Sender>() else { return Problem::bug().into_response() };
    let admitted = identify(app, sender, request.method(), request.headers()).await.and_then(|who| {
        sender.connection.admit(now(), Party::of(who.user.as_ref(), sender.address)).map(|()| who)
    });
    let caller = match admitted {
        Ok(who) => app.callers.find(who),
        Err(problem) => return problem.into_response(),
    };
    request.extensions_mut().insert(By(Arc::clone(&caller)));
    let answered = tokio::select! {
        biased;
        response = next.run(request) => Some(response),
        () = caller.turned_away() => None,
    };
    // What he had asked for before he was turned away may have come to something.
    if let Some(response) =
        answered.filter(|response| response.status().is_success() || !caller.is_turned_away())
    {
        return response;
    }
    refusal("this user was deleted, or its password has changed").into_response()
}

/// Whom a request comes from.
///
/// # Errors
/// When it does not say so and has to, or cannot prove it.
async fn identify(app: &App, sender: &Sender, method: &Method, headers: &HeaderMap) -> Result<Who, Problem> {
    let address = sender.address.to_canonical();
    let nobody = Who { user: None, password_stamp: None, address };
    if !app.logins.are_possible() {
        // Nobody is told apart, so all share their connections.
        return Ok(Who { address: IpAddr::V4(Ipv4Addr::UNSPECIFIED), ..nobody });
    }
    if is_of_console(method, headers)
        && let Some((user, right)) = find_session(app, address, headers).await?
    {
        return Ok(Who { user: Some(user), password_stamp: Some(right.stamp.0), address });
    }
    if let Some(login) = Basic::of(headers)? {
        let right = app.logins.check(&app.porter, sender, &login).await?;
        return Ok(Who { user: Some(login.user.into()), password_stamp: Some(right.stamp.0), address });
    }
    if sender.user.is_some() {
        return Ok(Who { user: sender.user.clone(), ..nobody });
    }
    let is_asked = app.logins.asks_certificates && sender.is_encrypted;
    if app.logins.voucher.demand() == Demand::Required || is_asked {
        let detail = "this broker serves nobody who has not logged in: send a name and a password";
        return Err(refusal(detail));
    }
    Ok(nobody)
}

/// Who has logged in at the console, if somebody has.
///
/// # Errors
/// When he is no longer who he was, or that cannot be said now.
async fn find_session(
    app: &App,
    address: IpAddr,
    headers: &HeaderMap,
) -> Result<Option<(Arc<str>, Right)>, Problem> {
    let Some(session) = app.logins.sessions.find(now(), headers) else { return Ok(None) };
    let porter = app.porter.broker.client().await?;
    let mut cached = session.password.lock().await;
    match app.logins.passwords.confirm(porter, address, (&session.user, ""), &mut cached).await {
        Ok(right) => Ok(Some((Arc::clone(&session.user), right))),
        Err(problem) => {
            if !problem.is_passing() {
                app.logins.sessions.end(headers);
            }
            Err(problem)
        }
    }
}

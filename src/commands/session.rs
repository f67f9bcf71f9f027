//! Provides a client for the duration of one command. A separate thread drives its connections, so they stay alive while the command blocks
//! on a pipe.

use std::convert::Infallible;
use std::io::{self, stderr};
use std::os::fd::{AsFd, OwnedFd};
use std::pin::{Pin, pin};
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_client::{Client, ClientConfig, ClientError, ErrorCode, Security};
use ringmain_metadata::health::CLOSED;
use ringmain_tuning::live::signals::ignores_hang_up;
use ringmain_wire::native::leaders::NodeEndpoints;
use rustix::io::Errno;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::failure::{EXIT_FAILED, Failure, note};
use crate::common::{BrokerArguments, Format};

/// The default timeout of a command's requests.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The maximum timeout for establishing a connection.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// How long a command waits to hear whether its broker is closed.
const CLOSURE_TIMEOUT: Duration = Duration::from_millis(500);

/// Connects and runs `work` on this thread.
///
/// # Errors
/// Returns an error if no broker is reachable or `work` fails.
pub fn with_client<T>(
    arguments: &BrokerArguments,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    with_connected(connect(arguments), work)
}

/// Connects and sends a request that may take hours. It has no timeout unless `--timeout` is given.
///
/// # Errors
/// Returns an error if no broker is reachable, or the request fails or times out.
pub(crate) fn with_long_request<T>(
    arguments: &BrokerArguments,
    format: Format,
    request: impl AsyncFnOnce(&Client) -> Result<T, ClientError>,
) -> Result<T, Failure> {
    with_client(arguments, async |client| {
        let response = reporting_silence(&client, format, request(&client));
        let Some(timeout) = arguments.timeout else { return Ok(response.await?) };
        let timed_out = |_| {
            Failure::failed(
                "timed_out",
                "the request has not completed within --timeout, and may still be running",
            )
            .hint("without --timeout, the command waits until it has")
        };
        Ok(tokio::time::timeout(timeout, response).await.map_err(timed_out)??)
    })
}

/// Runs `work` with the client from `connecting`, for a command that connects in its own way.
///
/// # Errors
/// Returns the errors of `connecting` and `work`.
pub(crate) fn with_connected<T>(
    connecting: impl Future<Output = Result<Client, Failure>>,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let runtime_thread = RuntimeThread::start()?;
    let mut work = pin!(async {
        let client = connecting.await?;
        match work(client.clone()).await {
            Err(failure) => Err(explain_timeout(&client, failure).await),
            done => done,
        }
    });
    // Erase the type, or the runtime code would be compiled for each command.
    let work: Pin<&mut dyn Future<Output = Result<T, Failure>>> = work.as_mut();
    let outcome = runtime_thread.handle.block_on(work);
    runtime_thread.end();
    outcome
}

/// Adds to a timeout that the broker is closed. Responses about single topics and partitions have no room for that.
async fn explain_timeout(client: &Client, failure: Failure) -> Failure {
    if failure.is_timeout()
        && !failure.text().contains(CLOSED)
        && let Some(closure) = closure(client).await
    {
        return failure.hint(closure);
    }
    failure
}

/// Returns why the broker is closed, and what opens it.
async fn closure(client: &Client) -> Option<String> {
    let refusal = tokio::time::timeout(CLOSURE_TIMEOUT, client.ping()).await.ok()?.err()?;
    Some(refusal.to_string()).filter(|it| it.starts_with(CLOSED))
}

/// The thread that drives the connections.
struct RuntimeThread {
    handle: Handle,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl RuntimeThread {
    fn start() -> Result<Self, Failure> {
        check_descriptors()?;
        let refused =
            |error: io::Error| Failure::from(ClientError::Environment { reason: error.to_string() });
        let runtime = Builder::new_current_thread().enable_all().build().map_err(refused)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("ringmain-client".to_owned())
            .spawn(move || {
                // The sender is dropped when the work is done.
                let _ = runtime.block_on(stopped);
                // An unresponsive name server must not keep the command from exiting.
                runtime.shutdown_background();
            })
            .map_err(refused)?;
        Ok(Self { handle, stop, thread })
    }

    fn end(self) {
        drop(self.stop);
        // A panic of the thread was already printed when it happened.
        drop(self.thread.join());
    }
}

/// Checks that this process can open the descriptors that a runtime needs. The runtime itself would panic instead.
///
/// # Errors
/// Returns an error if the descriptor limit is too low.
pub fn check_descriptors() -> Result<(), Failure> {
    /// The descriptors of tokio and the first connection, plus a margin.
    const NEEDED: usize = 12;
    let copies = (0..NEEDED).map(|_| stderr().as_fd().try_clone_to_owned());
    match copies.collect::<io::Result<Vec<OwnedFd>>>() {
        Err(error) if error.raw_os_error() == Some(Errno::MFILE.raw_os_error()) => {
            let message = format!("this process may not open enough files and sockets: {error}");
            Err(Failure::from_message(EXIT_FAILED, "environment", &message))
        }
        // Without a stderr to duplicate, the check is inconclusive.
        _ => Ok(()),
    }
}

pub(crate) async fn connect(arguments: &BrokerArguments) -> Result<Client, Failure> {
    connect_to(&arguments.broker, arguments.security()?, arguments.timeout.unwrap_or(TIMEOUT_DEFAULT)).await
}

/// Connects to one node of the cluster, with the security settings of `arguments`.
pub(crate) async fn connect_to_node(
    arguments: &BrokerArguments,
    NodeEndpoints { node, host, ports }: &NodeEndpoints,
) -> Result<Client, Failure> {
    let port = ports
        .first()
        .ok_or_else(|| Failure::failed("no_address", format!("node {node} has no client port")))?;
    let broker = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    connect(&BrokerArguments { broker, ..arguments.clone() }).await
}

/// How long a login is repeated that a node cannot check yet, as right after its first start.
const LOGIN_PATIENCE_MAX: Duration = Duration::from_secs(3);
const LOGIN_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Connects a client to `brokers`, a comma-separated list of addresses.
pub async fn connect_to(brokers: &str, security: Security, timeout: Duration) -> Result<Client, Failure> {
    let config = ClientConfig {
        client_name: concat!("ringmain-cli/", env!("CARGO_PKG_VERSION")).to_owned(),
        connect_timeout: timeout.min(CONNECT_TIMEOUT_MAX),
        request_timeout: timeout.min(TIMEOUT_DEFAULT),
        ..ClientConfig::default()
    };
    let patience = tokio::time::Instant::now() + (timeout / 2).min(LOGIN_PATIENCE_MAX);
    let connecting = async {
        loop {
            match Client::connect_with(brokers, config.clone(), security.clone()).await {
                Err(error)
                    if error.code() == ErrorCode::NotLeader && tokio::time::Instant::now() < patience =>
                {
                    tokio::time::sleep(LOGIN_RETRY_INTERVAL).await;
                }
                connected => return connected,
            }
        }
    };
    let connected = tokio::time::timeout(timeout, connecting).await;
    let waited_for = || format!("a connection to {brokers}");
    Ok(connected.unwrap_or_else(|_| Err(ClientError::timed_out(waited_for())))?)
}

/// The interval between checks that the broker responds, while a command may be waiting for it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A broker that does not respond within this time is reported.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs `work`, which continues regardless of the broker, and meanwhile reports when the broker stops and resumes responding, so that the
/// user knows the reason for a wait.
pub(crate) async fn reporting_silence<T>(
    client: &Client,
    format: Format,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = report_silence(client, format) => match never {},
    }
}

/// Returns whether the broker responds within this time.
pub(crate) async fn responds(client: &Client, within: Duration) -> bool {
    // Send the smallest possible request. A rejection counts as a response.
    let outcome = tokio::time::timeout(within, client.metadata(Some(Vec::new()))).await;
    let lost = |error: &ClientError| {
        matches!(error, ClientError::TimedOut { .. } | ClientError::ConnectionLost { .. })
    };
    outcome.is_ok_and(|response| !response.as_ref().is_err_and(lost))
}

async fn report_silence(client: &Client, format: Format) -> Infallible {
    let mut reported = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_silent = !responds(client, RESPONSE_TIMEOUT).await;
        let problem = match client.login_refusal() {
            Some(refusal) => {
                Some(("login_refused", format!("the broker refuses the login, which is retried: {refusal}")))
            }
            None if is_silent && let Some(closure) = closure(client).await => {
                Some(("broker_closed", closure))
            }
            None => {
                is_silent.then(|| ("broker_silent", "the broker does not answer: waiting for it".to_owned()))
            }
        };
        if problem != reported {
            let (code, message) = problem
                .as_ref()
                .map_or(("broker_back", "the broker answers again"), |(code, message)| (code, message));
            note(format, code, message);
        }
        reported = problem;
    }
}

/// The grace period of an interrupted command.
const INTERRUPT_GRACE: Duration = Duration::from_secs(6);
/// The exit code after the grace period, by shell convention.
const EXIT_INTERRUPTED: i32 = 130;

/// Ctrl-C, SIGTERM and terminal hangup, for commands that stop gracefully.
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    /// `None` under nohup(1), where the command should outlive its terminal.
    hang_up: Option<Signal>,
}

impl Interrupts {
    /// Installs the signal handlers. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Returns an error if a handler cannot be installed.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::failed("environment", format!("cannot catch signals: {error}")))
        };
        let hang_up = (!ignores_hang_up()).then(|| listen(SignalKind::hangup())).transpose()?;
        let (interrupt, terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, hang_up })
    }

    /// Installs the signal handlers before running `start`, which creates things that need cleanup. One signal is kept for
    /// [`next`](Self::next). If `start` is still running at a second signal, or some time after the first, the process exits.
    ///
    /// # Errors
    /// Returns an error if a handler cannot be installed or `start` fails.
    pub fn listen_during<T>(start: impl FnOnce() -> Result<T, Failure>) -> Result<(Self, T), Failure> {
        check_descriptors()?;
        let refused =
            |error: io::Error| Failure::failed("environment", format!("cannot catch signals: {error}"));
        let runtime = Builder::new_current_thread().enable_all().build().map_err(refused)?;
        let (kept, mut watcher) = {
            let _context = runtime.enter();
            (Self::listen()?, Self::listen()?)
        };
        let (started, is_over) = oneshot::channel::<()>();
        #[expect(
            clippy::disallowed_methods,
            reason = "nobody waits any longer for a start that may never end"
        )]
        let waiting = move || {
            let is_over = runtime.block_on(async {
                tokio::select! {
                    _ = is_over => true,
                    () = watcher.wait_for_forced_exit() => false,
                }
            });
            if !is_over {
                std::process::exit(EXIT_INTERRUPTED);
            }
        };
        let waiting = std::thread::Builder::new().name("ringmain-signals".to_owned()).spawn(waiting);
        let waiting = waiting.map_err(refused)?;
        let outcome = start();
        drop(started);
        // A panic was already printed when it happened.
        drop(waiting.join());
        Ok((kept, outcome?))
    }

    /// Waits for two signals, or for one signal and the grace period.
    async fn wait_for_forced_exit(&mut self) {
        self.next().await;
        // The end of the grace period counts as a second signal.
        let _ = tokio::time::timeout(INTERRUPT_GRACE, self.next()).await;
    }

    /// Exits the process one grace period after the next signal, whatever it is doing: a write to a pipe that is not read blocks forever.
    ///
    /// # Errors
    /// As [`listen`](Self::listen).
    pub(crate) fn exit_after_grace() -> Result<(), Failure> {
        let mut interrupts = Self::listen()?;
        #[expect(
            clippy::disallowed_methods,
            reason = "what nobody has taken by then is not going to be taken"
        )]
        let ending = async move {
            interrupts.next().await;
            tokio::time::sleep(INTERRUPT_GRACE).await;
            std::process::exit(EXIT_INTERRUPTED);
        };
        tokio::spawn(ending);
        Ok(())
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(_) = async { self.hang_up.as_mut()?.recv().await } => {}
        }
    }
}

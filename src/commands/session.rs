//! A client for the length of one command, with a thread of its own that carries its connections: they live on while
//! the command waits for a pipe.

use std::convert::Infallible;
use std::io::{self, stderr};
use std::os::fd::{AsFd, OwnedFd};
use std::pin::{Pin, pin};
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_client::{Client, ClientConfig, ClientError, ErrorCode, Security};
use ringmain_tuning::live::signals::ignores_hang_up;
use rustix::io::Errno;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::failure::{EXIT_FAILED, Failure, note};
use crate::common::{BrokerArguments, Format};

/// How long a command waits for an answer unless told otherwise.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// How long establishing a connection may take, at most.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// Connects, and does `work` on this thread.
///
/// # Errors
/// When no broker can be reached, and those of `work`.
pub fn with_client<T>(
    arguments: &BrokerArguments,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    with_connected(connect(arguments), work)
}

/// The same for a command that connects in its own way.
///
/// # Errors
/// Those of `connecting` and of `work`.
pub(crate) fn with_connected<T>(
    connecting: impl Future<Output = Result<Client, Failure>>,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let carrier = Carrier::start()?;
    let mut work = pin!(async {
        let client = connecting.await?;
        work(client).await
    });
    // Apart from its type, or else what the runtime does is compiled for each command.
    let work: Pin<&mut dyn Future<Output = Result<T, Failure>>> = work.as_mut();
    let outcome = carrier.handle.block_on(work);
    carrier.end();
    outcome
}

/// The thread that carries the connections.
struct Carrier {
    handle: Handle,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Carrier {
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
                // Dropped when the work is done.
                let _ = runtime.block_on(stopped);
                // A name server that does not answer must not keep the command from ending.
                runtime.shutdown_background();
            })
            .map_err(refused)?;
        Ok(Self { handle, stop, thread })
    }

    fn end(self) {
        drop(self.stop);
        // A panic of the carrier was printed when it happened.
        drop(self.thread.join());
    }
}

/// What a broker says that may be of a release in which nobody could ask it that; then there is none.
///
/// # Errors
/// Any other.
pub fn if_known<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether this process may open what a runtime needs, which would panic instead of saying so.
///
/// # Errors
/// When it may not.
pub fn check_descriptors() -> Result<(), Failure> {
    /// Those of tokio and of the first connection, with room to spare.
    const NEEDED: usize = 12;
    let copies = (0..NEEDED).map(|_| stderr().as_fd().try_clone_to_owned());
    match copies.collect::<io::Result<Vec<OwnedFd>>>() {
        Err(error) if error.raw_os_error() == Some(Errno::MFILE.raw_os_error()) => {
            let words = format!("this process may not open enough files and sockets: {error}");
            Err(Failure::passed_on(EXIT_FAILED, "environment", &words))
        }
        // Without a stderr nothing can be said about the rest.
        _ => Ok(()),
    }
}

pub(crate) async fn connect(arguments: &BrokerArguments) -> Result<Client, Failure> {
    connect_to(&arguments.broker, arguments.security()?, arguments.timeout.unwrap_or(TIMEOUT_DEFAULT)).await
}

/// Connects a client to `brokers`, a comma-separated list of addresses.
pub async fn connect_to(brokers: &str, security: Security, timeout: Duration) -> Result<Client, Failure> {
    let config = ClientConfig {
        client_name: concat!("ringmain-cli/", env!("CARGO_PKG_VERSION")).to_owned(),
        connect_timeout: timeout.min(CONNECT_TIMEOUT_MAX),
        request_timeout: timeout.min(TIMEOUT_DEFAULT),
        ..ClientConfig::default()
    };
    let connecting = Client::connect_with(brokers, config, security);
    let connected = tokio::time::timeout(timeout, connecting).await;
    let waited_for = || format!("a connection to {brokers}");
    Ok(connected.unwrap_or_else(|_| Err(ClientError::TimedOut { waited_for: waited_for() }))?)
}

/// Between two looks at whether the broker is there, while a command may wait for it.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(2);
/// A broker that does not answer within this time is worth a word.
pub(crate) const ANSWERS_WITHIN: Duration = Duration::from_secs(3);

/// Does `work`, which goes on whatever becomes of the broker, and meanwhile says when it no longer answers, and when it
/// answers again: whoever waits should know what for.
pub(crate) async fn telling_of_silence<T>(
    client: &Client,
    format: Format,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = tell_of_silence(client, format) => match never {},
    }
}

/// Whether the broker answers within that time.
pub(crate) async fn answers(client: &Client, within: Duration) -> bool {
    // The smallest question there is; a refusal is an answer, too.
    let asked = tokio::time::timeout(within, client.metadata(Some(Vec::new()))).await;
    let lost = |error: &ClientError| {
        matches!(error, ClientError::TimedOut { .. } | ClientError::ConnectionLost { .. })
    };
    asked.is_ok_and(|answer| !answer.as_ref().is_err_and(lost))
}

async fn tell_of_silence(client: &Client, format: Format) -> Infallible {
    let mut was_silent = false;
    loop {
        tokio::time::sleep(LOOKED_AT_EVERY).await;
        let is_silent = !answers(client, ANSWERS_WITHIN).await;
        match (was_silent, is_silent) {
            (false, true) => note(format, "broker_silent", "the broker does not answer: waiting for it"),
            (true, false) => note(format, "broker_back", "the broker answers again"),
            _ => {}
        }
        was_silent = is_silent;
    }
}

/// How long a command that was interrupted has to end in order.
const ENDED_WITHIN: Duration = Duration::from_secs(6);
/// The exit code where it has not, as shells have it.
const EXIT_INTERRUPTED: i32 = 130;

/// Ctrl-C, SIGTERM and the end of the terminal, for commands that end in order.
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    /// `None` under nohup(1): the command shall outlive its terminal.
    hang_up: Option<Signal>,
}

impl Interrupts {
    /// Catches them from now on; must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::failed("environment", format!("cannot catch signals: {error}")))
        };
        let hang_up = (!ignores_hang_up()).then(|| listen(SignalKind::hangup())).transpose()?;
        let (interrupt, terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, hang_up })
    }

    /// Catches them from before `start` on, which makes what has to be removed in the end. One is kept for [`next`](Self::next);
    /// with a second one, or some time after the first, a start that still goes on ends with the process.
    ///
    /// # Errors
    /// When the kernel refuses, and those of `start`.
    pub fn listen_during<T>(start: impl FnOnce() -> Result<T, Failure>) -> Result<(Self, T), Failure> {
        check_descriptors()?;
        let refused =
            |error: io::Error| Failure::failed("environment", format!("cannot catch signals: {error}"));
        let runtime = Builder::new_current_thread().enable_all().build().map_err(refused)?;
        let (kept, mut heard) = {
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
                    () = heard.insist() => false,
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
        // A panic was printed when it happened.
        drop(waiting.join());
        Ok((kept, outcome?))
    }

    /// Waits for two of them, or for one and some time.
    async fn insist(&mut self) {
        self.next().await;
        // The end of that time says as much as another one.
        let _ = tokio::time::timeout(ENDED_WITHIN, self.next()).await;
    }

    /// Ends the process some time after the next one, whatever it does then: a write to a pipe that nobody reads never ends.
    ///
    /// # Errors
    /// As [`listen`](Self::listen).
    pub(crate) fn end_in_time() -> Result<(), Failure> {
        let mut interrupts = Self::listen()?;
        #[expect(
            clippy::disallowed_methods,
            reason = "what nobody has taken by then is not going to be taken"
        )]
        let ending = async move {
            interrupts.next().await;
            tokio::time::sleep(ENDED_WITHIN).await;
            std::process::exit(EXIT_INTERRUPTED);
        };
        tokio::spawn(ending);
        Ok(())
    }

    /// Waits for the next one.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(_) = async { self.hang_up.as_mut()?.recv().await } => {}
        }
    }
}

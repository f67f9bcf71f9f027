//! A production-style worker: 20 concurrent orders, per-customer ordering, dead letters, and shutdown within 5 s. Run it several times and
//! stop some. First run `ringmain serve`, `ringmain topic create orders --partitions 12` and `ringmain topic create orders.dead`, and
//! produce some orders, for example with `order_desk`. The only argument is the list of brokers.

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use ringmain_client::{
    Client, ClientConfig, ClientError, DeadLetters, GroupConfig, ProducerConfig, Record, WorkerPool,
};

const GROUP: &str = "billing";

/// Processes orders until `stop` completes.
async fn run(brokers: &str, stop: impl Future) -> Result<(), Box<dyn Error>> {
    let join = async {
        let client = Client::connect(brokers, ClientConfig::default()).await?;
        // After a crash, other members take over in 6 s and reprocess the last second of work.
        let config = GroupConfig::default()
            .session_timeout(Duration::from_secs(6))
            .commit_every(Duration::from_secs(1));
        let orders = client.subscribe(GROUP, &["orders"], config).await?;
        Ok::<_, ClientError>((client, orders))
    };
    let mut stop = std::pin::pin!(stop);
    let (client, orders) = tokio::select! {
        joined = join => joined?,
        _ = &mut stop => return Ok(()),
    };
    // A dead letter is larger than its record. Its topic needs the same limit: --config max.message.bytes=2097152.
    let letters = ProducerConfig { record_bytes_max: 2 << 20, ..ProducerConfig::default() };
    let dead = DeadLetters::new(client.producer(letters), "orders.dead", GROUP);
    let work = |order: Record| {
        let dead = dead.clone();
        async move {
            if let Err(reason) = bill(&order).await {
                dead.send(&order, reason).await?;
            }
            Ok::<(), ClientError>(())
        }
    };
    Ok(WorkerPool::new(20).stop_within(Duration::from_secs(4)).run(orders, stop, work).await?)
}

/// Simulates a database call that takes 20 ms.
async fn bill(order: &Record) -> Result<(), &'static str> {
    let text =
        order.value.as_deref().and_then(|value| str::from_utf8(value).ok()).ok_or("an order is text")?;
    tokio::time::sleep(Duration::from_millis(20)).await;
    println!("billed {}/{}: {text}", order.partition, order.offset);
    Ok(())
}

/// Returns a future that completes on SIGTERM or Ctrl-C.
#[cfg(unix)]
fn stop_signal() -> std::io::Result<impl Future> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(not(unix))]
fn stop_signal() -> std::io::Result<impl Future> {
    Ok(tokio::signal::ctrl_c())
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn main() -> ExitCode {
    let brokers = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7092".to_owned());
    match async { run(&brokers, stop_signal()?).await }.await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

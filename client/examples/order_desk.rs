//! A service that takes orders for `worker`. It responds to a line `CUSTOMER ORDER` on port 7080 once the order is on stable storage. First
//! run `ringmain serve` and `ringmain topic create orders --partitions 12`. The only argument is the list of brokers.

use std::error::Error;
use std::time::Duration;

use ringmain_client::{
    CircuitBreaker, Client, ClientConfig, ClientError, Delivered, ProduceRecord, Producer, ProducerConfig,
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const LINE_BYTES_MAX: u64 = 4096;
/// Maximum number of concurrent callers. Further callers wait until one has its response.
const CALLERS_MAX: usize = 1000;

/// Accepts orders until `stop` completes, then responds to those in progress.
pub(crate) async fn run(
    brokers: &str,
    listener: TcpListener,
    stop: impl Future,
) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(brokers, ClientConfig::default())
        .await?
        .with_circuit_breaker(CircuitBreaker::default());
    // Fail fast: a caller prefers an error to waiting for minutes.
    let producer = client
        .producer(ProducerConfig { delivery_timeout: Duration::from_secs(3), ..ProducerConfig::default() });
    let (mut stop, mut callers) = (std::pin::pin!(stop), JoinSet::new());
    loop {
        tokio::select! {
            _ = &mut stop => break,
            Some(_) = callers.join_next() => {}
            caller = listener.accept(), if callers.len() < CALLERS_MAX => drop(callers.spawn(serve(caller?.0, producer.clone()))),
        }
    }
    tokio::time::timeout(Duration::from_secs(4), callers.join_all()).await?;
    Ok(())
}

async fn serve(mut caller: TcpStream, producer: Producer) -> std::io::Result<()> {
    let mut line = String::new();
    let mut reader = BufReader::new((&mut caller).take(LINE_BYTES_MAX));
    tokio::time::timeout(Duration::from_secs(3), reader.read_line(&mut line)).await??;
    let response = match line.strip_suffix('\n').and_then(|line| line.trim().split_once(' ')) {
        None => format!("refused: an order is one line of up to {LINE_BYTES_MAX} bytes, CUSTOMER ORDER\n"),
        Some((customer, order)) => match take(&producer, customer, order).await {
            Ok(delivered) => format!("taken into partition {}\n", delivered.partition),
            Err(error) => format!("failed: {error}\n"),
        },
    };
    caller.write_all(response.as_bytes()).await
}

/// The first `await` buffers the order and the second waits for the broker. Using the customer as the key keeps each customer's orders in
/// sequence.
async fn take(producer: &Producer, customer: &str, order: &str) -> Result<Delivered, ClientError> {
    producer.send("orders", &ProduceRecord::new(order).key(customer)).await?.await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let brokers = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7092".to_owned());
    run(&brokers, TcpListener::bind("127.0.0.1:7080").await?, tokio::signal::ctrl_c()).await
}

//! `ringmain demo hot-key`: simulates a flash sale on a dedicated broker, shows the broker's diagnosis, and measures each remedy.

use std::thread::{self, JoinHandle};

use clap::Args;
use ringmain_admin::documents::HotDocument;
use ringmain_bench::client_loop::Pulse;
use ringmain_bench::flash_sale::{FlashSale, Step};
use ringmain_commands::common::{BrokerArguments, Format};
use ringmain_commands::failure::Failure;
use ringmain_commands::session::with_client;
use ringmain_commands::topic::hot_text;
use ringmain_server::serve::raise_limit;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::plural::grouped;
use serde_json::json;

use super::broker::Broker;
use super::data_dir::DataDir;
use super::display::Display;
use crate::cli::bench::flash_sale::{SaleArguments, run_steps, stopped_by_signals};
use crate::cli::config::checked;

/// Seconds from the start of the sale until the broker is queried for hot partitions.
const QUERY_AFTER_SECONDS: f64 = 3.0;

#[derive(Debug, Args)]
#[command(after_help = "\
Example: ringmain demo hot-key --rate 200000

Starts a broker of its own and sends all orders with one key, so that one of 100 partitions gets them. Shows what `topic hot` says \
then, and measures each remedy. It takes about a minute; its data is stored in ./.ringmain-demo and is removed on exit.")]
pub(super) struct HotKeyArguments {
    #[command(flatten)]
    sale: SaleArguments,
    /// IO driver of the broker; auto is io_uring if available, else epoll.
    #[arg(long, value_name = "auto|uring|epoll", default_value = "auto", value_parser = checked("node.driver"))]
    driver: String,
}

/// Runs the hot-key demo.
pub(super) fn run(arguments: &HotKeyArguments, format: Format) -> Result<(), Failure> {
    raise_limit();
    let stop = stopped_by_signals(format)?;
    let data_dir = DataDir::choose(None)?;
    let broker = Broker::start(&data_dir, 1, &arguments.driver)?;
    let (SaleArguments { rate, duration }, address) = (&arguments.sale, broker.address());
    let display = Display::new(format);
    let message = format!(
        "A broker at {address}. Everybody else is measured alone, then beside orders with one key, without a limit.\n"
    );
    display.print_message(&message, &json!({ "event": "started", "native": address, "rate": rate }))?;
    let (url, directory) = (format!("ringmain://{address}"), data_dir.existing());
    let sale = FlashSale { url, directory, rate: (*rate).into(), seconds: duration.as_secs_f64() };
    // Query on a separate thread, so that the orders keep flowing.
    let query_thread = std::cell::Cell::new(None::<JoinHandle<_>>);
    let mut is_requested = false;
    let mut during = |step, pulse: &Pulse| {
        if step == Step::OneKeyUnlimited
            && pulse.elapsed >= QUERY_AFTER_SECONDS
            && !core::mem::replace(&mut is_requested, true)
        {
            let reach = BrokerArguments::own(address.clone());
            let request = move || {
                with_client(&reach, async |client| Ok(client.hot_partitions(HotRequest::default()).await?))
            };
            query_thread.set(Some(thread::spawn(request)));
        }
    };
    let mut after = |_| {
        let Some(query_thread) = query_thread.take() else { return Ok(()) };
        let report =
            HotDocument::new(query_thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        let kept_up = if report.partitions.iter().any(|busy| busy.hot) {
            ""
        } else {
            "On this host the producers were slower than the leader. "
        };
        let next = format!("{kept_up}Now {} orders a second, and each remedy.", grouped(*rate));
        let message = format!("\n$ ringmain topic hot\n{}\n{next}\n\n", hot_text(&report));
        display.print_message(&message, &json!({ "event": "topic_hot", "partitions": report.partitions }))
    };
    let measured = run_steps(&sale, &stop, format, &mut during, &mut after);
    broker.stop().and(measured)
}

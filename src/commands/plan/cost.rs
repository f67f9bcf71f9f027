//! `plan cost`: prints the monthly cost of a cluster and possible savings.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;
use ringmain_wire::plural::counted;
use serde::Serialize;

use super::bill::{BilledResources, MonthlyCost};
use super::capacity::LoadDocument;
use super::load::{LoadArguments, heading, no_load, parse_retention};
use super::measure::Measured;
use super::prices::{Operations, Prices, Savings};
use super::savings::{Bill, Measure, Outlook, Saved};
use super::sizing::{Load, NODES_MAX};
use super::tier::TierCost;
use super::units::{DAY, between, bytes, decimals, grouped, parse_bytes, parse_capacity_bytes, span, whole};
use crate::common::Format;
use crate::failure::{EXIT_FAILED, Failure};
use crate::number::within;
use crate::output::{Table, write_document, write_text};

/// The maximum size of a price file.
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain plan cost
  ringmain plan cost --write 100MB/s --nodes 10 --prices prices.toml
  ringmain plan cost --write 100MB/s --retention 90d --local-retention 1d
  ringmain plan cost --from-cluster --prices prices.toml

Without --write or --from-cluster it prices an example, which the other flags change: 10 nodes with 20TB each, 3 controllers, 10TB of \
egress, 50TB between zones, a billion messages a day.")]
pub struct CostArguments {
    /// A file with your prices; `ringmain plan prices` prints a template.
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
    /// Disk size of each node [default: what the load needs].
    #[arg(long, value_name = "SIZE", value_parser = parse_capacity_bytes)]
    disk: Option<f64>,
    /// Use tiered storage: keep records on the disks for this long, and in an object store for all of --retention.
    #[arg(long, value_name = "TIME", value_parser = parse_retention, allow_hyphen_values = true)]
    local_retention: Option<f64>,
    /// Provisioned IOPS of each node [default: from the prices].
    #[arg(long, value_name = "N", value_parser = between(0.0, 1e7))]
    iops: Option<f64>,
    /// Traffic that leaves the provider's network per month.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    egress: Option<f64>,
    /// Traffic between zones per month [default: what the load sends].
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    cross_zone: Option<f64>,
    /// Zones over which the nodes and clients of a load are spread [default: 3].
    #[arg(long, value_name = "N", value_parser = within(1..=100_u32), conflicts_with = "cross_zone")]
    zones: Option<u32>,
    /// Metadata-only machines, to compare with brokers that need them.
    #[arg(long, value_name = "N", value_parser = within(0..=NODES_MAX))]
    controllers: Option<u32>,
    /// Messages per day, to compute the cost per million.
    #[arg(long, value_name = "N", value_parser = between(1.0, 1e15))]
    messages: Option<f64>,
    /// Compute savings on this monthly total instead of the cluster's cost.
    #[arg(long, value_name = "SUM", value_parser = between(1.0, 1e12))]
    bill: Option<f64>,
    #[command(flatten)]
    load: LoadArguments,
}

/// The JSON output, with monthly amounts. Programs parse it, so fields may only be added, here and in the types below.
#[derive(Debug, Serialize)]
struct CostDocument<'a> {
    currency: &'a str,
    /// Whether the example is priced, because the user described no cluster.
    is_example: bool,
    nodes: u32,
    controllers: u32,
    disk_bytes: u128,
    egress_bytes: u128,
    cross_zone_bytes: u128,
    messages_per_day: Option<u128>,
    /// The object store's part of each total. Omitted without `--local-retention`.
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<TierCost>,
    /// The monthly cost for each kind of disk, cheapest first.
    months: Vec<MonthlyCost>,
    /// The kind of disk whose monthly cost the savings are based on. Null if they are based on a separate bill.
    savings_disk: Option<String>,
    savings: Outlook,
    /// The cost per million messages, based on `--bill`.
    bill_per_million_messages: Option<f64>,
    operations: [Operation; 3],
    load: Option<LoadDocument>,
    measured: Option<&'a Measured>,
    /// The built-in target and unit prices belong to the example. For other clusters, the text shows only those from the user's prices.
    #[serde(skip)]
    shows_target: bool,
    #[serde(skip)]
    shows_operations: bool,
}

#[derive(Debug, PartialEq, Serialize)]
struct Operation {
    name: &'static str,
    before: f64,
    after: f64,
    /// Null if the cost before was zero.
    reduction_percent: Option<f64>,
}

/// Prints the monthly cost and possible savings.
pub(super) fn run(arguments: &CostArguments, format: Format) -> Result<(), Failure> {
    let prices = arguments.prices.as_deref().map_or_else(|| Ok(Prices::built_in()), read_prices)?;
    let (load, measured) = arguments.load.find(format)?.unzip();
    let measured = measured.flatten();
    if (arguments.zones.is_some() || arguments.local_retention.is_some()) && load.is_none() {
        return Err(no_load());
    }
    if let Some(load) = load.filter(|load| arguments.local_retention > Some(load.retention_seconds)) {
        let message =
            format!("--local-retention is longer than the retention of {}", span(load.retention_seconds));
        return Err(Failure::usage(message).hint("lower it, or raise --retention"));
    }
    let document = arguments.reckon(&prices, load.as_ref(), measured.as_ref());
    match format {
        Format::Json => write_document(&document),
        Format::Text => {
            let heading = load.map(|load| heading(&load, measured.as_ref())).unwrap_or_default();
            write_text(&(heading + &document.text()))
        }
    }
}

fn read_prices(path: &Path) -> Result<Prices, Failure> {
    let prices = match File::open(path).and_then(|file| ringmain_wire::text::read(file, FILE_BYTES_MAX)) {
        Ok(text) => Prices::parse(&text),
        Err(error) if error.kind() == ErrorKind::FileTooLarge => {
            Err("it is too long for a file of prices; check the path".to_owned())
        }
        Err(error) if error.kind() == ErrorKind::InvalidData => Err(error.to_string()),
        Err(error) => {
            let message = format!("cannot read the prices {}: {error}", path.display());
            return Err(Failure::failed("prices_unreadable", message)
                .hint("`ringmain plan prices > FILE` writes a file to begin with"));
        }
    };
    prices.map_err(|message| {
        Failure::from_message(EXIT_FAILED, "prices_invalid", &format!("{}: {message}", path.display()))
    })
}

impl CostArguments {
    fn reckon<'a>(
        &self,
        prices: &'a Prices,
        load: Option<&Load>,
        measured: Option<&'a Measured>,
    ) -> CostDocument<'a> {
        let usual = load.map_or(BilledResources::EXAMPLE, |load| {
            let retention_seconds = self.local_retention.unwrap_or(load.retention_seconds);
            BilledResources::for_load(&Load { retention_seconds, ..*load }, self.zones.unwrap_or(3))
        });
        // The measured record rate only applies if the planned load is the measured one.
        let same = measured.zip(load).filter(|(measured, load)| {
            whole(load.write / measured.compression.unwrap_or(load.compression))
                == measured.sent_bytes_per_second
        });
        let seen = same.and_then(|(measured, _)| measured.records_per_second).map(|records| records * DAY);
        let order = BilledResources {
            nodes: self.load.nodes.unwrap_or(usual.nodes),
            controllers: self.controllers.unwrap_or(usual.controllers),
            disk_bytes: self.disk.unwrap_or(usual.disk_bytes),
            iops: self.iops,
            egress_bytes: self.egress.unwrap_or(usual.egress_bytes),
            cross_zone_bytes: self.cross_zone.unwrap_or(usual.cross_zone_bytes),
            messages_a_day: self.messages.or(seen).or(usual.messages_a_day),
            tier: load
                .zip(self.local_retention)
                .map(|(load, local)| TierCost::new(load, local, &prices.tier)),
        };
        let is_example = order == BilledResources::EXAMPLE;
        let months = order.months(prices);
        let total = self.bill.or(is_example.then_some(Bill::EXAMPLE_TOTAL));
        let cheapest = months.first().expect("prices have a kind of disk");
        let bill = total.map_or_else(|| Bill::of(cheapest), |total| Bill::divided(total, &prices.bill));
        // A total that includes the tier cannot save on it again.
        let is_tiered = order.tier.is_some() && total.is_none();
        let rates = if is_tiered { Savings { tier_percent: 0.0, ..prices.savings } } else { prices.savings };
        let built_in = Prices::built_in();
        CostDocument {
            currency: &prices.currency,
            is_example,
            nodes: order.nodes,
            controllers: order.controllers,
            disk_bytes: whole(order.disk_bytes),
            egress_bytes: whole(order.egress_bytes),
            cross_zone_bytes: whole(order.cross_zone_bytes),
            messages_per_day: order.messages_a_day.map(whole),
            tier: order.tier,
            savings_disk: total.is_none().then(|| cheapest.disk.clone()),
            months,
            savings: Outlook::new(bill, &rates, load.map_or(1.0, |load| load.compression)),
            bill_per_million_messages: self.bill.and_then(|total| order.per_million_messages(total)),
            operations: operations(&prices.operations),
            load: load.map(LoadDocument::new),
            measured,
            shows_target: is_example || rates.target_percent != built_in.savings.target_percent,
            shows_operations: is_example
                || operations(&prices.operations) != operations(&built_in.operations),
        }
    }
}

fn operations(prices: &Operations) -> [Operation; 3] {
    let all = [
        ("store a GB for a month", prices.storage_gb_month, prices.storage_gb_month_after),
        ("produce a million", prices.produce_million, prices.produce_million_after),
        ("consume a million", prices.consume_million, prices.consume_million_after),
    ];
    all.map(|(name, before, after)| {
        let reduction_percent = (before > 0.0).then(|| ((1.0 - after / before) * 100.0).round());
        Operation { name, before, after, reduction_percent }
    })
}

/// Formats a unit price, with more decimal places if it is small.
fn unit_price(price: f64) -> String {
    if price < 0.1 { decimals(price, 4) } else { format!("{price:.2}") }
}

impl CostDocument<'_> {
    fn text(&self) -> String {
        let example = if self.is_example {
            "an example; --write or --from-cluster price your own load\n\n"
        } else {
            ""
        };
        let operations =
            if self.shows_operations { format!("\n{}", self.operations_text()) } else { String::new() };
        format!("{example}{}\n{}{operations}", self.months_text(), self.savings_text())
    }

    fn months_text(&self) -> String {
        let mut head = vec![format!("{} A MONTH", self.currency.trim_start_matches('>'))];
        head.extend(self.months.iter().map(|month| format!(">{}", month.disk)));
        let mut table = Table::new(&head.iter().map(String::as_str).collect::<Vec<_>>());
        let mut row = |name: String, cell: &dyn Fn(&MonthlyCost) -> String| {
            table.row([name].into_iter().chain(self.months.iter().map(cell)).collect());
        };
        let each_node = self.months.first().map_or(0.0, |month| month.each_node);
        let size = |amount: u128| bytes(amount as f64);
        row(format!("{} at {}", counted(self.nodes, "node"), grouped(each_node)), &|month| {
            grouped(month.nodes)
        });
        row(format!("disks of {}", size(self.disk_bytes)), &|month| grouped(month.storage));
        row("IOPS".to_owned(), &|month| grouped(month.iops));
        row("  for each node".to_owned(), &|month| grouped(month.iops_each_node));
        if let Some(tier) = self.tier {
            row(format!("object store, {}", size(tier.stored_bytes)), &|_| grouped(tier.storage));
            row(format!("uploads, {} objects", grouped(tier.objects as f64)), &|_| grouped(tier.requests));
        }
        row(format!("egress, {}", size(self.egress_bytes)), &|month| grouped(month.egress));
        row(format!("between zones, {}", size(self.cross_zone_bytes)), &|month| grouped(month.cross_zone));
        if self.controllers > 0 {
            row(counted(self.controllers, "controller"), &|month| grouped(month.controllers));
        }
        row("total".to_owned(), &|month| grouped(month.total));
        if self.controllers > 0 {
            row("  Ringmain needs no controllers".to_owned(), &|month| {
                grouped(month.total_without_controllers)
            });
        }
        if self.messages_per_day.is_some_and(|messages| messages > 0) {
            row("a million messages".to_owned(), &|month| {
                month.per_million_messages.map(unit_price).unwrap_or_default()
            });
        }
        table.render()
    }

    fn measures_table(&self) -> Table {
        let Outlook { measures, saved, left, .. } = &self.savings;
        let mut table = Table::new(&["SAVED A MONTH", ">ALONE", ">STACKED"]);
        for Measure { name, saved, .. } in measures {
            table.row(vec![(*name).to_owned(), grouped(saved.alone), grouped(saved.stacked)]);
        }
        for (name, sum) in [("all measures", saved), ("left to pay", left)] {
            table.row(vec![name.to_owned(), String::new(), grouped(sum.stacked)]);
        }
        table
    }

    fn phases_table(&self) -> Table {
        let Outlook { measures, phases, saved, left, .. } = &self.savings;
        let mut table = Table::new(&["SAVED A MONTH", ">ALONE", ">STACKED", ">THIS VERSION"]);
        let mut row = |name: String, saved: &Saved| {
            table.row(vec![name, grouped(saved.alone), grouped(saved.stacked), grouped(saved.this_version)]);
        };
        for (number, phase) in (1..).zip(phases) {
            row(format!("phase {number}"), phase);
            for measure in measures.iter().filter(|measure| measure.phase == number) {
                row(format!("  {}", measure.name), &measure.saved);
            }
        }
        row("all phases".to_owned(), saved);
        row("left to pay".to_owned(), left);
        table
    }

    fn savings_text(&self) -> String {
        let Outlook { bill, target, left, .. } = &self.savings;
        let (table, caveat) = if self.is_example {
            (self.phases_table(), "ALONE counts the same bytes several times")
        } else {
            (
                self.measures_table(),
                "the savings are assumptions from [savings] in the prices, not measurements",
            )
        };
        let verdict = if left.this_version <= *target { "met" } else { "not met" };
        let target = self
            .shows_target
            .then(|| format!("the target of {} is {verdict} in this version; ", grouped(*target)));
        let million =
            self.bill_per_million_messages.map(|price| format!("; {} a million messages", unit_price(price)));
        format!(
            "savings on {} of {} (storage {}, compute {}, network {}){}\n\n{}\n{}{caveat}\n",
            self.savings_disk
                .as_ref()
                .map_or_else(|| "a bill".to_owned(), |disk| format!("the {disk} total")),
            grouped(bill.total),
            grouped(bill.storage),
            grouped(bill.compute),
            grouped(bill.network),
            million.unwrap_or_default(),
            table.render(),
            target.unwrap_or_default(),
        )
    }

    fn operations_text(&self) -> String {
        let mut table = Table::new(&["AS THE PRICES SAY", ">BEFORE", ">AFTER", ">LESS"]);
        for Operation { name, before, after, reduction_percent } in &self.operations {
            let less = reduction_percent.map_or_else(|| "-".to_owned(), |percent| format!("{percent} %"));
            table.row(vec![(*name).to_owned(), unit_price(*before), unit_price(*after), less]);
        }
        table.render()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::plan::sizing::tests::EXAMPLE;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        cost: CostArguments,
    }

    fn text(line: &str, load: Option<&Load>) -> String {
        let line = Line::try_parse_from(["cost"].into_iter().chain(line.split_whitespace())).unwrap();
        line.cost.reckon(&Prices::built_in(), load, None).text()
    }

    #[test]
    fn the_manual_shows_what_is_printed() {
        let printed = text("", None);
        assert!(include_str!("../../../docs/planning.md").contains(&printed), "{printed}");
    }

    #[test]
    fn phases_target_and_unit_prices_belong_to_the_example() {
        let shown = |text: String| ["phase", "target", "AS THE PRICES SAY"].map(|word| text.contains(word));
        assert_eq!(shown(text("", None)), [true; 3]);
        assert_eq!(shown(text("", Some(&EXAMPLE))), [false; 3]);
        assert_eq!(shown(text("--nodes 4", None)), [false; 3]);
        let own =
            Prices::parse("[savings]\ntarget_percent = 5\n[operations]\nproduce_million = 2\n").unwrap();
        let line = Line::try_parse_from(["cost"]).unwrap();
        assert_eq!(shown(line.cost.reckon(&own, Some(&EXAMPLE), None).text()), [false, true, true]);
    }

    #[test]
    fn a_tier_shrinks_the_disks_and_is_paid_once() {
        let line = Line::try_parse_from(["cost", "--local-retention", "1d"]).unwrap();
        let prices = Prices::built_in();
        let document = line.cost.reckon(&prices, Some(&EXAMPLE), None);
        let (tier, month) = (document.tier.unwrap(), &document.months[0]);
        assert_eq!((tier.stored_bytes, tier.storage), (60_480_000_000_000, 1391.04));
        assert_eq!((tier.objects, tier.requests), (7_724_762, 41.71));
        assert_eq!((document.disk_bytes, month.storage, month.total), (3_635_000_000_000, 2908.0, 23_522.75));
        assert_eq!(document.savings.measures[1].saved, Saved::default());
        let printed = document.text();
        assert!(printed.contains("object store, 60.48 TB") && !printed.contains("not in this"), "{printed}");
    }

    #[test]
    fn savings_are_on_the_bill_that_is_given_or_on_the_cheapest_month() {
        assert!(text("--bill 40000", None).contains("network 4,000); 1.33 a million messages\n"));
        let printed = text("", Some(&EXAMPLE));
        assert!(
            printed.contains("the gp3 total of 39,370 (storage 20,188, compute 3,630, network 15,552)"),
            "{printed}"
        );
    }
}

//! `ringmain bench sweep`.

use clap::Args;
use ringmain_bench::client_loop::Stop;
use ringmain_bench::compare::{SweepOptions, sweep};
use ringmain_bench::result::{Content, Document};
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;

use super::compare::{CompareArguments, Display, evaluate};
use super::{measure_failure, print, stop_when_interrupted};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain bench sweep --vary partitions=1,10,100,1000,10000 --duration 5 \\
    --target ringmain=ringmain://127.0.0.1:7092 --format json > partitions.json
  ringmain bench sweep --vary rate=1000,2000,5000,10000,20000 \\
    --target ringmain=ringmain://127.0.0.1:7092 --format json > knee.json
  ringmain bench report partitions.json knee.json

What belongs to a broker and not to the load, such as its shards, is compared by starting a broker for each value and \
naming all of them as targets.")]
pub(in crate::cli) struct SweepArguments {
    #[command(flatten)]
    compare: CompareArguments,
    /// The key of the scenario that is varied, and its values: partitions, record_bytes, producers, rate and others.
    #[arg(long, value_name = "KEY=N,N,…", value_parser = parse_parameter)]
    vary: Parameter,
}

/// A key and its values.
#[derive(Clone, Debug, PartialEq)]
struct Parameter {
    key: String,
    values: Vec<f64>,
}

pub(super) fn run(arguments: SweepArguments, format: Format) -> Result<(), Failure> {
    let Parameter { key, values } = arguments.vary;
    let options = SweepOptions { compare: arguments.compare.options()?, parameter: key, values };
    let stop = Stop::default();
    stop_when_interrupted(&stop, format)?;
    let mut display = Display::new();
    let swept = sweep(&options, &stop, &mut display);
    drop(display);
    let document = Document::new(Content::Sweep(swept.map_err(|error| measure_failure(&error))?));
    let Content::Sweep(sweep) = &document.content else { unreachable!("it was made of a sweep") };
    print(&document, format, || sweep.render_text())?;
    let slots = sweep.points.iter().flat_map(|point| &point.slots);
    evaluate(slots, sweep.limit.as_deref(), options.compare.verify, sweep.failure.as_deref(), &stop)
}

fn parse_parameter(text: &str) -> Result<Parameter, String> {
    let expected = || "expected KEY=N,N,…, such as partitions=1,10,100".to_owned();
    let (key, values) = text.split_once('=').ok_or_else(expected)?;
    let values = values.split(',').map(|value| value.trim().parse().map_err(|_| expected()));
    let values: Vec<f64> = values.collect::<Result<_, _>>()?;
    if values.iter().any(|value| !value.is_finite()) {
        return Err(expected());
    }
    // Accept the spellings of both flags and files.
    let key = match key.trim().replace('-', "_") {
        connections if connections == "connections" => "producers".to_owned(),
        other => other,
    };
    Ok(Parameter { key, values })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_a_key_and_numbers() {
        let parameter =
            |key: &str, values: &[f64]| Ok(Parameter { key: key.to_owned(), values: values.to_vec() });
        assert_eq!(parse_parameter("record-bytes=16, 1024"), parameter("record_bytes", &[16.0, 1_024.0]));
        assert_eq!(parse_parameter("connections=1"), parameter("producers", &[1.0]));
        for wrong in ["partitions", "partitions=", "partitions=a", "rate=inf"] {
            assert!(parse_parameter(wrong).is_err(), "{wrong}");
        }
    }
}

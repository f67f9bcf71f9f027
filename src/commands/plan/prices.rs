//! Parses the price file and fills in the built-in defaults. No IO.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use toml::{Table, Value};

/// The built-in prices, also printed as a template. They define all valid keys.
pub(super) const BUILT_IN: &str = include_str!("prices.toml");
/// The maximum unit price, high enough for any currency.
const NUMBER_MAX: f64 = 1e7;
const NAME_CHARACTERS_MAX: usize = 24;

/// All prices, as documented in the price file. Programs parse it, so fields may only be added.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Prices {
    pub(super) currency: String,
    pub(super) machines: Machines,
    /// The kinds of disk. There is at least one.
    pub(super) disk: BTreeMap<String, Disk>,
    pub(super) network: Network,
    pub(super) tier: TierPrices,
    pub(super) bill: BillShares,
    pub(super) savings: Savings,
    pub(super) operations: Operations,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Machines {
    pub(super) node_hour: f64,
    pub(super) controller_hour: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Disk {
    pub(super) gb_month: f64,
    pub(super) iops: f64,
    pub(super) iops_included: f64,
    pub(super) iops_month: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Network {
    pub(super) egress_gb: f64,
    pub(super) cross_zone_gb: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct TierPrices {
    pub(super) gb_month: f64,
    pub(super) put_thousand: f64,
    pub(super) get_thousand: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct BillShares {
    pub(super) storage_percent: f64,
    pub(super) compute_percent: f64,
    pub(super) network_percent: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Savings {
    pub(super) target_percent: f64,
    pub(super) compression_percent: f64,
    pub(super) cold_percent: f64,
    pub(super) tier_percent: f64,
    pub(super) retention_percent: f64,
    pub(super) reserved_percent: f64,
    pub(super) right_sizing_percent: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Operations {
    pub(super) storage_gb_month: f64,
    pub(super) storage_gb_month_after: f64,
    pub(super) produce_million: f64,
    pub(super) produce_million_after: f64,
    pub(super) consume_million: f64,
    pub(super) consume_million_after: f64,
}

impl Prices {
    /// Returns the prices used without a file.
    pub(super) fn built_in() -> Self {
        Self::parse("").expect("the built-in prices are sound")
    }

    /// Parses a price file, whose values override the built-in prices.
    ///
    /// # Errors
    /// Returns a description of the problem, followed by a semicolon and a remedy.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut all = table_of(BUILT_IN)?;
        for (name, value) in table_of(text)? {
            let Some(known) = all.get(&name) else { return Err(unknown("", &name, &all)) };
            let value = match known {
                Value::Table(known) if name == "disk" => Value::Table(disks(known, value)?),
                Value::Table(known) => Value::Table(section(&name, known, known.clone(), value)?),
                _ => currency(value)?,
            };
            all.insert(name, value);
        }
        let prices: Self = all.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
        let BillShares { storage_percent, compute_percent, network_percent } = prices.bill;
        if storage_percent + compute_percent + network_percent > 100.0 + 1e-9 {
            return Err(
                "the parts of [bill] are more than 100 percent together; lower one of them".to_owned()
            );
        }
        Ok(prices)
    }
}

fn table_of(text: &str) -> Result<Table, String> {
    text.parse().map_err(|error: toml::de::Error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        let location =
            before.map_or_else(String::new, |before| format!("line {}: ", 1 + before.matches('\n').count()));
        format!("{location}{}; prices are TOML: [section], then name = 0.5", error.message())
    })
}

fn currency(value: Value) -> Result<Value, String> {
    let is_name = |name: &str| {
        (1..=NAME_CHARACTERS_MAX).contains(&name.chars().count()) && !name.contains(char::is_control)
    };
    if value.as_str().is_some_and(is_name) {
        return Ok(value);
    }
    Err("currency is no short name; write it as in currency = \"EUR\"".to_owned())
}

/// Parses the kinds of disk in a file. Each overrides the built-in kind of the same name.
fn disks(built_in: &Table, value: Value) -> Result<Table, String> {
    let kinds = match value {
        Value::Table(kinds) if !kinds.is_empty() && kinds.iter().all(|(_, kind)| kind.is_table()) => kinds,
        _ => return Err("[disk] lacks the name of a kind; write it as in [disk.gp3]".to_owned()),
    };
    let keys = built_in.values().find_map(Value::as_table).expect("there are built-in disks");
    let mut all = Table::new();
    for (kind, value) in kinds {
        let is_plain = kind.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_plain || !(1..=NAME_CHARACTERS_MAX).contains(&kind.len()) {
            return Err(format!(
                "{kind:?} is no name for a disk; use up to {NAME_CHARACTERS_MAX} letters, digits, - and _"
            ));
        }
        let before = built_in.get(&kind).and_then(Value::as_table).cloned().unwrap_or_default();
        let disk = section(&format!("disk.{kind}"), keys, before, value)?;
        if !disk.contains_key("gb_month") {
            return Err(format!("[disk.{kind}] has no gb_month; add what a GB of it costs a month"));
        }
        all.insert(kind, Value::Table(disk));
    }
    Ok(all)
}

/// Merges the numbers of `value` into `all`, accepting only the names in `keys`.
fn section(name: &str, keys: &Table, mut all: Table, value: Value) -> Result<Table, String> {
    let Value::Table(entries) = value else {
        return Err(format!("{name} is a section; write [{name}], and its prices below that"));
    };
    for (key, value) in entries {
        if !keys.contains_key(&key) {
            return Err(unknown(&format!(" in [{name}]"), &key, keys));
        }
        let most = if key.ends_with("_percent") { 100.0 } else { NUMBER_MAX };
        let number = value.as_float().or_else(|| value.as_integer().map(|number| number as f64));
        let Some(number) = number.filter(|number| (0.0..=most).contains(number)) else {
            return Err(format!(
                "{name}.{key} is not a number from 0 to {most}; write one, without a sign, a unit or quotation marks"
            ));
        };
        all.insert(key, Value::Float(number.abs()));
    }
    Ok(all)
}

fn unknown(location: &str, key: &str, known: &Table) -> String {
    let nearest = known.keys().min_by_key(|name| strsim::levenshtein(name, key));
    let remedy = match nearest.filter(|name| strsim::levenshtein(name, key) <= 2) {
        Some(name) => format!("did you mean {name}?"),
        None => format!("there are {}", known.keys().map(String::as_str).collect::<Vec<_>>().join(", ")),
    };
    format!("{key:?} is unknown{location}; {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_file_is_read_also_as_windows_saves_it() {
        let saved = BUILT_IN.replace('\n', "\r\n");
        assert_eq!(Prices::parse(&saved), Ok(Prices::built_in()));
    }

    #[test]
    fn a_file_changes_what_it_names() {
        let text = "[machines]\nnode_hour = 1\n[disk.io2]\ngb_month = 0.2\n[disk.local]\ngb_month = 0\n";
        let prices = Prices::parse(text).unwrap();
        assert_eq!(prices.machines, Machines { node_hour: 1.0, controller_hour: 0.096 });
        assert_eq!(prices.disk.keys().collect::<Vec<_>>(), ["io2", "local"]);
        assert_eq!((prices.disk["io2"].gb_month, prices.disk["io2"].iops), (0.2, 64_000.0));
        assert_eq!(prices.disk["local"], Disk::default());
    }

    #[test]
    fn what_cannot_be_a_price_is_refused_by_name() {
        let cases = [
            ("[machines]\nnode_huor = 1", "\"node_huor\" is unknown in [machines]; did you mean node_hour?"),
            ("[taxes]", "\"taxes\" is unknown; there are "),
            ("[machines]\nnode_hour = -1", "machines.node_hour is not a number from 0 to 10000000"),
            ("[machines]\nnode_hour = 1e30", "machines.node_hour is not a number"),
            ("[machines]\nnode_hour = nan", "machines.node_hour is not a number"),
            ("[machines]\nnode_hour = \"$1\"", "machines.node_hour is not a number"),
            ("[machines]\nnode_hour = 0,5", "line 2: "),
            ("[savings]\ntier_percent = 101", "from 0 to 100;"),
            ("[bill]\nstorage_percent = 70", "more than 100 percent"),
            ("machines = 1", "machines is a section"),
            ("[disk]\ngb_month = 1", "lacks the name"),
            ("[disk.local]\niops = 1", "has no gb_month"),
            ("[disk.\"a b\"]\ngb_month = 1", "no name for a disk"),
            ("currency = \"\\u001b[2J\"", "currency is no short name"),
        ];
        for (text, wanted) in cases {
            let said = Prices::parse(text).unwrap_err();
            assert!(said.contains(wanted), "{text}: {said}");
        }
    }
}

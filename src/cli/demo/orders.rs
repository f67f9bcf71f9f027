//! The demo's synthetic orders. Each is derived from its number and can be recognised when it is consumed.

use serde::{Deserialize, Serialize};

/// The products and their prices in cents.
const DRINKS: &[(&str, u32)] = &[
    ("espresso", 220),
    ("flat white", 340),
    ("oat cortado", 360),
    ("iced tea", 310),
    ("hot chocolate", 390),
];
/// The number of customers. Each customer is a record key.
const CUSTOMERS: u64 = 500;

/// An order, as stored in a record's value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Order {
    /// Identifies the demo run.
    pub(super) run: i64,
    /// The order's sequence number within the run.
    pub(super) order: u64,
    customer: String,
    drink: String,
    cups: u32,
    cents: u32,
}

impl Order {
    /// Generates the order with the given number.
    pub(super) fn make(run: i64, order: u64) -> Self {
        let random = scramble(order);
        let (drink, cents) = DRINKS[(random % DRINKS.len() as u64) as usize];
        let cups = 1 + (random >> 8) as u32 % 4;
        let customer = format!("customer-{}", (random >> 16) % CUSTOMERS);
        Self { run, order, customer, drink: drink.to_owned(), cups, cents: cups * cents }
    }

    /// Returns the record key, which keeps a customer's orders in sequence.
    pub(super) fn key(&self) -> &str {
        &self.customer
    }

    /// Returns a human-readable description.
    pub(super) fn message(&self) -> String {
        let Self { order, customer, drink, cups, cents, .. } = self;
        format!("order {order}, {customer}: {cups} x {drink}, {}.{:02}", cents / 100, cents % 100)
    }

    /// Serializes the order as a record value.
    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("an order has text for keys")
    }

    /// Returns whether the value is an order of any run.
    pub(super) fn is_order(value: &[u8]) -> bool {
        serde_json::from_slice::<Self>(value).is_ok()
    }

    /// Parses the value, if it is an order of the given run.
    pub(super) fn parse_for_run(run: i64, value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok().filter(|order: &Self| order.run == run)
    }
}

/// Scatters consecutive numbers (the finaliser of splitmix64).
fn scramble(number: u64) -> u64 {
    let mut bits = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn an_order_is_known_again_and_others_are_not() {
        let order = Order::make(7, 12);
        let json = order.to_json();
        assert_eq!(Order::parse_for_run(7, json.as_bytes()), Some(order));
        assert_eq!(Order::parse_for_run(8, json.as_bytes()), None, "of another run");
        assert!(Order::is_order(json.as_bytes()) && !Order::is_order(b"two coffees"));
        assert_eq!(Order::parse_for_run(7, b"two coffees"), None);
        assert_eq!(Order::parse_for_run(7, b"{\"run\":7}"), None);
    }

    #[test]
    fn orders_come_from_many_customers() {
        let keys: BTreeSet<String> = (0..1_000).map(|order| Order::make(1, order).key().to_owned()).collect();
        assert!(keys.len() > 300, "{}", keys.len());
    }
}

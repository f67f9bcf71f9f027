//! Computes what tiered storage costs in the object store. No IO.

use serde::Serialize;

use super::bill::MONTH_DAYS;
use super::prices::TierPrices;
use super::sizing::Load;
use super::units::{DAY, GB, hundredths, whole};

/// The size at which a partition's records are uploaded as one object.
const OBJECT_BYTES: f64 = 32.0 * 1024.0 * 1024.0;

/// The monthly use and cost of the object store. Programs parse it, so fields may only be added.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct TierCost {
    pub(super) local_retention_seconds: f64,
    pub(super) stored_bytes: u128,
    /// The objects uploaded in a month. Each takes one PUT, and one small GET that verifies it.
    pub(super) objects: u128,
    pub(super) storage: f64,
    pub(super) requests: f64,
}

impl TierCost {
    /// Prices one copy of all records of `load`. That includes those that are still local, because they are uploaded as they arrive.
    pub(super) fn new(load: &Load, local_retention_seconds: f64, prices: &TierPrices) -> Self {
        let stored_bytes = load.sent() * load.retention_seconds;
        let objects = (load.sent() * MONTH_DAYS * DAY / OBJECT_BYTES).ceil();
        Self {
            local_retention_seconds,
            stored_bytes: whole(stored_bytes),
            objects: whole(objects),
            storage: hundredths(stored_bytes / GB * prices.gb_month),
            requests: hundredths(objects / 1000.0 * (prices.put_thousand + prices.get_thousand)),
        }
    }
}

//! Computes the cost of a cluster for a 30-day month. No IO.

use serde::Serialize;

use super::prices::Prices;
use super::sizing::Load;
use super::tier::TierCost;
use super::units::{DAY, GB, hundredths};

pub(super) const MONTH_DAYS: f64 = 30.0;

/// The billed resources of a cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct BilledResources {
    pub(super) nodes: u32,
    /// The number of metadata-only machines, which other brokers need.
    pub(super) controllers: u32,
    /// The disk size of each node.
    pub(super) disk_bytes: f64,
    /// The IOPS of each node. `None` uses the price file's value for each kind of disk.
    pub(super) iops: Option<f64>,
    /// Egress traffic per month.
    pub(super) egress_bytes: f64,
    /// Cross-zone traffic per month.
    pub(super) cross_zone_bytes: f64,
    pub(super) messages_a_day: Option<f64>,
    pub(super) tier: Option<TierCost>,
}

/// The monthly cost with one kind of disk. Programs parse it, so fields may only be added.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct MonthlyCost {
    pub(super) disk: String,
    pub(super) each_node: f64,
    pub(super) nodes: f64,
    pub(super) storage: f64,
    pub(super) iops_each_node: f64,
    pub(super) iops: f64,
    pub(super) egress: f64,
    pub(super) cross_zone: f64,
    pub(super) controllers: f64,
    pub(super) total: f64,
    pub(super) total_without_controllers: f64,
    pub(super) per_million_messages: Option<f64>,
}

impl BilledResources {
    /// The example cluster that is priced if the user describes none.
    pub(super) const EXAMPLE: Self = Self {
        nodes: 10,
        controllers: 3,
        disk_bytes: 20e12,
        iops: None,
        egress_bytes: 10e12,
        cross_zone_bytes: 50e12,
        messages_a_day: Some(1e9),
        tier: None,
    };

    /// Returns the resources for a load whose nodes and clients are spread evenly over `zones` zones.
    pub(super) fn for_load(load: &Load, zones: u32) -> Self {
        let zones = f64::from(zones.min(load.nodes));
        let elsewhere = (zones - 1.0) / zones;
        // Replicas go to the other zones first. Any further ones may be in any zone.
        let apart = load.replication_factor.min(zones);
        let followers = apart - 1.0 + (load.replication_factor - apart) * elsewhere;
        let clients = (1.0 + f64::from(load.groups)) * elsewhere;
        Self {
            nodes: load.nodes,
            controllers: 0,
            disk_bytes: (load.disk_bytes() / GB).ceil() * GB,
            iops: None,
            egress_bytes: 0.0,
            cross_zone_bytes: load.sent() * (followers + clients) * MONTH_DAYS * DAY,
            messages_a_day: None,
            tier: None,
        }
    }

    /// Returns the monthly cost for each kind of disk, cheapest first.
    pub(super) fn months(&self, prices: &Prices) -> Vec<MonthlyCost> {
        // As in price lists, a machine's monthly price is rounded to a whole number.
        let machine = |hour: f64| (hour * 24.0 * MONTH_DAYS).round();
        let count = f64::from(self.nodes);
        let each_node = machine(prices.machines.node_hour);
        let nodes = each_node * count;
        let controllers = machine(prices.machines.controller_hour) * f64::from(self.controllers);
        let egress = hundredths(self.egress_bytes / GB * prices.network.egress_gb);
        let cross_zone = hundredths(self.cross_zone_bytes / GB * prices.network.cross_zone_gb);
        let tier = self.tier.map_or(0.0, |tier| tier.storage + tier.requests);
        let mut months = Vec::new();
        for (name, disk) in &prices.disk {
            let storage = hundredths(self.disk_bytes / GB * disk.gb_month * count);
            let paid = (self.iops.unwrap_or(disk.iops) - disk.iops_included).max(0.0);
            let iops_each_node = hundredths(paid * disk.iops_month);
            let iops = hundredths(iops_each_node * count);
            let total_without_controllers = hundredths(nodes + storage + iops + egress + cross_zone + tier);
            let total = hundredths(total_without_controllers + controllers);
            months.push(MonthlyCost {
                disk: name.clone(),
                each_node,
                nodes,
                storage,
                iops_each_node,
                iops,
                egress,
                cross_zone,
                controllers,
                total,
                total_without_controllers,
                per_million_messages: self.per_million_messages(total),
            });
        }
        months.sort_by(|one, other| one.total.total_cmp(&other.total));
        months
    }

    /// Returns the cost of a million messages for the monthly cost `total`, rounded to four decimal places.
    pub(super) fn per_million_messages(&self, total: f64) -> Option<f64> {
        let millions = self.messages_a_day.filter(|&messages| messages > 0.0)? * MONTH_DAYS / 1e6;
        Some((total / millions * 1e4).round() / 1e4)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::sizing::tests::EXAMPLE;
    use crate::plan::units::whole;

    #[test]
    fn the_example_has_its_lines_exactly() {
        let [gp3, io2]: [MonthlyCost; 2] =
            BilledResources::EXAMPLE.months(&Prices::built_in()).try_into().unwrap();
        assert_eq!((io2.each_node, io2.nodes, io2.controllers), (363.0, 3630.0, 207.0));
        assert_eq!((io2.storage, io2.iops_each_node, io2.iops), (25_000.0, 4160.0, 41_600.0));
        assert_eq!((io2.egress, io2.cross_zone, io2.total), (900.0, 500.0, 71_837.0));
        assert_eq!((gp3.storage, gp3.iops, gp3.total), (16_000.0, 0.0, 21_237.0));
        assert_eq!(BilledResources::EXAMPLE.per_million_messages(40_000.0), Some(1.3333));
    }

    #[test]
    fn only_iops_above_those_included_are_paid() {
        let months =
            BilledResources { iops: Some(20_000.0), ..BilledResources::EXAMPLE }.months(&Prices::built_in());
        assert_eq!((months[0].iops_each_node, months[1].iops_each_node), (20.0, 1300.0));
    }

    #[test]
    fn a_load_pays_for_what_crosses_zones() {
        let order = BilledResources::for_load(&EXAMPLE, 3);
        assert_eq!((order.disk_bytes, whole(order.cross_zone_bytes / GB)), (25_235e9, 1_555_200));
        assert_eq!(BilledResources::for_load(&EXAMPLE, 1).cross_zone_bytes, 0.0);
    }
}

//! Metrics of the hot partitions that this node leads or forwards to. No metric contains a record key.

use ringmain_wire::native::hot::HotResponse;

use super::exposition::{Exposition, Kind, label};

pub(super) fn write(exposition: &mut Exposition, response: &HotResponse) {
    let hot = || {
        let all = response.shards.iter().flat_map(|shard| &shard.partitions);
        all.filter_map(|busy| {
            let labels = [label("topic", &busy.topic), label("partition", busy.index)].join(",");
            Some((labels, busy.heat.as_ref()?))
        })
    };
    let name = "ringmain_partition_hot";
    exposition.family(
        name,
        Kind::Gauge,
        "1 while a partition gets as much as its shard here can accept or forward, or has a hot key.",
    );
    for (labels, heat) in hot() {
        exposition.sample(name, &format!("{labels},{}", label("limit", &heat.limit)), 1);
    }
    for name in ["ringmain_partition_pushed_back", "ringmain_partition_throttled"] {
        exposition.family(
            name,
            Kind::Gauge,
            "1 while the producers of a hot partition are throttled to protect others.",
        );
        for (labels, heat) in hot() {
            exposition.sample(name, &labels, u8::from(heat.is_pushed_back));
        }
    }
}

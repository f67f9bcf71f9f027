//! The report of `mirror reverse`.

use ringmain_admin::documents::mirror::{MirrorDocument, printable};
use serde::Serialize;

use super::gap::Gap;
use super::{labelled, or_dash};
use crate::output::Table;

/// Fields may only be added: programs read them.
#[derive(Serialize)]
pub(crate) struct ReversedDocument {
    pub(super) old_primary: String,
    /// Without those that the reverse mirror of an earlier attempt already had.
    pub(super) topics: Vec<TopicDocument>,
    /// Topics of the old primary that the promoted mirror did not have.
    pub(super) untouched: Vec<String>,
    /// The reverse mirror.
    pub(super) mirror: MirrorDocument,
}

#[derive(Serialize)]
pub(super) struct TopicDocument {
    pub(super) name: String,
    /// `adopted`, `replaced`, `removed` for dead letters or a journal that the promoted cluster lacks, or `absent` if the old primary does
    /// not have it, for example after an earlier attempt.
    pub(super) action: &'static str,
    pub(super) gaps: Vec<Gap>,
}

impl ReversedDocument {
    /// Returns the number of records that only the old primary had.
    pub(crate) fn saved_records(&self) -> u64 {
        self.topics.iter().flat_map(|topic| &topic.gaps).map(|gap| gap.records).sum()
    }

    pub(super) fn text(&self) -> String {
        let Self { old_primary, topics, untouched, mirror } = self;
        let mut text = format!("reversed mirror {}: {old_primary} now copies this cluster\n", mirror.name);
        for (action, label) in [
            ("adopted", "continued in place"),
            ("replaced", "moved to the trash, unless that is off, and copied again"),
            ("removed", "moved to the trash, unless that is off, because this cluster lacks them"),
            ("absent", "not on the old primary, and copied again"),
        ] {
            let names: Vec<_> = topics.iter().filter(|it| it.action == action).map(|it| &*it.name).collect();
            if !names.is_empty() {
                text += &format!("{label}: {}\n", printable(&names.join(", ")));
            }
        }
        if topics.iter().any(|topic| !topic.gaps.is_empty()) {
            let mut table = Table::new(&["TOPIC", ">PARTITION", ">FROM", ">TO", ">RECORDS", "SAVED IN"]);
            for topic in topics {
                for Gap { partition, from_offset, to_offset, records, file, .. } in &topic.gaps {
                    let cells: [&dyn ToString; 5] = [&topic.name, partition, from_offset, to_offset, records];
                    table.row(
                        cells.iter().map(|cell| cell.to_string()).chain([or_dash(file.as_ref())]).collect(),
                    );
                }
            }
            text += &table.render();
            for topic in topics {
                for loss in topic.gaps.iter().filter_map(|gap| gap.describe_loss(&topic.name)) {
                    text += &format!("{}\n", printable(&loss));
                }
            }
        }
        text += &labelled("only on the old primary, and not mirrored", untouched);
        text += &labelled("problem", &mirror.all_problems());
        text + &format!("to fail back: ringmain mirror promote {} --broker {old_primary}\n", mirror.name)
    }
}

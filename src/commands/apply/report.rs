//! Prints a plan, as a diff or as JSON.

use core::fmt;
use std::collections::BTreeMap;

use serde::Serialize;

use super::plan::{Change, Edit, Owner, Plan, edits};
use super::state::{Section, Settings};
use super::subjects::SubjectChange;
use crate::common::Format;
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};

#[derive(Serialize)]
struct PlanDocument<'a> {
    dry_run: bool,
    changes: Vec<ChangeDocument>,
    conflicts: &'a [String],
    extra_settings: &'a [String],
    warnings: &'a [String],
    unlisted: &'a BTreeMap<Section, usize>,
}

#[derive(Serialize)]
struct ChangeDocument {
    action: &'static str,
    section: Section,
    subject: String,
    settings: Vec<Edit>,
    applied: bool,
}

/// `applied` is the number of changes that were made, or `None` in a dry run.
pub(super) fn print(
    plan: &Plan,
    applied: Option<usize>,
    has_drift: bool,
    format: Format,
) -> Result<(), Failure> {
    let Plan { changes, conflicts, extra_settings, warnings, unlisted, .. } = plan;
    if format == Format::Json {
        let document = |(index, change): (usize, &Change)| ChangeDocument {
            action: change.action().1,
            section: change.section(),
            subject: change.subject(),
            settings: change.edits(),
            applied: applied.is_some_and(|applied| index < applied),
        };
        let changes = changes.iter().enumerate().map(document).collect();
        return write_document(&PlanDocument {
            dry_run: applied.is_none(),
            changes,
            conflicts,
            extra_settings,
            warnings,
            unlisted,
        });
    }
    let mut lines = diff(plan, applied.unwrap_or(changes.len()));
    let count = |count: usize| format!("{count} change{}", if count == 1 { "" } else { "s" });
    lines.push(match applied {
        _ if lines.is_empty() && changes.is_empty() && !has_drift => {
            "the cluster matches the file".to_owned()
        }
        Some(applied) => format!("{} applied", count(applied)),
        None => format!("{} to apply", count(changes.len())),
    });
    write_text(&(lines.join("\n") + "\n"))?;
    warnings.iter().for_each(|warning| note(format, "warning", warning));
    for (section, count) in unlisted {
        let message =
            format!("{section}: {count} not in the file, and kept; --dry-run --delete {section} lists them");
        note(format, "unlisted", &message);
    }
    Ok(())
}

/// Returns the lines of the first `shown` changes, and of the differences that the plan leaves.
pub(super) fn diff(plan: &Plan, shown: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for change in &plan.changes[..shown] {
        lines.push(format!("{} {}", change.action().0, change.subject()));
        for Edit { key, from, to } in change.edits() {
            let values = [('-', from), ('+', to)].into_iter();
            lines.extend(
                values.filter_map(|(sign, value)| {
                    Some(format!("{sign}     {key} = {}", value?.escape_debug()))
                }),
            );
        }
    }
    let extra = |setting| format!("? {setting}; add that to the file, or use --reset-settings");
    lines.extend(plan.extra_settings.iter().map(extra));
    lines.extend(plan.conflicts.iter().map(|conflict| format!("! {conflict}")));
    lines
}

impl Change {
    pub(super) fn subject(&self) -> String {
        match self {
            Self::CreateTopic(topic, _) | Self::AddPartitions { topic, .. } | Self::DeleteTopic(topic) => {
                format!("topic {topic:?}")
            }
            Self::Configure(owner, _) => owner.to_string(),
            Self::Subject(name, _) => format!("subject {name:?}"),
            Self::AddAcl(acl) | Self::RemoveAcl(acl) => acl.to_string(),
        }
    }

    /// Returns the sign in a diff, and the word in JSON.
    fn action(&self) -> (char, &'static str) {
        match self {
            Self::Configure(Owner::Group(_) | Owner::Quota(_), edits)
                if edits.iter().all(|edit| edit.to.is_none()) =>
            {
                ('-', "delete")
            }
            Self::CreateTopic(..) | Self::AddAcl(_) | Self::Subject(_, SubjectChange::Register(..)) => {
                ('+', "create")
            }
            Self::AddPartitions { .. }
            | Self::Configure(..)
            | Self::Subject(_, SubjectChange::Compatibility(_)) => ('~', "update"),
            Self::DeleteTopic(_) | Self::RemoveAcl(_) | Self::Subject(_, SubjectChange::Delete) => {
                ('-', "delete")
            }
        }
    }

    fn edits(&self) -> Vec<Edit> {
        let number = |key: &str, from: Option<u32>, to: u32| Edit {
            key: key.to_owned(),
            from: from.map(|from| from.to_string()),
            to: Some(to.to_string()),
        };
        match self {
            Self::CreateTopic(_, topic) => {
                let partitions = topic.partitions.map(|count| number("partitions", None, count));
                let replicas =
                    topic.replication_factor.map(|count| number("replication_factor", None, count.into()));
                partitions.into_iter().chain(replicas).chain(edits(&Settings::new(), &topic.config)).collect()
            }
            Self::AddPartitions { from, to, .. } => vec![number("partitions", Some(*from), *to)],
            Self::Configure(_, edits) => edits.clone(),
            Self::Subject(_, SubjectChange::Compatibility(edit) | SubjectChange::Register(edit, ..)) => {
                vec![edit.clone()]
            }
            Self::DeleteTopic(_)
            | Self::AddAcl(_)
            | Self::RemoveAcl(_)
            | Self::Subject(_, SubjectChange::Delete) => Vec::new(),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(out, "topic {name:?}"),
            Self::Group(name) => write!(out, "group {name:?}"),
            Self::Quota(entity) => write!(out, "quota of {entity}"),
        }
    }
}

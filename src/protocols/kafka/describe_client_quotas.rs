//! DescribeClientQuotas: lists quotas, as used by `kafka-configs --describe`.

use ringmain_access::quotas::{Entity, Name, Quotas, Rate, Subject};
use ringmain_coordinators::groups::Allowance;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData,
    ValueData,
};

use super::errors::Refused;
use super::respond;
use super::{Closing, IncomingRequest};

/// Selects the entities to describe.
#[derive(Debug)]
struct Filter {
    /// The required entity types; `None` matches any name.
    names: SortedMap<Subject, Option<Name>>,
    /// Exclude entities that have any other entity type.
    is_strict: bool,
}

/// A response that is being built.
#[derive(Debug)]
struct QuotaListBuilder {
    context: super::ResponseContext,
    filter: Filter,
    last: Option<Entity>,
    entries: Vec<EntryData<'static>>,
}

pub(super) fn kafka_describe_quotas(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    Ok(match Filter::of(&incoming.decode()?) {
        Ok(filter) => {
            let context = incoming.context(super::response_context::SavedRequest::Nothing);
            host.respond_incrementally(
                incoming.from,
                QuotaListBuilder { context, filter, last: None, entries: Vec::new() },
            )
        }
        Err(Refused { code, message }) => {
            let (error_code, error_message) = (code, Some(message.into()));
            let response = DescribeClientQuotasResponse { error_code, error_message, ..Default::default() };
            respond(&mut host.clients, incoming, &response)
        }
    })
}

impl Filter {
    fn of(request: &DescribeClientQuotasRequest<'_>) -> Result<Self, Refused> {
        let invalid = |problem: String| Err(Refused::new(KafkaError::InvalidRequest, problem));
        let mut names = SortedMap::new();
        for &ComponentData { entity_type, match_type, r#match } in &request.components {
            if entity_type.is_empty() {
                return invalid("Invalid empty entity type.".to_owned());
            }
            let Some(subject) = Subject::of_word(entity_type) else {
                let problem = format!("Unsupported entity type {entity_type:.100}");
                return Err(Refused::new(KafkaError::UnsupportedVersion, problem));
            };
            let name = match (match_type, r#match) {
                (0, Some(_)) | (1, None) => Some(Name::of(r#match)),
                (2, None) => None,
                (0, None) => {
                    return invalid(
                        "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                    );
                }
                (1 | 2, Some(_)) => {
                    let kind = if match_type == 1 { "DEFAULT" } else { "SPECIFIED" };
                    return invalid(format!(
                        "Request specified MATCH_TYPE_{kind}, but also specified a match string."
                    ));
                }
                _ => return invalid(format!("Unknown match type {match_type}")),
            };
            // Addresses are stored in a canonical form, however they are written.
            let canonical = Entity::parse([(entity_type, r#match)]).ok();
            let name = name
                .map(|name| canonical.and_then(|canonical| canonical.name(subject).cloned()).unwrap_or(name));
            if names.insert(subject, name).is_some() {
                return invalid(format!(
                    "Entity type {entity_type} cannot appear more than once in the filter."
                ));
            }
        }
        if names.contains_key(&Subject::Address) && names.len() > 1 {
            let problem = "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
                           filter component.";
            return invalid(problem.to_owned());
        }
        Ok(Self { names, is_strict: request.strict })
    }

    fn accepts(&self, entity: &Entity) -> bool {
        Subject::ALL.into_iter().all(|subject| match (self.names.get(&subject), entity.name(subject)) {
            (Some(wanted), Some(name)) => wanted.as_ref().is_none_or(|wanted| wanted == name),
            (Some(_), None) => false,
            (None, name) => name.is_none() || !self.is_strict,
        })
    }
}

impl IncrementalResponse for QuotaListBuilder {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            left.spend(1);
            let Some((entity, _)) = host.state.catalog.quotas().after(self.last.as_ref()).next() else {
                let entries = Some(core::mem::take(&mut self.entries));
                return Some(
                    self.context.encode_long(&DescribeClientQuotasResponse { entries, ..Default::default() }),
                );
            };
            if self.filter.accepts(entity) {
                self.entries.push(described(entity, host.state.catalog.quotas()));
            }
            self.last = Some(entity.clone());
        }
        None
    }

    fn bytes(&self) -> usize {
        self.entries.len() * size_of::<EntryData<'_>>()
    }
}

fn described(entity: &Entity, quotas: &Quotas) -> EntryData<'static> {
    let part = |(subject, name): (Subject, &Name)| EntityData {
        entity_type: subject.word().into(),
        entity_name: name.text().map(|name| name.to_owned().into()),
    };
    let value = |(key, rate): (&'static str, Rate)| ValueData { key: key.into(), value: rate.get() };
    EntryData {
        entity: entity.parts().map(part).collect(),
        values: quotas.values(entity).map(value).collect(),
    }
}

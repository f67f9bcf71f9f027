//! AlterClientQuotas: changes quotas, as used by `kafka-configs --alter`. Each entity is decided separately.

use std::collections::VecDeque;

use ringmain_access::permissions::Kind;
use ringmain_access::quotas::{AlterQuota, Entity};
use ringmain_metadata::controller::{Command, Decision};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlteredEntity, AlteredEntry, EntityData, EntryData,
};

use super::errors::{Refused, code_of_decision};
use super::respond;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

/// The entities as the client named them, each with its error if it was rejected before reaching the controller.
#[derive(Debug)]
pub(super) struct Changing(Vec<(Vec<AlteredEntity<'static>>, Option<Refused>)>);

/// Responds to an unauthorized request with an error for each entity.
pub(super) fn refuse(clients: &mut Clients, incoming: &IncomingRequest<'_>) -> Result<Flow, Closing> {
    let request: AlterClientQuotasRequest<'_> = incoming.decode()?;
    let refused = request.entries.iter().map(|entry| (named(entry), Some(Refused::denied(Kind::Cluster))));
    Ok(respond(clients, incoming, &Changing(refused.collect()).response(Vec::new())))
}

pub(super) fn kafka_alter_quotas(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: AlterClientQuotasRequest<'_> = incoming.decode()?;
    let (mut commands, mut changing, mut seen) = (VecDeque::new(), Vec::new(), SortedSet::new());
    for entry in &request.entries {
        let refused = match parse_change(entry) {
            Ok(alter) if !seen.insert(alter.entity.clone()) => {
                Some(format!("Ignoring duplicate entity {}", alter.entity))
            }
            Ok(_) if request.validate_only => None,
            Ok(alter) => {
                commands.push_back(Command::AlterQuota(alter));
                None
            }
            Err(problem) => Some(problem),
        };
        changing
            .push((named(entry), refused.map(|problem| Refused::new(KafkaError::InvalidRequest, problem))));
    }
    let context = incoming.keep(SavedRequest::AlterQuotas(Changing(changing)));
    Ok(host.submit_to_controller(incoming.from, context, commands, effects))
}

impl Changing {
    /// Builds the response. A validate-only request has no decisions.
    pub(super) fn response(&self, decisions: Vec<Decision>) -> AlterClientQuotasResponse<'_> {
        let mut decisions = decisions.into_iter();
        let entry = |(entity, refused): &(Vec<AlteredEntity<'static>>, Option<Refused>)| {
            let refused = refused.clone().or_else(|| {
                let refusal = decisions.next()?.err()?;
                Some(Refused::new(code_of_decision(refusal.reason), refusal.message))
            });
            EntryData {
                error_code: refused.as_ref().map_or(KafkaError::None, |refused| refused.code),
                error_message: refused.map(|refused| refused.message.into()),
                entity: entity.clone(),
            }
        };
        AlterClientQuotasResponse { entries: self.0.iter().map(entry).collect(), ..Default::default() }
    }
}

fn parse_change(entry: &AlteredEntry<'_>) -> Result<AlterQuota, String> {
    let entity = Entity::parse(entry.entity.iter().map(|part| (part.entity_type, part.entity_name)))?;
    AlterQuota::new(entity, entry.ops.iter().map(|op| (op.key, (!op.remove).then_some(op.value))))
}

fn named(entry: &AlteredEntry<'_>) -> Vec<AlteredEntity<'static>> {
    let part = |part: &EntityData<'_>| AlteredEntity {
        entity_type: part.entity_type.to_owned().into(),
        entity_name: part.entity_name.map(|name| name.to_owned().into()),
    };
    entry.entity.iter().map(part).collect()
}

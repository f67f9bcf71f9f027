//! DescribeUserScramCredentials and AlterUserScramCredentials: manage users for `kafka-configs --entity-type users`.

use std::borrow::Cow;

use ringmain_access::permissions::Kind;
use ringmain_access::scram::{Credentials, ITERATIONS_MAX, SALT_BYTES_MAX};
use ringmain_access::users::{AlterUser, User, mechanism_of, number_of};
use ringmain_metadata::controller::{Command, Decision};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
    ScramCredentialUpsertion,
};
use ringmain_wire::kafka::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use ringmain_wire::scram::{ITERATIONS_MIN, Mechanism, SaltedPassword};

use super::errors::{Refused, code_of_decision};
use super::respond;
use super::response_context::SavedRequest;
use super::topics::duplicates;
use super::{Closing, IncomingRequest};

/// The users whose credentials are being changed, each with the error found by local validation, if any.
#[derive(Debug)]
pub(super) struct Changing(Vec<(String, Option<Refused>)>);

/// A SCRAM mechanism and its new credentials; `None` deletes them.
type CredentialChange = (Mechanism, Option<Credentials>);

/// Rejects an unauthorized request with an error for each user.
pub(super) fn refuse(clients: &mut Clients, context: &IncomingRequest<'_>) -> Result<Flow, Closing> {
    let request: AlterUserScramCredentialsRequest<'_> = context.decode()?;
    let deletions = request.deletions.iter().map(|deletion| deletion.name);
    let names = deletions.chain(request.upsertions.iter().map(|upsertion| upsertion.name));
    let names: SortedSet<&str> = names.collect();
    let refused = |name: &str| (name.to_owned(), Some(Refused::denied(Kind::Cluster)));
    let refused = Changing(names.into_iter().map(refused).collect());
    Ok(respond(clients, context, &refused.response(Vec::new())))
}

pub(super) fn kafka_describe_users(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    let request: DescribeUserScramCredentialsRequest<'_> = incoming.decode()?;
    let users = context.state.catalog.users();
    let names: Vec<&str> = request.users.iter().flatten().map(|user| user.name).collect();
    let results = if names.is_empty() {
        users
            .iter()
            .filter(|(_, user)| !user.logins.is_empty())
            .map(|(name, user)| described(name, user))
            .collect()
    } else {
        let twice = duplicates(names.iter().copied());
        let mut names = names;
        names.sort_unstable();
        names.dedup();
        let described_or_not = |name: &&str| {
            let (error_code, problem) = if twice.contains(name) {
                let problem = "Cannot describe SCRAM credentials for the same user twice in a single request";
                (KafkaError::DuplicateResource, problem)
            } else if let Some(user) = users.get(name).filter(|user| !user.logins.is_empty()) {
                return described(name, user);
            } else {
                (KafkaError::ResourceNotFound, "Attempt to describe a user credential that does not exist")
            };
            DescribeUserScramCredentialsResult {
                user: Cow::Owned((*name).to_owned()),
                error_code,
                error_message: Some(format!("{problem}: {name}").into()),
                ..Default::default()
            }
        };
        names.iter().map(described_or_not).collect()
    };
    Ok(respond(
        context.clients,
        incoming,
        &DescribeUserScramCredentialsResponse { results, ..Default::default() },
    ))
}

pub(super) fn kafka_alter_users(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: AlterUserScramCredentialsRequest<'_> = context.decode()?;
    let deletions = request.deletions.iter().map(|deletion| {
        let change = mechanism(deletion.name, deletion.mechanism).map(|mechanism| (mechanism, None));
        (deletion.name, change)
    });
    let upsertions =
        request.upsertions.iter().map(|upsertion| (upsertion.name, stored_credentials(upsertion)));
    let mut wanted: SortedMap<&str, Result<Vec<CredentialChange>, Refused>> = SortedMap::new();
    for (name, change) in deletions.chain(upsertions) {
        let changes = wanted.entry(name).or_insert_with(|| Ok(Vec::new()));
        let so_far = core::mem::replace(changes, Ok(Vec::new()));
        *changes = so_far.and_then(|so_far| with(so_far, change?));
    }
    let mut commands = std::collections::VecDeque::new();
    let mut changing = Vec::new();
    for (name, changes) in wanted {
        let refused = match changes {
            Ok(logins) => {
                let name = name.to_owned();
                let chance = host.access.login_manager.logins.nonces.draw().into_bytes();
                let alter = AlterUser { name, must_exist: true, logins, chance, ..AlterUser::default() };
                commands.push_back(Command::AlterUser(alter));
                None
            }
            Err(refused) => Some(refused),
        };
        changing.push((name.to_owned(), refused));
    }
    let response_context = context.keep(SavedRequest::AlterUsers(Changing(changing)));
    Ok(host.submit_to_controller(context.from, response_context, commands, effects))
}

impl Changing {
    pub(super) fn response(&self, decisions: Vec<Decision>) -> AlterUserScramCredentialsResponse<'_> {
        let mut decisions = decisions.into_iter();
        let result = |(name, refused): &(String, Option<Refused>)| {
            let refused = match refused {
                Some(refused) => Some((refused.code, refused.message.clone())),
                None => {
                    let decision = decisions.next().expect("each command gets a decision");
                    decision.err().map(|refusal| (code_of_decision(refusal.reason), refusal.message))
                }
            };
            let (error_code, message) = refused.unzip();
            AlterUserScramCredentialsResult {
                user: Cow::Owned(name.clone()),
                error_code: error_code.unwrap_or_default(),
                error_message: message.map(Cow::Owned),
            }
        };
        AlterUserScramCredentialsResponse {
            results: self.0.iter().map(result).collect(),
            ..Default::default()
        }
    }
}

fn described(name: &str, user: &User) -> DescribeUserScramCredentialsResult<'static> {
    let info = |(&mechanism, stored_credentials): (&Mechanism, &Credentials)| CredentialInfo {
        mechanism: number_of(mechanism).cast_signed(),
        iterations: stored_credentials.iterations().cast_signed(),
    };
    DescribeUserScramCredentialsResult {
        user: Cow::Owned(name.to_owned()),
        credential_infos: user.logins.iter().map(info).collect(),
        ..Default::default()
    }
}

/// Parses the mechanism of a credential change. Errors use Kafka's wording.
fn mechanism(name: &str, number: i8) -> Result<Mechanism, Refused> {
    if name.is_empty() {
        return Err(Refused::new(KafkaError::UnacceptableCredential, "Username must not be empty"));
    }
    mechanism_of(number.cast_unsigned())
        .ok_or_else(|| Refused::new(KafkaError::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))
}

/// Derives the stored credentials from a password that the client has salted.
fn stored_credentials(upsertion: &ScramCredentialUpsertion<'_>) -> Result<CredentialChange, Refused> {
    let mechanism = mechanism(upsertion.name, upsertion.mechanism)?;
    let iterations = u32::try_from(upsertion.iterations).unwrap_or_default();
    let refuse = |problem| Refused::new(KafkaError::UnacceptableCredential, problem);
    if iterations < ITERATIONS_MIN {
        return Err(refuse("Too few iterations"));
    }
    if iterations > ITERATIONS_MAX {
        return Err(refuse("Too many iterations"));
    }
    if upsertion.salt.is_empty() || upsertion.salt.len() > SALT_BYTES_MAX {
        return Err(refuse("The salt is missing or too long"));
    }
    let salted = SaltedPassword::from_bytes(mechanism, upsertion.salted_password.to_vec());
    let stored_credentials = salted
        .and_then(|salted| Credentials::of_salted(mechanism, &salted, upsertion.salt.to_vec(), iterations));
    stored_credentials
        .map(|stored_credentials| (mechanism, Some(stored_credentials)))
        .ok_or_else(|| refuse("The salted password has the wrong length for the mechanism"))
}

/// Adds `change` to a user's changes. Each mechanism may be changed only once.
fn with(
    mut changes: Vec<CredentialChange>,
    change: CredentialChange,
) -> Result<Vec<CredentialChange>, Refused> {
    if changes.iter().any(|(mechanism, _)| *mechanism == change.0) {
        let problem = "A user credential cannot be altered twice in the same request";
        return Err(Refused::new(KafkaError::DuplicateResource, problem));
    }
    changes.push(change);
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::alter_user_scram_credentials::ScramCredentialDeletion;
    use ringmain_wire::kafka::describe_user_scram_credentials::UserName;

    use super::*;
    use crate::kafka::testing::Client;

    const SALTED: [u8; 64] = [7; 64];

    /// A user's name, error code and credentials (mechanism and iterations).
    type Described = (String, KafkaError, Vec<(i8, i32)>);

    fn upsertion(name: &str, mechanism: i8) -> ScramCredentialUpsertion<'_> {
        let salted_password = if mechanism == 1 { &SALTED[..32] } else { &SALTED };
        ScramCredentialUpsertion { name, mechanism, iterations: 4_096, salt: b"salt", salted_password }
    }

    fn alter(
        client: &mut Client,
        deletions: Vec<ScramCredentialDeletion<'_>>,
        upsertions: Vec<ScramCredentialUpsertion<'_>>,
    ) -> Vec<KafkaError> {
        let reply = client.send_request(&AlterUserScramCredentialsRequest { deletions, upsertions });
        let response: AlterUserScramCredentialsResponse<'_> = reply.read();
        response.results.iter().map(|result| result.error_code).collect()
    }

    fn describe(client: &mut Client, users: &[&str]) -> Vec<Described> {
        let users = users.iter().map(|&name| UserName { name }).collect();
        let reply = client.send_request(&DescribeUserScramCredentialsRequest { users: Some(users) });
        let response: DescribeUserScramCredentialsResponse<'_> = reply.read();
        let infos =
            |infos: &[CredentialInfo]| infos.iter().map(|info| (info.mechanism, info.iterations)).collect();
        let results = response.results.iter();
        results
            .map(|user| (user.user.clone().into_owned(), user.error_code, infos(&user.credential_infos)))
            .collect()
    }

    #[test]
    fn users_are_made_described_and_deleted_as_with_kafka() {
        let mut client = Client::new(2);
        let made =
            alter(&mut client, vec![], vec![upsertion("ann", 1), upsertion("ann", 2), upsertion("bob", 2)]);
        assert_eq!(made, [KafkaError::None; 2]);
        let bob = ("bob".to_owned(), KafkaError::None, vec![(2, 4_096)]);
        let ann = ("ann".to_owned(), KafkaError::None, vec![(1, 4_096), (2, 4_096)]);
        assert_eq!(describe(&mut client, &[]), [ann, bob.clone()]);
        assert_eq!(describe(&mut client, &["bob"]), [bob]);
        let codes: Vec<_> =
            describe(&mut client, &["bob", "eve", "bob"]).into_iter().map(|user| user.1).collect();
        assert_eq!(codes, [KafkaError::DuplicateResource, KafkaError::ResourceNotFound]);

        let gone = |name, mechanism| ScramCredentialDeletion { name, mechanism };
        assert_eq!(
            alter(&mut client, vec![gone("bob", 2), gone("eve", 1)], vec![]),
            [KafkaError::None, KafkaError::ResourceNotFound]
        );
        assert_eq!(describe(&mut client, &[]).len(), 1);
        assert!(client.node.shard(1).catalog().users().get("bob").is_none(), "every shard knows");
    }

    #[test]
    fn unusable_credentials_are_refused() {
        let mut client = Client::new(1);
        let mut code = |upsertion| alter(&mut client, vec![], vec![upsertion])[0];
        assert_eq!(code(upsertion("", 1)), KafkaError::UnacceptableCredential);
        assert_eq!(code(upsertion("ann", 3)), KafkaError::UnsupportedSaslMechanism);
        for iterations in [-1, 4_095, 16_385] {
            let upsertion = ScramCredentialUpsertion { iterations, ..upsertion("ann", 1) };
            assert_eq!(code(upsertion), KafkaError::UnacceptableCredential, "{iterations}");
        }
        for salt in [&b""[..], &[7; SALT_BYTES_MAX + 1]] {
            let upsertion = ScramCredentialUpsertion { salt, ..upsertion("ann", 1) };
            assert_eq!(code(upsertion), KafkaError::UnacceptableCredential);
        }
        let short = ScramCredentialUpsertion { salted_password: &SALTED[..9], ..upsertion("ann", 1) };
        assert_eq!(code(short), KafkaError::UnacceptableCredential);
        let twice = alter(
            &mut client,
            vec![ScramCredentialDeletion { name: "ann", mechanism: 1 }],
            vec![upsertion("ann", 1)],
        );
        assert_eq!(twice, [KafkaError::DuplicateResource]);
    }
}

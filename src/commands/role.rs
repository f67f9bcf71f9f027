//! `ringmain role …`: manages the members of roles. A role exists for as long as it has a member or an ACL.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use ringmain_access::permissions::{ANONYMOUS, ANY, Acl, AlterAcls, ROLE};
use ringmain_admin::acls::wait_for_revocations;
use ringmain_admin::documents::{RoleDocument, RolesDocument};
use ringmain_client::Client;

use crate::common::{BrokerArguments, Format};
use crate::failure::{EXIT_FAILED, Failure};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

/// The subcommands of `ringmain role`.
#[derive(Debug, Subcommand)]
pub enum RoleVerb {
    /// Add users to a role.
    #[command(after_help = "\
Examples:
  ringmain role add ops ann bob
  ringmain acl allow --role ops --operation all --cluster")]
    Add(MemberArguments),
    /// Remove users from a role.
    #[command(after_help = "\
Examples:
  ringmain role remove ops bob")]
    Remove(MemberArguments),
    /// List the roles, with their members and how many ACLs name them.
    #[command(after_help = "\
Examples:
  ringmain role list
  ringmain role list --format json")]
    List(BrokerArguments),
}

/// A role and some of its members.
#[derive(Debug, Args)]
pub struct MemberArguments {
    /// Name of the role.
    #[arg(value_name = "ROLE", value_parser = parse_name)]
    role: String,
    /// Names of the users, however they authenticate.
    #[arg(required = true, value_name = "USER", value_parser = parse_name)]
    members: Vec<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

fn parse_name(name: &str) -> Result<String, String> {
    if ["", ANY, ANONYMOUS].contains(&name) {
        Err("that name is reserved".to_owned())
    } else {
        Ok(name.to_owned())
    }
}

impl MemberArguments {
    fn acls(&self) -> Vec<Acl> {
        self.members.iter().map(|user| Acl::of_membership(&self.role, user)).collect()
    }
}

/// Runs a `role` subcommand. A change prints the role as it is afterwards.
pub fn run(verb: &RoleVerb, format: Format) -> Result<(), Failure> {
    let roles = match verb {
        RoleVerb::List(broker) => with_client(broker, async |client| list(&client).await)?,
        RoleVerb::Add(arguments) => {
            change(arguments, AlterAcls { add: arguments.acls(), ..AlterAcls::default() })?
        }
        RoleVerb::Remove(arguments) => {
            change(arguments, AlterAcls { remove: arguments.acls(), ..AlterAcls::default() })?
        }
    };
    if format == Format::Json {
        return write_document(&RolesDocument { roles });
    }
    let mut table = Table::new(&["ROLE", "ACLS", "MEMBERS"]);
    for RoleDocument { name, acls, members } in roles {
        table.row(vec![name, acls.to_string(), members.join(" ")]);
    }
    write_text(&table.render())
}

fn change(arguments: &MemberArguments, alter: AlterAcls) -> Result<Vec<RoleDocument>, Failure> {
    let name = &arguments.role;
    with_client(&arguments.broker, async |client| {
        // The list is read first, because the change may take the caller's own rights away.
        let found = list(&client).await?.into_iter().find(|role| role.name == *name);
        let mut role =
            found.unwrap_or_else(|| RoleDocument { name: name.clone(), acls: 0, members: Vec::new() });
        if let Some(Acl { name: user, .. }) =
            alter.remove.iter().find(|acl| !role.members.contains(&acl.name))
        {
            wait_for_revocations(&client).await?;
            let message = format!("{user:?} is not a member of role {name:?}");
            return Err(Failure::from_message(EXIT_FAILED, "unknown_member", &message)
                .hint("see `ringmain role list`"));
        }
        client.alter_acls(alter.request()).await?;
        role.members.retain(|member| !arguments.members.contains(member));
        role.members.extend(alter.add.iter().map(|acl| acl.name.clone()));
        role.members.sort();
        role.members.dedup();
        Ok(vec![role])
    })
}

async fn list(client: &Client) -> Result<Vec<RoleDocument>, Failure> {
    let mut roles = BTreeMap::new();
    for acl in client.list_acls().await?.acls.into_iter().filter_map(|entry| Acl::parse(entry).ok()) {
        let Some(name) = acl.principal.strip_prefix(ROLE).map(str::to_owned) else { continue };
        let role = roles.entry(name.clone()).or_insert(RoleDocument { name, acls: 0, members: Vec::new() });
        match acl.membership() {
            Some((_, user)) => role.members.push(user.to_owned()),
            None => role.acls += 1,
        }
    }
    Ok(roles.into_values().collect())
}

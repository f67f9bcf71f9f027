//! `user list`: lists users.

use clap::Args;
use ringmain_admin::documents::UsersDocument;

use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain user list
  ringmain user list --format json")]
pub struct ListArguments {
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints the users, ordered by name.
pub(super) fn run(arguments: &ListArguments, format: Format) -> Result<(), Failure> {
    let users = with_client(&arguments.broker, async |client| Ok(client.list_users().await?))?;
    let document = UsersDocument::new(users);
    match format {
        Format::Json => write_document(&document),
        Format::Text => write_text(&table(&document).render()),
    }
}

fn table(document: &UsersDocument) -> Table {
    let mut table = Table::new(&["NAME", "RIGHTS", "LOGINS"]);
    for user in &document.users {
        let rights = if user.superuser { "all" } else { "-" };
        let logins = if user.logins.is_empty() { "-".to_owned() } else { user.logins.join(", ") };
        table.row(vec![user.name.clone(), rights.to_owned(), logins]);
    }
    table
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::users::{LoginDescription, UserDescription};

    use super::*;

    #[test]
    fn the_document_and_the_table_say_the_same() {
        let login = |mechanism| LoginDescription { mechanism, iterations: 4_096 };
        let user = |name: &str, is_super, logins| UserDescription { name: name.to_owned(), is_super, logins };
        let document = UsersDocument::new(vec![
            user("ann", true, vec![login(1), login(2)]),
            user("bob", false, vec![login(2)]),
        ]);
        assert_eq!(
            table(&document).render(),
            "NAME  RIGHTS  LOGINS\nann   all     SCRAM-SHA-256, SCRAM-SHA-512\nbob   -       SCRAM-SHA-512\n"
        );
        assert_eq!(
            serde_json::to_string(&document).expect("written"),
            "{\"users\":[{\"name\":\"ann\",\"superuser\":true,\"logins\":[\"SCRAM-SHA-256\",\"SCRAM-SHA-512\"]},\
             {\"name\":\"bob\",\"superuser\":false,\"logins\":[\"SCRAM-SHA-512\"]}]}"
        );
    }
}

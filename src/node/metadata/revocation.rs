//! Ends the sessions and waiting fetches that rely on rights or names which a metadata change revokes.

use ringmain_access::login::Demand;
use ringmain_access::users::TOKEN_PREFIX;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::runtime_settings::Update;
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::Effects;

use crate::host::ShardHost;
use crate::host::connection::Connection;
use crate::host::mail::Mail;

/// Call this just before `change` is applied to the catalog.
pub(super) fn revoke(host: &mut ShardHost, change: &Record, effects: &mut Effects<Mail>) {
    if let Some(topic) = super::renames::renamed_by(&host.state.catalog, change) {
        host.state.renamed.push(topic);
        host.state.timers.wake(Task::RefreshStart);
        host.disconnect(|connection| connection.has_resolved_topics, effects);
    }
    match change {
        Record::SetUser { name, user, .. } => {
            let Some(before) = host.state.catalog.users().get(name) else { return };
            // If this deletes the last user, none is created again before a restart.
            host.access.login_manager.logins.awaits_first_user = false;
            let has_other_password = before.logins != user.logins;
            cancel_fetches(host, Some(name), effects);
            if let Some(name) = name.strip_prefix(TOKEN_PREFIX) {
                cancel_fetches(host, Some(name), effects);
            }
            if has_other_password {
                host.access
                    .login_manager
                    .logins
                    .impersonation
                    .iter()
                    .for_each(|it| it.note_password_change());
                // Certificate authentication does not depend on the stored user record.
                let is_its = |connection: &Connection| {
                    connection.admission.session.is_some()
                        && connection.client().user.as_deref() == Some(name)
                };
                host.disconnect(is_its, effects);
            }
        }
        Record::DeleteUser(deletion) => {
            for part in host.state.catalog.user_deletion(deletion) {
                revoke(host, &part, effects);
            }
        }
        Record::AlterAcls(alter) => {
            let only_permits = alter.remove.is_empty()
                && alter.trial.is_none()
                // A role may be denied something.
                && !alter.adds_member()
                && alter.add.iter().all(|acl| acl.is_allowed);
            if !only_permits && host.access.login_manager.logins.demand != Demand::Off {
                cancel_fetches(host, None, effects);
            }
        }
        Record::Settings(updates) if updates.iter().any(Update::changes_rights) => {
            cancel_fetches(host, None, effects);
        }
        _ if (change.may_add_originals() || change.may_change_mirrored_rights())
            && host.access.login_manager.logins.demand != Demand::Off =>
        {
            cancel_fetches(host, None, effects);
        }
        _ => {}
    }
}

/// Completes the running fetches of `user`, or of all clients, without records. Their clients fetch again and are re-authorized.
fn cancel_fetches(host: &mut ShardHost, user: Option<&str>, effects: &mut Effects<Mail>) {
    let mut fetches = Vec::new();
    for connection in host.clients.connections.values_mut() {
        if let Some(fetch) = connection.fetch()
            && (user.is_none() || connection.client().user.as_deref() == user)
        {
            connection.admission.is_fetch_revoked = true;
            fetches.push(fetch);
        }
    }
    fetches.into_iter().for_each(|fetch| host.expedite_fetch(fetch, effects));
}

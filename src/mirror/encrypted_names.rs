//! Copies the names that encrypted topics have had at the source. After a promotion, their producers would create them here in plaintext.

use ringmain_metadata::controller::{Command, check_name};
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::trash::FORMER_ENCRYPTED_TOPIC;
use ringmain_wire::kafka::describe_configs::DescribeConfigsResponse;

use crate::controller::NAMES_PER_COMMAND;
use crate::service::local_name;
use crate::source::{Client, Metadata};
use crate::topics::Plan;
use crate::{Result, Service};

impl Service<'_> {
    pub(crate) async fn copy_encrypted_names(
        &self,
        client: &mut Client,
        (mirror, metadata): (&Mirror, &Metadata),
        plan: &Plan,
    ) -> Result<()> {
        let any = Vec::from_iter(plan.topics.first().filter(|_| mirror.scratch.is_none()));
        let (filter, prefix) = (Filter::of_topics(mirror)?, &mirror.options.prefix);
        // Two clusters that mirror each other would add their prefixes without end.
        let is_selected = |name: &&str| filter.matches(name) && (prefix.is_empty() || !name.contains(prefix));
        let mut names = Vec::new();
        for reply in self.describe_topics(client, metadata, &any, Some(&[FORMER_ENCRYPTED_TOPIC])).await? {
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            let listed =
                results.iter().flat_map(|it| &it.configs).filter(|it| it.name == FORMER_ENCRYPTED_TOPIC);
            let selected = listed.filter_map(|it| it.value.as_deref()).filter(is_selected);
            names.extend(
                selected.map(|name| local_name(mirror, name)).filter(|name| check_name(name).is_ok()),
            );
        }
        // Without a key, a remembered name would keep the mirror from copying a later plaintext topic of that name.
        if names.is_empty() || !self.host.can_encrypt().await {
            return Ok(());
        }
        let names = self.host.catalog().unknown_encrypted_names(names);
        for names in names.chunks(NAMES_PER_COMMAND) {
            self.submit_for(mirror, Command::Restore(RestoreChange::RememberEncrypted(names.to_vec())))
                .await?;
        }
        Ok(())
    }
}

//! Quotas: what becomes of some, and which there are.

use ringmain_shard::effect::Effects;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::quotas::{QuotaEntry, QuotasResponse};

use super::Form;
use crate::access::quotas::{AlterQuota, Entity, entry};
use crate::groups::Allowance;
use crate::host::ShardHost;
use crate::host::connection::Segment;
use crate::host::dispatch::Flow;
use crate::host::long_answers::LongAnswer;
use crate::host::mail::Mail;
use crate::host::requester::Requester;
use crate::metadata::controller::Command;

/// A list in the making.
#[derive(Debug)]
struct Told {
    form: Form,
    last: Option<Entity>,
    quotas: Vec<QuotaEntry>,
}

impl ShardHost {
    pub(super) fn native_alter_quota(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(request) = self.decode::<QuotaEntry>(from, frame) else { return Flow::Next };
        match AlterQuota::parse(&request) {
            Ok(alter) => {
                let commands = [Command::AlterQuota(alter)].into();
                self.ask_controller(from, Form::of(frame).into(), commands, effects)
            }
            Err(problem) => {
                let header = frame.header;
                self.refuse(from, header.api, header.correlation, ErrorCode::InvalidRequest, &problem);
                Flow::Next
            }
        }
    }

    pub(super) fn native_list_quotas(&mut self, from: &Requester, frame: &Frame<'_>) -> Flow {
        self.answer_in_pieces(from, Told { form: Form::of(frame), last: None, quotas: Vec::new() })
    }
}

impl LongAnswer for Told {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            left.spend(1);
            let Some((entity, limits)) = host.catalog.quotas().after(self.last.as_ref()).next() else {
                let quotas = core::mem::take(&mut self.quotas);
                return Some(vec![Segment::made(self.form.encode(&QuotasResponse { quotas }))]);
            };
            self.quotas.push(entry(entity, limits.iter().map(|(&key, &rate)| (key, Some(rate)))));
            self.last = Some(entity.clone());
        }
        None
    }

    fn bytes(&self) -> usize {
        self.quotas.len() * size_of::<QuotaEntry>()
    }
}

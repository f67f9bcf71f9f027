//! The native API of the schema registry. The shard authorizes and audits a request, and a background service carries it out.

use ringmain_access::audit::Description;
use ringmain_node::host::audit::PendingChange;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_schemas::registry::{Error, Request};
use ringmain_service::port::AdminRequest;
use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};

use super::registry::{Call, apis};
use super::{NativeHeader, decode, reply};

apis! {
    SchemaRegistry => Named, Audited, |host, call| {
        let Call { from, frame, .. } = call;
        let Some(request) = decode(&mut host.clients, from, frame) else { return Flow::Next };
        let change = match authorize(host.authorizer(), &call, &request) {
            Ok(parsed) => PendingChange::begin(host, from, || parsed.describe_change().map(Description::new)),
            Err(error) => return reply(&mut host.clients, from, frame, &RegistryResponse::from(error)),
        };
        let request = AdminRequest::Schemas(request, host.authorizer().evaluator().subject_filter(from));
        if let Some((connection, services)) = host.clients.connections.get_mut(&from.connection).zip(host.state.services.as_mut()) {
            services.submit(host.state.identity.shard, request, (connection.reserve_response(), NativeHeader::of(frame), change));
        }
        Flow::Next
    };
}

fn authorize(
    authorizer: Authorizer<'_>,
    call: &Call<'_>,
    request: &RegistryRequest,
) -> Result<Request, Error> {
    let request = Request::parse(request.clone())?;
    if let Some((operation, resource)) = request.permission()
        && let resource = authorizer
            .evaluator()
            .denied_topic_of(call.from, operation, request.subject())
            .unwrap_or(resource)
        && !authorizer.permits(call.from, &call.api, operation, resource)
    {
        return Err(Error::new(40301, authorizer.evaluator().explain(call.from, operation, resource)));
    }
    if authorizer.state.services.is_none()
        || authorizer.evaluator().is_strict() && authorizer.withholds_records(call.from)
    {
        return Err(Error::new(Error::STORAGE, "This node cannot serve the registry now; try another"));
    }
    Ok(request)
}

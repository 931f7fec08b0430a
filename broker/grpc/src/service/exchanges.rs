//! `Exchanges`: routing and publishing through any broker.

use std::sync::Arc;

use tidemill_broker_core::{
    BrokerSlot, Exchanges as Core, RequestContext, RequestError,
    api::{
        exchanges::ExchangeDeletion,
        policies::{HostChange, InvalidPolicy},
    },
};
use tidemill_proto::v1::{self, exchanges_server::Exchanges};
use tonic::{Request, Response, Status};

use super::dispatch::{Reply, listed};
use crate::{
    context,
    convert::{exchange, messages::status, optional},
};

/// The service.
pub(crate) struct ExchangesService(pub(crate) BrokerSlot);

impl ExchangesService {
    fn begin<Q>(&self, request: Request<Q>) -> Result<(&Arc<Core>, RequestContext, Q), Status> {
        Ok((self.0.get().map_err(status)?.exchanges(), context::of_admin(&request)?, request.into_inner()))
    }

    async fn change_host(
        &self,
        ctx: &RequestContext,
        dry_run: bool,
        change: Result<HostChange, InvalidPolicy>,
    ) -> Reply<v1::RoutingResponse> {
        let change = change.map_err(|invalid| status(invalid.into()))?;
        reply(self.0.get().map_err(status)?.policies().change(ctx, change, dry_run).await.map(exchange::done))
    }
}

fn reply<R>(result: Result<R, RequestError>) -> Reply<R> {
    result.map(Response::new).map_err(status)
}

#[tonic::async_trait]
impl Exchanges for ExchangesService {
    async fn publish(
        &self,
        request: Request<v1::PublishToExchangeRequest>,
    ) -> Reply<v1::PublishToExchangeResponse> {
        let trace = context::trace(request.metadata());
        let key = crate::plain::idempotency::key_of(request.metadata());
        let (core, mut ctx, r) = self.begin(request)?;
        ctx.trace = trace;
        let messages = exchange::messages(r).map_err(status)?;
        let outcomes = core.publish_messages(&ctx, messages, key.as_deref()).await;
        reply(outcomes.map(|outcomes| exchange::published(&outcomes)))
    }

    async fn create_exchange(
        &self,
        request: Request<v1::CreateExchangeRequest>,
    ) -> Reply<v1::CreateExchangeResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let name = exchange::name("name", &r.name).map_err(status)?;
        let config = exchange::config(r.config).map_err(status)?;
        let (info, created) = core.declare_exchange(&ctx, &name, config).await.map_err(status)?;
        reply(Ok(v1::CreateExchangeResponse { exchange: Some(v1::Exchange::from(&info)), created }))
    }

    async fn describe_exchange(&self, request: Request<v1::DescribeExchangeRequest>) -> Reply<v1::Exchange> {
        let (core, ctx, r) = self.begin(request)?;
        reply(core.describe_exchange(&ctx, &r.name).await.map(|info| v1::Exchange::from(&info)))
    }

    async fn list_exchanges(
        &self,
        request: Request<v1::ListExchangesRequest>,
    ) -> Reply<v1::ListExchangesResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let broker = self.0.get().map_err(status)?;
        let page =
            async { core.list_exchanges(&ctx).await.map(|all| exchange::exchange_page(&all, &r.after)) };
        listed(broker, &ctx, broker.metadata().listing_bytes(), page).await.map_err(status)
    }

    async fn delete_exchange(
        &self,
        request: Request<v1::DeleteExchangeRequest>,
    ) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let name = exchange::name("name", &r.name).map_err(status)?;
        let deletion = ExchangeDeletion { name, uid: optional(r.claim_uid), if_unused: r.if_unused };
        reply(core.delete_exchange(&ctx, deletion, false).await.map(exchange::done))
    }

    async fn bind(&self, request: Request<v1::BindRequest>) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let binding = exchange::binding(r.binding).map_err(status)?;
        reply(core.bind(&ctx, binding, None).await.map(exchange::done))
    }

    async fn unbind(&self, request: Request<v1::UnbindRequest>) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let binding = exchange::binding(r.binding).map_err(status)?;
        reply(core.unbind(&ctx, binding).await.map(exchange::done))
    }

    async fn list_bindings(
        &self,
        request: Request<v1::ListBindingsRequest>,
    ) -> Reply<v1::ListBindingsResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let claimed_only = r.claimed_only;
        let query = exchange::query(r).map_err(status)?;
        let broker = self.0.get().map_err(status)?;
        let page = async { Ok(exchange::binding_page(core.list_bindings(&ctx, query).await?, claimed_only)) };
        listed(broker, &ctx, broker.metadata().binding_list_bytes(), page).await.map_err(status)
    }

    async fn explain_route(
        &self,
        request: Request<v1::ExplainRouteRequest>,
    ) -> Reply<v1::ExplainRouteResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let (keys, headers) = ([r.routing_key], exchange::headers(r.headers));
        let explained = core.explain_route(&ctx, &r.exchange, &keys, &headers).await;
        reply(explained.map(|explained| exchange::explanation(&explained)))
    }

    async fn apply_exchange(&self, request: Request<v1::ApplyExchangeRequest>) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let dry_run = r.dry_run;
        let spec = exchange::spec(r).map_err(status)?;
        reply(core.apply_exchange(&ctx, spec, dry_run).await.map(exchange::done))
    }

    async fn release_exchange(
        &self,
        request: Request<v1::ReleaseExchangeRequest>,
    ) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let name = exchange::name("name", &r.name).map_err(status)?;
        reply(core.release_exchange(&ctx, name, r.claim_uid).await.map(exchange::done))
    }

    async fn apply_bindings(&self, request: Request<v1::ApplyBindingsRequest>) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let destination = exchange::destination(r.destination.as_ref()).map_err(status)?;
        let claim = r.claim.map(exchange::claim);
        let claim = claim.ok_or_else(|| status(RequestError::missing("claim", "a uid and an owner")))?;
        let bindings: Result<Vec<_>, _> = r.bindings.into_iter().map(Some).map(exchange::binding).collect();
        let applied = core.apply_bindings(&ctx, (destination, claim), bindings.map_err(status)?, r.dry_run);
        reply(applied.await.map(exchange::done))
    }

    async fn release_bindings(
        &self,
        request: Request<v1::ReleaseBindingsRequest>,
    ) -> Reply<v1::RoutingResponse> {
        let (core, ctx, r) = self.begin(request)?;
        let destination = exchange::destination(r.destination.as_ref()).map_err(status)?;
        reply(core.release_bindings(&ctx, destination, r.claim_uid).await.map(exchange::done))
    }

    async fn list_policies(
        &self,
        request: Request<v1::ListPoliciesRequest>,
    ) -> Reply<v1::ListPoliciesResponse> {
        let (broker, ctx) = (self.0.get().map_err(status)?, context::of_admin(&request)?);
        let list = broker.policies().list_policies(&ctx);
        listed(broker, &ctx, broker.metadata().policy_list_bytes(), list).await.map_err(status)
    }

    async fn apply_policy(&self, request: Request<v1::ApplyPolicyRequest>) -> Reply<v1::RoutingResponse> {
        let (_, ctx, r) = self.begin(request)?;
        let given = r.policy.ok_or_else(|| status(RequestError::missing("policy", "a policy")))?;
        self.change_host(&ctx, r.dry_run, given.try_into()).await
    }

    async fn delete_policy(&self, request: Request<v1::DeletePolicyRequest>) -> Reply<v1::RoutingResponse> {
        let (_, ctx, r) = self.begin(request)?;
        self.change_host(&ctx, r.dry_run, Ok(r.into())).await
    }

    async fn apply_virtual_host(
        &self,
        request: Request<v1::ApplyVirtualHostRequest>,
    ) -> Reply<v1::RoutingResponse> {
        let (_, ctx, r) = self.begin(request)?;
        let given =
            r.virtual_host.ok_or_else(|| status(RequestError::missing("virtual_host", "a virtual host")))?;
        self.change_host(&ctx, r.dry_run, given.try_into()).await
    }

    async fn delete_virtual_host(
        &self,
        request: Request<v1::DeleteVirtualHostRequest>,
    ) -> Reply<v1::RoutingResponse> {
        let (_, ctx, r) = self.begin(request)?;
        self.change_host(&ctx, r.dry_run, Ok(r.into())).await
    }
}

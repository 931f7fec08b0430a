//! `Consumer`: reads by partition and offset.

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot, Patience,
    api::{FetchStreamRequest, FetchStreamResponse},
    limits,
};
use tidemill_proto::{
    direct,
    v1::{self, consumer_server::Consumer},
};
use tonic::{Request, Response, Status, Streaming};

use super::dispatch::{Reply, call, for_each_decoded};
use crate::{
    charged::Charges,
    context,
    convert::{error, fetch},
};

/// The service.
pub(crate) struct ConsumerService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Consumer for ConsumerService {
    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Reply<v1::FetchResponse> {
        let (broker, ctx) = (self.0.get().map_err(error::status)?, context::of(&request)?);
        let request = fetch::request(request.into_inner()).map_err(error::status)?;
        let found = broker
            .reads()
            .fetch_paced(&ctx, request, Patience::Until(ctx.deadline))
            .await
            .map_err(error::status)?;
        let message =
            v1::FetchResponse { partitions: found.partitions.into_iter().map(fetch::fetched).collect() };
        let charges = Charges::default();
        charges.add(found.charge);
        let mut response = direct::answer(v1::FetchResponse::default(), futures::stream::iter([message]));
        response.extensions_mut().insert(charges);
        Ok(response)
    }

    type FetchStreamStream = BoxStream<'static, Result<v1::FetchStreamResponse, Status>>;

    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Reply<Self::FetchStreamStream> {
        let (broker, ctx) = (self.0.get().map_err(error::status)?, context::of(&request)?);
        let decode = |r: v1::FetchStreamRequest| {
            Ok(FetchStreamRequest {
                fetch: r.fetch.map(fetch::request).transpose()?,
                credit_bytes: r.credit_bytes,
            })
        };
        let charges = Charges::default();
        let pending = charges.clone();
        let encode = move |r: FetchStreamResponse| {
            pending.add(r.charge);
            v1::FetchStreamResponse {
                fetch: r.fetch,
                partitions: r.partitions.into_iter().map(fetch::fetched).collect(),
            }
        };
        let requests =
            request.into_inner().map(move |r| r.map_err(|s| error::broken_stream(&s)).and_then(decode));
        let responses = broker.reads().fetch_stream(&ctx, requests.boxed());
        let mut response =
            Response::new(responses.map(move |r| r.map(&encode).map_err(error::status)).boxed());
        response.extensions_mut().insert(charges);
        Ok(response)
    }

    async fn list_offsets(&self, request: Request<v1::ListOffsetsRequest>) -> Reply<v1::ListOffsetsResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let list = ("partitions", limits::MAX_LIST_OFFSETS);
            let found = for_each_decoded(list, &r.partitions, fetch::offset_query, |q| {
                broker.reads().list_offsets(&ctx, q)
            })
            .await?;
            let offsets =
                r.partitions.into_iter().zip(found).map(|(query, found)| fetch::listed_offset(query, found));
            Ok(v1::ListOffsetsResponse { offsets: offsets.collect() })
        })
        .await
    }
}

//! Exchanges and their bindings.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_proto::{
    convert::code_of,
    v1::{self, exchanges_client::ExchangesClient},
};
use tidemill_types::{ErrorCode, Subcode};
use tonic::{Request, Response, Status};

use crate::{Client, ClientError, connection::Connection, epoch::Epoch, subcode};

/// Where a published message went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Routed {
    /// Every queue and topic that it matches has a copy.
    Stored,
    /// It reached no queue or topic, and was not stored.
    Unroutable,
}

/// Manages exchanges and publishes through them, on any broker. Each method retries within the client's timeout, and returns the
/// broker's error or `DEADLINE_EXCEEDED` otherwise.
///
/// A change returns whether there was anything to do. After a retry that can be `false`, although this call made the change.
///
/// ```no_run
/// # async fn f(client: tidemill_client::Client) -> Result<(), tidemill_client::ClientError> {
/// use tidemill_client::{Routed, v1};
///
/// let exchanges = client.exchanges();
/// exchanges.create("events", v1::ExchangeConfig { kind: "topic".into(), ..Default::default() }).await?;
/// let destination = Some(v1::Destination { kind: "queue".into(), name: "jobs".into() });
/// let binding = v1::Binding { source: "events".into(), destination, key: "image.#".into(), ..Default::default() };
/// exchanges.bind(binding).await?;
///
/// let message = v1::RoutedMessage { routing_key: "image.png".into(), body: "a.png".into(), ..Default::default() };
/// for result in exchanges.publish("events", vec![message]).await? {
///     assert_eq!(result?, Routed::Stored);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Exchanges {
    client: Client,
    epoch: Epoch,
}

impl Client {
    /// Exchanges and their bindings.
    #[must_use]
    pub fn exchanges(&self) -> Exchanges {
        Exchanges { client: self.clone(), epoch: Epoch::default() }
    }
}

fn outcome(what: &str, result: &v1::RoutedResult) -> Result<Routed, ClientError> {
    let Some(error) = &result.error else {
        return Ok(if result.routed { Routed::Stored } else { Routed::Unroutable });
    };
    let error = ClientError::from_item(what, error);
    Err(ClientError { message: subcode::attach(error.message, Subcode::from_wire(&result.subcode)), ..error })
}

impl Exchanges {
    /// Makes every change fail with `STALE_OPERATOR_EPOCH` once another operator has acquired a later epoch.
    #[must_use]
    pub fn with_operator_epoch(mut self, epoch: u64) -> Self {
        self.epoch = Epoch(Some(epoch));
        self
    }

    /// Publishes messages in order, and returns one result for each. A message with an error may have reached some of its
    /// destinations. A retry after a lost response can store messages twice.
    pub fn publish<'a>(
        &'a self,
        exchange: &'a str,
        messages: Vec<v1::RoutedMessage>,
    ) -> BoxFuture<'a, Result<Vec<Result<Routed, ClientError>>, ClientError>> {
        Box::pin(async move {
            let what = format!("publish to exchange {exchange}");
            let request = v1::PublishToExchangeRequest { exchange: exchange.to_owned(), messages };
            let response =
                self.call(&what, request, |mut stub, r| async move { stub.publish(r).await }).await?;
            Ok(response.results.iter().map(|result| outcome(&what, result)).collect())
        })
    }

    /// Creates an exchange. It fails with the subcode `EXCHANGE_EXISTS` if the exchange exists with another configuration.
    pub fn create<'a>(
        &'a self,
        name: &'a str,
        config: v1::ExchangeConfig,
    ) -> BoxFuture<'a, Result<v1::CreateExchangeResponse, ClientError>> {
        Box::pin(async move {
            let what = format!("create exchange {name}");
            let request = v1::CreateExchangeRequest { name: name.to_owned(), config: Some(config) };
            self.call(&what, request, |mut stub, r| async move { stub.create_exchange(r).await }).await
        })
    }

    /// One exchange. It fails with the subcode `UNKNOWN_EXCHANGE` if there is none.
    pub fn describe<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<v1::Exchange, ClientError>> {
        Box::pin(async move {
            let what = format!("describe exchange {name}");
            let request = v1::DescribeExchangeRequest { name: name.to_owned() };
            self.call(&what, request, |mut stub, r| async move { stub.describe_exchange(r).await }).await
        })
    }

    /// All exchanges in order of name.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<v1::Exchange>, ClientError>> {
        Box::pin(async move {
            let mut all = Vec::<v1::Exchange>::new();
            loop {
                let after = all.last().map(|exchange| exchange.name.clone()).unwrap_or_default();
                let request = v1::ListExchangesRequest { after };
                let page =
                    self.call("list exchanges", request, |mut stub, r| async move {
                        stub.list_exchanges(r).await
                    })
                    .await?;
                let is_last = !page.more || page.exchanges.is_empty();
                all.extend(page.exchanges);
                if is_last {
                    return Ok(all);
                }
            }
        })
    }

    /// Deletes an exchange with its incoming and outgoing bindings, if it exists.
    pub fn delete(&self, request: v1::DeleteExchangeRequest) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let what = format!("delete exchange {}", request.name);
            let done = self.call(&what, request, |mut stub, r| async move { stub.delete_exchange(r).await });
            Ok(done.await?.changed)
        })
    }

    /// Adds a binding. Every message that is published after the call is routed with it.
    pub fn bind(&self, binding: v1::Binding) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let request = v1::BindRequest { binding: Some(binding) };
            Ok(self.call("bind", request, |mut stub, r| async move { stub.bind(r).await }).await?.changed)
        })
    }

    /// Removes the binding that has exactly these fields, if there is one.
    pub fn unbind(&self, binding: v1::Binding) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let request = v1::UnbindRequest { binding: Some(binding) };
            Ok(self.call("unbind", request, |mut stub, r| async move { stub.unbind(r).await }).await?.changed)
        })
    }

    /// The bindings that `request` selects, from all pages.
    pub fn bindings(
        &self,
        mut request: v1::ListBindingsRequest,
    ) -> BoxFuture<'_, Result<Vec<v1::ListedBinding>, ClientError>> {
        Box::pin(async move {
            let mut all = Vec::new();
            loop {
                let page = self
                    .call("list bindings", request.clone(), |mut stub, r| async move {
                        stub.list_bindings(r).await
                    })
                    .await?;
                all.extend(page.bindings);
                if page.next_page_token.is_empty() {
                    return Ok(all);
                }
                request.page_token = page.next_page_token;
            }
        })
    }

    /// Where a message would go now. Nothing is published.
    pub fn explain(
        &self,
        request: v1::ExplainRouteRequest,
    ) -> BoxFuture<'_, Result<v1::ExplainRouteResponse, ClientError>> {
        Box::pin(async move {
            let what = format!("route through exchange {}", request.exchange);
            self.call(&what, request, |mut stub, r| async move { stub.explain_route(r).await }).await
        })
    }

    /// Creates, updates or adopts an exchange to match its desired state. It fails with `CONFLICT` if the exchange has another
    /// version than the request names.
    pub fn apply(&self, request: v1::ApplyExchangeRequest) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let what = format!("apply exchange {}", request.name);
            let done = self.call(&what, request, |mut stub, r| async move {
                match stub.apply_exchange(r).await {
                    // The same version would conflict again, so this must not be retried.
                    Err(status) if code_of(&status).is_some_and(|(code, _)| code == ErrorCode::Conflict) => {
                        Ok(Response::new(Err(status)))
                    }
                    other => other.map(|response| response.map(Ok)),
                }
            });
            let response = done.await?.map_err(|status| ClientError::from_status(&what, &status))?;
            Ok(response.changed)
        })
    }

    /// Releases the claim on an exchange, which stays.
    pub fn release(&self, request: v1::ReleaseExchangeRequest) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let what = format!("release exchange {}", request.name);
            let done = self.call(&what, request, |mut stub, r| async move { stub.release_exchange(r).await });
            Ok(done.await?.changed)
        })
    }

    /// Replaces the bindings that a claim holds on one destination.
    pub fn apply_bindings(
        &self,
        request: v1::ApplyBindingsRequest,
    ) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let done = self
                .call("apply bindings", request, |mut stub, r| async move { stub.apply_bindings(r).await });
            Ok(done.await?.changed)
        })
    }

    /// Releases the claims on the bindings to one destination. The bindings stay.
    pub fn release_bindings(
        &self,
        request: v1::ReleaseBindingsRequest,
    ) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let done = self.call("release bindings", request, |mut stub, r| async move {
                stub.release_bindings(r).await
            });
            Ok(done.await?.changed)
        })
    }

    pub(crate) async fn call<
        Q: Clone + Sync,
        R: Send + 'static,
        A: Future<Output = Result<Response<R>, Status>> + Send,
    >(
        &self,
        what: &str,
        request: Q,
        method: impl Fn(ExchangesClient<Connection>, Request<Q>) -> A + Sync,
    ) -> Result<R, ClientError> {
        self.client
            .call_any_patiently(what, Duration::ZERO, |call| {
                method(call.exchanges(), self.epoch.request(&call, request.clone()))
            })
            .await
    }
}

//! Exchanges and their bindings.

use tidemill_proto::{convert::code_of, v1};
use tidemill_types::{ErrorCode, Subcode};
use tonic::Response;

use crate::{
    Client, ClientError,
    call::{Reply, rpc},
    epoch::Epoch,
    subcode,
};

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
    pub(crate) client: Client,
    pub(crate) epoch: Epoch,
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
    ) -> Reply<'a, Vec<Result<Routed, ClientError>>> {
        Box::pin(async move {
            let what = format!("publish to exchange {exchange}");
            let request = v1::PublishToExchangeRequest { exchange: exchange.to_owned(), messages };
            let response =
                self.client.call_patiently(&what, rpc!(self.epoch, exchanges.publish(request))).await?;
            Ok(response.results.iter().map(|result| outcome(&what, result)).collect())
        })
    }

    /// Creates an exchange. It fails with the subcode `EXCHANGE_EXISTS` if the exchange exists with another configuration.
    pub fn create<'a>(
        &'a self,
        name: &'a str,
        config: v1::ExchangeConfig,
    ) -> Reply<'a, v1::CreateExchangeResponse> {
        let what = format!("create exchange {name}");
        let request = v1::CreateExchangeRequest { name: name.to_owned(), config: Some(config) };
        self.client.call_patiently(what, rpc!(self.epoch, exchanges.create_exchange(request)))
    }

    /// One exchange. It fails with the subcode `UNKNOWN_EXCHANGE` if there is none.
    pub fn describe<'a>(&'a self, name: &'a str) -> Reply<'a, v1::Exchange> {
        let what = format!("describe exchange {name}");
        let request = v1::DescribeExchangeRequest { name: name.to_owned() };
        self.client.call_patiently(what, rpc!(self.epoch, exchanges.describe_exchange(request)))
    }

    /// All exchanges in order of name.
    pub fn list(&self) -> Reply<'_, Vec<v1::Exchange>> {
        Box::pin(async move {
            let mut all = Vec::<v1::Exchange>::new();
            loop {
                let after = all.last().map(|exchange| exchange.name.clone()).unwrap_or_default();
                let list = rpc!(self.epoch, exchanges.list_exchanges(v1::ListExchangesRequest { after }));
                let page = self.client.call_patiently("list exchanges", list).await?;
                let is_last = !page.more || page.exchanges.is_empty();
                all.extend(page.exchanges);
                if is_last {
                    return Ok(all);
                }
            }
        })
    }

    /// Deletes an exchange with its incoming and outgoing bindings, if it exists.
    pub fn delete(&self, request: v1::DeleteExchangeRequest) -> Reply<'_, bool> {
        let what = format!("delete exchange {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, exchanges.delete_exchange(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Adds a binding. Every message that is published after the call is routed with it.
    pub fn bind(&self, binding: v1::Binding) -> Reply<'_, bool> {
        let request = v1::BindRequest { binding: Some(binding) };
        let response = self.client.call_patiently("bind", rpc!(self.epoch, exchanges.bind(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Removes the binding that has exactly these fields, if there is one.
    pub fn unbind(&self, binding: v1::Binding) -> Reply<'_, bool> {
        let request = v1::UnbindRequest { binding: Some(binding) };
        let response = self.client.call_patiently("unbind", rpc!(self.epoch, exchanges.unbind(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// The bindings that `request` selects, from all pages.
    pub fn bindings(&self, mut request: v1::ListBindingsRequest) -> Reply<'_, Vec<v1::ListedBinding>> {
        Box::pin(async move {
            let mut all = Vec::new();
            loop {
                let list = rpc!(self.epoch, exchanges.list_bindings(request.clone()));
                let page = self.client.call_patiently("list bindings", list).await?;
                all.extend(page.bindings);
                if page.next_page_token.is_empty() {
                    return Ok(all);
                }
                request.page_token = page.next_page_token;
            }
        })
    }

    /// Where a message would go now. Nothing is published.
    pub fn explain(&self, request: v1::ExplainRouteRequest) -> Reply<'_, v1::ExplainRouteResponse> {
        let what = format!("route through exchange {}", request.exchange);
        self.client.call_patiently(what, rpc!(self.epoch, exchanges.explain_route(request)))
    }

    /// Creates, updates or adopts an exchange to match its desired state. It fails with `CONFLICT` if the exchange has another
    /// version than the request names.
    pub fn apply(&self, request: v1::ApplyExchangeRequest) -> Reply<'_, bool> {
        Box::pin(async move {
            let what = format!("apply exchange {}", request.name);
            let done = self.client.call_patiently(&what, |call| {
                let request = self.epoch.request(&call, request.clone());
                async move {
                    match call.exchanges().apply_exchange(request).await {
                        // The same version would conflict again, so this must not be retried.
                        Err(status)
                            if code_of(&status).is_some_and(|(code, _)| code == ErrorCode::Conflict) =>
                        {
                            Ok(Response::new(Err(status)))
                        }
                        other => other.map(|response| response.map(Ok)),
                    }
                }
            });
            let response = done.await?.map_err(|status| ClientError::from_status(&what, &status))?;
            Ok(response.changed)
        })
    }

    /// Releases the claim on an exchange, which stays.
    pub fn release(&self, request: v1::ReleaseExchangeRequest) -> Reply<'_, bool> {
        let what = format!("release exchange {}", request.name);
        let response =
            self.client.call_patiently(what, rpc!(self.epoch, exchanges.release_exchange(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Replaces the bindings that a claim holds on one destination.
    pub fn apply_bindings(&self, request: v1::ApplyBindingsRequest) -> Reply<'_, bool> {
        let what = "apply bindings";
        let response = self.client.call_patiently(what, rpc!(self.epoch, exchanges.apply_bindings(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Releases the claims on the bindings to one destination. The bindings stay.
    pub fn release_bindings(&self, request: v1::ReleaseBindingsRequest) -> Reply<'_, bool> {
        let what = "release bindings";
        let response =
            self.client.call_patiently(what, rpc!(self.epoch, exchanges.release_bindings(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }
}

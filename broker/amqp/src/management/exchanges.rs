//! `GET /api/exchanges`.

use std::collections::BTreeSet;

use tidemill_amqp_wire::methods::ExchangeDeclare;

use super::{
    Call, covers,
    definitions::exchange_definition,
    error::Result,
    json::JsonList,
    paging::{Page, Paging},
    route::Route,
};
use crate::{
    VirtualHost,
    arguments::{BUILT_IN_EXCHANGES, built_in_exchange, declared_exchange},
};

pub(super) const ROUTES: &[Route] =
    &[Route::list("ListExchanges", &["exchanges", "exchanges/{vhost}"], |call, input| {
        Box::pin(async move { Ok(list(call, input.selected().as_ref(), &input.query).await?.into()) })
    })];

type Listed = (VirtualHost, ExchangeDeclare);

fn name(exchange: &Listed) -> &str {
    &exchange.1.exchange
}

/// The default and built-in exchanges are listed whether they are stored or not.
pub(super) async fn list(call: Call<'_>, vhost: Option<&VirtualHost>, query: &str) -> Result<String> {
    let paging = Paging::parse(query)?;
    let stored = call.broker.exchanges().list_exchanges(call.ctx).await?;
    let declared = stored.iter().map(|exchange| declared_exchange(&exchange.record));
    let mut exchanges: Vec<Listed> = declared.filter(|(own, _)| covers(vhost, own)).collect();
    let mut vhosts: BTreeSet<String> = exchanges.iter().map(|(own, _)| own.name().to_owned()).collect();
    vhosts.insert(vhost.map_or("/", VirtualHost::name).to_owned());
    exchanges.retain(|exchange| built_in_exchange(name(exchange)).is_none());
    for own in &vhosts {
        let default =
            ExchangeDeclare { kind: "direct".to_owned(), durable: true, ..ExchangeDeclare::default() };
        let built_in = BUILT_IN_EXCHANGES.iter().filter_map(|(name, _)| built_in_exchange(name));
        exchanges.extend(built_in.chain([default]).map(|method| (VirtualHost::new(own), method)));
    }
    exchanges.sort_by(|a, b| (a.0.name(), name(a)).cmp(&(b.0.name(), name(b))));
    let (page, mut items) = (Page::select(paging.as_ref(), &mut exchanges, name)?, JsonList::default());
    for (own, method) in &exchanges {
        items.try_push(&exchange_definition(own, method))?;
    }
    Ok(page.render(items))
}

//! Filters a list by name, and cuts a page out of it.

use std::{collections::BTreeMap, ops::RangeInclusive};

use serde_json::{Value, json};
use tidemill_broker_core::api::policies::{NAME_STEPS, Pattern, Scratch};
use tidemill_broker_core::quoted;

use super::{
    error::{ApiError, Result},
    json::{JsonList, with_lists},
    reply::Reply,
};

/// These are RabbitMQ's.
const DEFAULT_PAGE_SIZE: usize = 100;
pub(super) const MAX_PAGE_SIZE: usize = 500;
const MAX_FILTER_BYTES: usize = 1024;
/// The items of a list share the steps of its filter, so that a long list cannot multiply the limit for one name.
const STEPS_PER_ITEM: usize = 2048;

/// The parameters of a request for one page.
pub(super) struct Paging {
    /// From 1.
    page: usize,
    size: usize,
    filter: Pattern,
}

/// The counts that go with the items of a page. A list without pages has none.
pub(super) struct Page(Option<Value>);

impl Paging {
    /// As in RabbitMQ, a request without `page` gets the whole list, and its other parameters are ignored.
    pub(super) fn parse(query: &str) -> Result<Option<Self>> {
        let parameters: BTreeMap<String, String> =
            form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let text = |name: &str| parameters.get(name).map(String::as_str);
        let number = |name: &str, range: RangeInclusive<usize>| -> Result<Option<usize>> {
            let Some(text) = text(name) else { return Ok(None) };
            text.parse().ok().filter(|n| range.contains(n)).map(Some).ok_or_else(|| {
                let (min, max) = (range.start(), range.end());
                ApiError::bad_request(format!("invalid {name} {}: expected {min} to {max}", quoted(text)))
            })
        };
        let Some(page) = number("page", 1..=1_000_000)? else { return Ok(None) };
        let size = number("page_size", 1..=MAX_PAGE_SIZE)?.unwrap_or(DEFAULT_PAGE_SIZE);
        let name = text("name").unwrap_or_default();
        let pattern = if text("use_regex") == Some("true") { name.to_owned() } else { regex::escape(name) };
        if name.len() > MAX_FILTER_BYTES {
            return Err(ApiError::bad_request(format!(
                "invalid name {}: it is longer than {MAX_FILTER_BYTES} bytes",
                quoted(name)
            )));
        }
        let filter = Pattern::for_names(&format!("(?i){pattern}"))
            .map_err(|why| ApiError::bad_request(format!("invalid name {}: {why}", quoted(name))))?;
        Ok(Some(Self { page, size, filter }))
    }
}

impl Page {
    /// Keeps the items of the page. `name` returns what the filter tests.
    pub(super) fn select<T>(
        paging: Option<&Paging>,
        items: &mut Vec<T>,
        name: fn(&T) -> &str,
    ) -> Result<Self> {
        let Some(Paging { page, size, filter }) = paging else { return Ok(Self(None)) };
        let total = items.len();
        let mut steps = NAME_STEPS + total * STEPS_PER_ITEM;
        let mut scratch = Scratch::default();
        let matches: std::result::Result<Vec<bool>, _> =
            items.iter().map(|item| filter.matches(name(item), &mut steps, &mut scratch)).collect();
        let mut matches =
            matches.map_err(|why| ApiError::bad_request(format!("invalid name: {why}")))?.into_iter();
        items.retain(|_| matches.next() == Some(true));
        let (filtered, start) = (items.len(), (page - 1) * size);
        let pages = filtered.div_ceil(*size);
        if start > filtered {
            return Err(ApiError::bad_request(format!("invalid page {page}: the list has {pages} pages")));
        }
        items.drain(..start);
        items.truncate(*size);
        Ok(Self(Some(json!({
            "total_count": total,
            "filtered_count": filtered,
            "item_count": items.len(),
            "page": page,
            "page_size": size,
            "page_count": pages,
        }))))
    }

    /// The response with these items.
    pub(super) fn reply(self, items: impl IntoIterator<Item = Value>) -> Result<Reply> {
        let mut list = JsonList::default();
        items.into_iter().try_for_each(|item| list.try_push(&item))?;
        let body = match self.0 {
            Some(counts) => with_lists(&counts, vec![("items", list)]),
            None => list.finish(),
        };
        Ok(body.into())
    }
}

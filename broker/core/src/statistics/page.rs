//! Searches and sorts a whole list, and cuts one page out of it.

use std::cmp::Ordering;

use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::{ListPage, ListQuery, MissingBroker},
    error::{RequestError, quoted},
};

const DEFAULT_ROWS: usize = 100;
const MAX_ROWS: usize = 1_000;
/// No name is longer.
const MAX_SEARCH_BYTES: usize = 256;

/// A value to sort by.
#[derive(Clone, Copy, Debug)]
pub(super) enum Key<'a> {
    Text(&'a str),
    Number(f64),
    Unknown,
}

impl Key<'_> {
    pub(super) fn count(count: Option<u64>) -> Self {
        count.map_or(Self::Unknown, |count| Self::Number(count as f64))
    }
}

/// A row of a list.
pub(super) trait Row {
    /// The first is the default, and orders the rows that are otherwise equal.
    const COLUMNS: &'static [&'static str];

    /// Further text columns, which can be searched but not sorted by.
    const SEARCHED: &'static [&'static str] = &[];

    /// The value of one of the columns. A search looks at all that are text.
    fn key(&self, column: &str) -> Key<'_>;
}

/// Validates a query for a list with these columns.
pub(super) fn check(query: &ListQuery, columns: &[&str]) -> Result<(), RequestError> {
    if !query.sort_by.is_empty() && !columns.contains(&query.sort_by.as_str()) {
        return Err(RequestError::invalid("query.sort_by", quoted(&query.sort_by), &columns.join(", ")));
    }
    if query.search.len() > MAX_SEARCH_BYTES {
        let allowed = format!("at most {MAX_SEARCH_BYTES} bytes");
        return Err(RequestError::invalid("query.search", quoted(&query.search), &allowed));
    }
    if query.limit > MAX_ROWS {
        let allowed = format!("1 to {MAX_ROWS}, or 0 for {DEFAULT_ROWS}");
        return Err(RequestError::invalid("query.limit", query.limit, &allowed));
    }
    Ok(())
}

/// The page that a valid query selects from the rows that the caller may see.
pub(super) fn select<T: Clone + Row>(
    ctx: &RequestContext,
    query: &ListQuery,
    rows: &[T],
    missing: Vec<MissingBroker>,
) -> ListPage<T> {
    ctx.principal().charge_work(Work::Items(rows.len()));
    let (positions, total) =
        positions(query, &[T::COLUMNS, T::SEARCHED].concat(), rows.len(), &|row, column| {
            rows[row].key(column)
        });
    let rows = positions.into_iter().map(|row| rows[row].clone()).collect();
    ListPage { rows, total, missing, incomplete: false }
}

/// The positions of the page's rows, and the number of all rows that match.
fn positions<'a>(
    query: &ListQuery,
    columns: &[&str],
    rows: usize,
    key: &dyn Fn(usize, &str) -> Key<'a>,
) -> (Vec<usize>, usize) {
    let search = query.search.to_lowercase();
    let contains = |key: Key<'_>| matches!(key, Key::Text(text) if text.to_lowercase().contains(&search));
    let first = columns.first().copied().unwrap_or_default();
    let sort_by = if query.sort_by.is_empty() { first } else { query.sort_by.as_str() };
    let mut keys = Vec::new();
    for row in 0..rows {
        if search.is_empty() || columns.iter().any(|&column| contains(key(row, column))) {
            keys.push((key(row, sort_by), key(row, first), row));
        }
    }
    keys.sort_by(|a, b| compare(a.0, b.0, query.reverse).then_with(|| compare(a.1, b.1, false)));
    let limit = if query.limit == 0 { DEFAULT_ROWS } else { query.limit };
    (keys.iter().skip(query.offset).take(limit).map(|(_, _, row)| *row).collect(), keys.len())
}

fn compare(a: Key<'_>, b: Key<'_>, reverse: bool) -> Ordering {
    let order = match (a, b) {
        (Key::Text(a), Key::Text(b)) => a.cmp(b),
        (Key::Number(a), Key::Number(b)) => b.total_cmp(&a),
        _ => return matches!(a, Key::Unknown).cmp(&matches!(b, Key::Unknown)),
    };
    if reverse { order.reverse() } else { order }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::deadline::Deadline;

    use super::*;

    impl Row for (&'static str, Option<u64>) {
        const COLUMNS: &'static [&'static str] = &["name", "lag"];

        fn key(&self, column: &str) -> Key<'_> {
            if column == "lag" { Key::count(self.1) } else { Key::Text(self.0) }
        }
    }

    fn names(query: &ListQuery) -> (String, usize) {
        let rows: [(&'static str, Option<u64>); 4] =
            [("d", Some(5)), ("a", None), ("Bc", Some(9)), ("c", Some(5))];
        let page = select(&RequestContext::system(Deadline::NONE), query, &rows, Vec::new());
        (page.rows.iter().map(|row| row.0).collect::<Vec<_>>().join(" "), page.total)
    }

    #[test]
    fn the_whole_list_is_sorted_before_it_is_cut() {
        let by_lag = || ListQuery { sort_by: "lag".into(), ..ListQuery::default() };
        assert_eq!(names(&ListQuery::default()), ("Bc a c d".to_owned(), 4));
        assert_eq!(names(&by_lag()), ("Bc c d a".to_owned(), 4));
        assert_eq!(names(&ListQuery { reverse: true, ..by_lag() }), ("c d Bc a".to_owned(), 4));
        assert_eq!(names(&ListQuery { offset: 1, limit: 2, ..by_lag() }), ("c d".to_owned(), 4));
        assert_eq!(names(&ListQuery { search: "C".into(), ..by_lag() }), ("Bc c".to_owned(), 2));
        assert_eq!(names(&ListQuery { offset: usize::MAX, ..by_lag() }), (String::new(), 4));
    }

    #[test]
    fn a_bad_query_names_its_field_and_what_is_allowed() {
        for (query, expected) in [
            (ListQuery { sort_by: "size".into(), ..ListQuery::default() }, ("query.sort_by", "name, lag")),
            (
                ListQuery { search: "x".repeat(257), ..ListQuery::default() },
                ("query.search", "at most 256 bytes"),
            ),
            (ListQuery { limit: 1_001, ..ListQuery::default() }, ("query.limit", "1 to 1000, or 0 for 100")),
        ] {
            assert_eq!(check(&query, &["name", "lag"]).unwrap_err().violation(), Some(expected));
        }
    }
}

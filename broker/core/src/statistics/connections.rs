//! The connections of all brokers, and the workers of a queue.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{CredentialName, Permission, RequestContext, Resource, permits, require_caller},
    api::{ListPage, ListQuery},
    error::RequestError,
};
use tidemill_proto::v1::ClientConnection;

use super::{
    Statistics,
    gather::Gathered,
    page::{self, Key, Row},
    report::Question,
};

/// A connection in a broker's report and as a row, with its address, user, credential and name.
const CONNECTION_BYTES: usize = 3 << 9;

impl Row for ClientConnection {
    const COLUMNS: &'static [&'static str] = &["user", "protocol", "address", "broker", "age"];
    const SEARCHED: &'static [&'static str] = &["name", "credential", "person"];

    fn key(&self, column: &str) -> Key<'_> {
        match column {
            "protocol" => Key::Text(&self.protocol),
            "address" => Key::Text(&self.address),
            "name" => Key::Text(&self.name),
            "credential" => Key::Text(&self.credential),
            "person" => Key::Text(&self.person),
            "broker" => Key::Text(&self.broker),
            "age" => Key::count(Some(self.age_ms)),
            _ => Key::Text(&self.user),
        }
    }
}

impl Statistics {
    /// An estimate of the memory that it takes to list connections or workers. It assumes that the other brokers have about as
    /// many connections as this one.
    #[must_use]
    pub fn connection_list_bytes(&self) -> usize {
        self.access.clients().total() * (1 + self.metadata.other_brokers().len()) * CONNECTION_BYTES
    }

    /// The open connections of all listeners. A caller who may not describe users sees only its own.
    ///
    /// # Errors
    /// The request is not authenticated, or the query is invalid. A broker that does not respond is named in the result.
    pub fn connections<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a ListQuery,
    ) -> BoxFuture<'a, Result<ListPage<ClientConnection>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            page::check(query, ClientConnection::COLUMNS)?;
            let gathered = self.gather(ctx.deadline, Question::Connections).await?;
            Ok(select(ctx, query, &gathered, OtherUsers::LeftOut))
        })
    }

    /// The open connections that are subscribed to a queue, or have asked it for messages in the last 15 minutes. A caller who may
    /// not describe users sees no user name but its own.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, the request is not authorized, or the query is invalid.
    pub fn workers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        query: &'a ListQuery,
    ) -> BoxFuture<'a, Result<ListPage<ClientConnection>, RequestError>> {
        Box::pin(async move {
            let (queue, queue_id) = self.queues.identify(ctx, queue).await?;
            page::check(query, ClientConnection::COLUMNS)?;
            let gathered = self.gather(ctx.deadline, Question::Workers { queue, queue_id }).await?;
            Ok(select(ctx, query, &gathered, OtherUsers::Unnamed))
        })
    }
}

/// How the connections of other users appear to a caller who may not describe users.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OtherUsers {
    LeftOut,
    Unnamed,
}

fn select(
    ctx: &RequestContext,
    query: &ListQuery,
    gathered: &Gathered,
    others: OtherUsers,
) -> ListPage<ClientConnection> {
    let sees_users = permits(ctx, Permission::Describe, Resource::User(""));
    let mut rows = Vec::new();
    for (broker, report) in &gathered.reports {
        for (index, client) in report.clients.iter().enumerate() {
            let is_visible = sees_users || client.user == ctx.principal().name();
            if is_visible || others == OtherUsers::Unnamed {
                let name = report.appended.client_names.get(index).filter(|_| is_visible);
                let credential =
                    if is_visible { report.credentials.get(index).cloned().flatten() } else { None };
                let CredentialName { id, person } = credential.unwrap_or_default();
                rows.push(ClientConnection {
                    credential: id,
                    person: person.unwrap_or_default(),
                    name: name.cloned().unwrap_or_default(),
                    broker: broker.clone(),
                    protocol: client.listener.clone(),
                    address: client.address.clone(),
                    user: if is_visible { client.user.clone() } else { String::new() },
                    tls: client.tls,
                    age_ms: client.age_ms,
                    idle_ms: client.idle_ms,
                });
            }
        }
    }
    let incomplete = !gathered.missing.is_empty();
    ListPage { incomplete, ..page::select(ctx, query, &rows, gathered.missing.clone()) }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{
        access::{ClientReport, test_users::granted},
        deadline::Deadline,
    };

    use super::*;
    use crate::statistics::report::Report;

    async fn users(grant: &str, others: OtherUsers, search: &str) -> Vec<String> {
        let ctx =
            RequestContext { principal: granted(&[grant]).await, ..RequestContext::system(Deadline::NONE) };
        let own = ctx.principal().name();
        let client = |user: &str| ClientReport {
            listener: "test".into(),
            address: "127.0.0.1:1".into(),
            user: user.into(),
            tls: true,
            age_ms: 0,
            idle_ms: None,
            name: String::new(),
            credential: None,
        };
        let mut report = Report { clients: vec![client(own), client("zed")], ..Report::default() };
        report.appended.client_names = vec!["shop".into(), "billing".into()];
        report.credentials =
            vec![None, Some(CredentialName { id: "oidc:i#7".into(), person: Some("zoe".into()) })];
        let gathered = Gathered { reports: vec![("b".into(), report)], missing: Vec::new() };
        let query = ListQuery { search: search.into(), ..ListQuery::default() };
        let rows = select(&ctx, &query, &gathered, others).rows;
        rows.into_iter().map(|row| if row.user == own { "own".to_owned() } else { row.user }).collect()
    }

    #[tokio::test]
    async fn other_users_are_named_only_with_a_grant_on_the_cluster() {
        assert_eq!(users("describe:cluster", OtherUsers::LeftOut, "").await, ["own", "zed"]);
        assert_eq!(users("read:queue:*", OtherUsers::LeftOut, "").await, ["own"]);
        assert_eq!(users("read:queue:*", OtherUsers::Unnamed, "").await, ["", "own"]);
        assert!(users("read:queue:*", OtherUsers::Unnamed, "zed").await.is_empty());
        assert_eq!(users("describe:cluster", OtherUsers::LeftOut, "billing").await, ["zed"]);
        assert!(users("read:queue:*", OtherUsers::Unnamed, "billing").await.is_empty());
        for search in ["oidc:i#7", "zoe"] {
            assert_eq!(users("describe:cluster", OtherUsers::LeftOut, search).await, ["zed"]);
            assert!(users("read:queue:*", OtherUsers::Unnamed, search).await.is_empty());
        }
    }
}

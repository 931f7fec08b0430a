//! Lists and closes the connections that have channels, on all brokers.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{
        ListenerName, Permission, RequestContext, Resource, Work, authorize, may_describe, permits,
        require_caller,
    },
    api::{ConnectionDetails, ConnectionFilter},
    audit::{Change, Outcome},
    error::RequestError,
};
use tidemill_types::ErrorCode;

use super::{
    Statistics,
    report::{CloseConnections, DescribeConnections},
};

/// The most that one broker reports, which is enough for 10,000 usual connections.
const MAX_REPORT_BYTES: usize = 4 << 20;

/// The user to whose connections the caller is restricted, unless it has `permission` on all users.
fn restriction(ctx: &RequestContext, permission: Permission) -> Option<String> {
    (!permits(ctx, permission, Resource::User(""))).then(|| ctx.principal().name().to_owned())
}

/// Joins the results of the brokers. A name is unique, so once it is found, no other broker has to respond.
fn merge<T>(
    filter: &ConnectionFilter,
    results: Vec<Result<Vec<T>, RequestError>>,
) -> Result<Vec<T>, RequestError> {
    let (mut all, mut failure) = (Vec::new(), None);
    for result in results {
        match result {
            Ok(items) => all.extend(items),
            Err(error) => failure = Some(error),
        }
    }
    failure.filter(|_| filter.name.is_none() || all.is_empty()).map_or(Ok(all), Err)
}

impl Statistics {
    /// The selected connections in order of name, with the consumers of the queues that the caller may describe. A caller who may
    /// not describe users sees only its own.
    ///
    /// # Errors
    /// The request is not authenticated, a broker does not respond, or one has too many to list.
    pub fn describe_connections<'a>(
        &'a self,
        ctx: &'a RequestContext,
        filter: &'a ConnectionFilter,
    ) -> BoxFuture<'a, Result<Vec<ConnectionDetails>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let owner = restriction(ctx, Permission::Describe);
            let request = DescribeConnections { filter: filter.clone(), owner: owner.clone() };
            let (_, mut results) = self.ask_others(ctx.deadline, request).await;
            results.push(self.describe_own(filter, owner.as_deref()));
            let mut connections = merge(filter, results)?;
            let mut items = connections.len();
            for channel in connections.iter_mut().flat_map(|connection| &mut connection.channels) {
                items += 1 + channel.consumers.len();
                channel
                    .consumers
                    .retain(|consumer| may_describe(ctx, Resource::Group(&consumer.stored_queue)));
            }
            ctx.principal().charge_work(Work::Items(items));
            connections.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(connections)
        })
    }

    /// Closes the selected connections, and returns their number. Those of other users need `manage` on the cluster.
    ///
    /// # Errors
    /// The request is not authorized, or a broker does not respond. The other brokers have then closed theirs.
    pub fn close_connections<'a>(
        &'a self,
        ctx: &'a RequestContext,
        filter: &'a ConnectionFilter,
        reason: &'a str,
    ) -> BoxFuture<'a, Result<usize, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let owner = restriction(ctx, Permission::Manage);
            let request =
                CloseConnections { filter: filter.clone(), owner: owner.clone(), reason: reason.to_owned() };
            let change = Change::cluster("close connections")
                .with_some("name", filter.name.as_ref())
                .with_some("user", filter.user.as_ref().or(owner.as_ref()))
                .with_some("virtual host", filter.virtual_host.as_ref())
                .with_some("queue", filter.queue.as_ref());
            // Anybody may ask to close their own connections, so that request is logged only if it closes any.
            let audit = ctx.audit(change.expected(owner.is_none())).await;
            let (_, mut results) = self.ask_others(ctx.deadline, request).await;
            results.push(Ok(self.close_own(filter, owner.as_deref(), reason)));
            for name in results.iter().flatten().flatten() {
                ctx.audit_closing(name);
            }
            let names: Vec<_> = results.iter().flatten().flatten().cloned().collect();
            let (is_complete, merged) = (results.iter().all(Result::is_ok), merge(filter, results));
            audit
                .finish_each(Ok(()), |(), _, change| {
                    *change = change.clone().with_each("connection", &names);
                    if is_complete || !names.is_empty() {
                        return Outcome::changed_if(!names.is_empty());
                    }
                    Outcome::Unknown(ErrorCode::OutcomeUnknown, "a broker did not respond".to_owned())
                })
                .await?;
            let closed = merged?.len();
            // The denial is the same whether another user has such a connection or not.
            if closed == 0 && owner.is_some() && filter.user != owner {
                authorize(ctx, Permission::Manage, Resource::Cluster)?;
            }
            Ok(closed)
        })
    }

    /// The number of connections to one listener of this broker.
    #[must_use]
    pub fn local_connections(&self, listener: ListenerName) -> usize {
        self.access.clients().count(listener)
    }

    pub(super) fn describe_own(
        &self,
        filter: &ConnectionFilter,
        owner: Option<&str>,
    ) -> Result<Vec<ConnectionDetails>, RequestError> {
        let (mut connections, mut bytes) = (Vec::new(), 0);
        for connection in self.access.clients().managed(owner) {
            let Some(details) = connection.describe(filter) else { continue };
            bytes += postcard::serialized_size(&details).unwrap_or(MAX_REPORT_BYTES);
            if bytes >= MAX_REPORT_BYTES {
                let why = format!(
                    "the list of one broker exceeds {MAX_REPORT_BYTES} bytes: request one virtual host or one connection"
                );
                return Err(RequestError::new(ErrorCode::InvalidArgument, why));
            }
            connections.push(details);
        }
        Ok(connections)
    }

    /// Returns the names of the closed connections.
    pub(super) fn close_own(
        &self,
        filter: &ConnectionFilter,
        owner: Option<&str>,
        reason: &str,
    ) -> Vec<String> {
        let mut names = Vec::new();
        for connection in self.access.clients().managed(owner) {
            if let Some(details) = connection.describe(filter) {
                connection.close(reason);
                names.push(details.name);
            }
        }
        names
    }
}

//! Sizes, rates, lag, connections and recent traffic. Each response names the brokers that did not contribute to it.

use futures::future::BoxFuture;
use tidemill_proto::v1;

use super::Admin;
use crate::{ClientError, epoch::call_under_epoch};

impl Admin {
    /// One page of the topics, with their sizes and write rates.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `UNSUPPORTED` from a broker of an older version, or no response within the deadline.
    pub fn topic_statistics(
        &self,
        request: v1::ListTopicStatisticsRequest,
    ) -> BoxFuture<'_, Result<v1::ListTopicStatisticsResponse, ClientError>> {
        Box::pin(async move {
            let what = "list the statistics of topics";
            call_under_epoch!(self, what, admin.list_topic_statistics(request.clone())).await
        })
    }

    /// One page of the consumer groups, with their lag and rates.
    ///
    /// # Errors
    /// As [`Self::topic_statistics`], or `UNKNOWN_TOPIC`.
    pub fn group_statistics(
        &self,
        request: v1::ListGroupStatisticsRequest,
    ) -> BoxFuture<'_, Result<v1::ListGroupStatisticsResponse, ClientError>> {
        Box::pin(async move {
            let what = "list the statistics of groups";
            call_under_epoch!(self, what, admin.list_group_statistics(request.clone())).await
        })
    }

    /// One page of the stored queues, with their counts, sizes and rates.
    ///
    /// # Errors
    /// As [`Self::topic_statistics`], or `UNKNOWN_TOPIC`.
    pub fn queue_statistics(
        &self,
        request: v1::ListQueueStatisticsRequest,
    ) -> BoxFuture<'_, Result<v1::ListQueueStatisticsResponse, ClientError>> {
        Box::pin(async move {
            let what = "list the statistics of queues";
            call_under_epoch!(self, what, admin.list_queue_statistics(request.clone())).await
        })
    }

    /// One page of the open connections of all brokers.
    ///
    /// # Errors
    /// As [`Self::topic_statistics`].
    pub fn connections(
        &self,
        request: v1::ListConnectionsRequest,
    ) -> BoxFuture<'_, Result<v1::ListConnectionsResponse, ClientError>> {
        Box::pin(async move {
            call_under_epoch!(self, "list connections", admin.list_connections(request.clone())).await
        })
    }

    /// One page of the connections that receive from a queue.
    ///
    /// # Errors
    /// As [`Self::topic_statistics`], or `UNKNOWN_QUEUE`.
    pub fn workers(
        &self,
        request: v1::ListWorkersRequest,
    ) -> BoxFuture<'_, Result<v1::ListConnectionsResponse, ClientError>> {
        Box::pin(
            async move { call_under_epoch!(self, "list workers", admin.list_workers(request.clone())).await },
        )
    }

    /// The cluster's traffic during the last hours.
    ///
    /// # Errors
    /// As [`Self::topic_statistics`].
    pub fn traffic(
        &self,
        request: v1::DescribeTrafficRequest,
    ) -> BoxFuture<'_, Result<v1::DescribeTrafficResponse, ClientError>> {
        Box::pin(async move {
            call_under_epoch!(self, "describe the cluster's traffic", admin.describe_traffic(request)).await
        })
    }
}

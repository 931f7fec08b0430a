//! The ARNs of topics and subscriptions. Their partition, region and account are ignored.

use tidemill_broker_core::{api::exchanges::ExchangeName, quoted};
use tidemill_types::GroupName;

use crate::{
    address::{Endpoint, resource},
    error::{Result, SqsError},
    params::Params,
};

/// The topic that the parameter `name` refers to.
pub(super) fn topic(params: &mut Params, name: &str) -> Result<ExchangeName> {
    let arn = params.required(name)?;
    let topic = resource("sns", &arn).and_then(|topic| ExchangeName::new(topic).ok());
    topic.ok_or_else(|| SqsError::invalid(name, quoted(&arn), "Must be arn:aws:sns:REGION:ACCOUNT:TOPIC"))
}

/// The topic and the queue that the parameter `SubscriptionArn` refers to.
pub(super) fn subscription(params: &mut Params) -> Result<(ExchangeName, GroupName)> {
    let arn = params.required("SubscriptionArn")?;
    let ends = resource("sns", &arn)
        .and_then(|resource| resource.split_once(':'))
        .and_then(|(topic, queue)| ExchangeName::new(topic).ok().zip(GroupName::new(queue).ok()));
    ends.ok_or_else(|| {
        SqsError::invalid("SubscriptionArn", quoted(&arn), "Must be an ARN that Subscribe returned")
    })
}

/// A queue has one subscription to a topic, so its name serves as the ID. Concurrent requests then create the same binding.
pub(super) fn of_subscription(endpoint: &Endpoint, topic: &ExchangeName, queue: &str) -> String {
    format!("{}:{queue}", endpoint.topic_arn(topic.as_str()))
}

//! `ReceiveMessage`.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Map, Value};
use tidemill_broker_core::api::{ReceiveRequest, ReceivedMessage};

use super::{Call, object, send::sequence_number, unless_empty};
use crate::{
    address::{ACCOUNT, Endpoint},
    error::{Kind, Result, SqsError},
    headers::{self, as_text},
    limits::{MAX_BATCH, VISIBILITY_SECONDS, WAIT_SECONDS},
    message_attributes::{Attribute, md5},
    params::{Params, is_token},
    queue_attributes::stored_key,
};

/// The attribute that marks a body in base64: another producer wrote bytes that SQS cannot carry as text.
const ENCODING: &str = "tidemill.encoding";
/// The attribute names that a waiting request keeps in memory, in bytes.
const MAX_NAMES_BYTES: usize = 8 << 10;

pub(super) struct Receive {
    request: ReceiveRequest,
    selection: Selection,
}

/// What the client wants to see of each message.
struct Selection {
    fifo: bool,
    system_names: Vec<String>,
    attribute_names: Vec<String>,
}

impl Receive {
    pub(super) async fn parse(call: &Call, params: &mut Params) -> Result<Self> {
        let queue = call.queue(params).await?;
        let seconds = |seconds: u32| Duration::from_secs(seconds.into());
        let wait = params.number("WaitTimeSeconds", WAIT_SECONDS)?;
        let wait = wait.or_else(|| queue.settings.parse(&stored_key("ReceiveMessageWaitTimeSeconds")));
        let request = ReceiveRequest {
            queue: queue.name,
            max_messages: params.number("MaxNumberOfMessages", 1..=MAX_BATCH)?.unwrap_or(1),
            wait: seconds(wait.unwrap_or_default()),
            lease: params.number("VisibilityTimeout", VISIBILITY_SECONDS)?.map(seconds),
            attempt_id: params.token("ReceiveRequestAttemptId")?.filter(|_| queue.fifo),
            ..ReceiveRequest::default()
        };
        let system_names =
            [params.strings("AttributeNames")?, params.strings("MessageSystemAttributeNames")?].concat();
        let attribute_names = params.strings("MessageAttributeNames")?;
        let size: usize =
            system_names.iter().chain(&attribute_names).map(|name| name.len() + size_of::<String>()).sum();
        if size > MAX_NAMES_BYTES {
            let reason = format!("The requested attribute names must not exceed {MAX_NAMES_BYTES} bytes");
            return Err(SqsError::invalid("MessageAttributeNames", format!("of {size} bytes"), reason));
        }
        Ok(Self { request, selection: Selection { fifo: queue.fifo, system_names, attribute_names } })
    }

    pub(super) async fn run(self, call: &Call) -> Result<Value> {
        let received = call.broker.queues().consumers().receive_messages(&call.ctx, self.request).await?;
        if received.in_flight_limit && !self.selection.fifo {
            return Err(SqsError::new(
                Kind::OverLimit,
                "The maximum number of messages in flight is reached.",
            ));
        }
        let messages =
            received.messages.into_iter().map(|message| self.selection.render(message, &call.endpoint));
        Ok(object([("Messages", unless_empty(messages.collect::<Vec<_>>()))]))
    }
}

impl Selection {
    fn render(&self, mut message: ReceivedMessage, endpoint: &Endpoint) -> Value {
        let (mut attributes, trace) = headers::decode(std::mem::take(&mut message.headers));
        attributes.select(&self.attribute_names);
        let body = as_text(&message.body).map_or_else(
            || {
                let marker = Attribute { data_type: "String".to_owned(), value: "base64".into() };
                attributes.0.insert(ENCODING.to_owned(), marker);
                BASE64_STANDARD.encode(&message.body)
            },
            str::to_owned,
        );
        object([
            ("Attributes", unless_empty(self.system_attributes(&message, trace, endpoint))),
            ("MessageId", message.id.into()),
            ("ReceiptHandle", message.receipt.into()),
            ("MD5OfBody", md5(body.as_bytes()).into()),
            ("Body", body.into()),
            ("MD5OfMessageAttributes", attributes.md5().into()),
            ("MessageAttributes", unless_empty(attributes.to_json())),
        ])
    }

    fn system_attributes(
        &self,
        message: &ReceivedMessage,
        trace: Option<String>,
        endpoint: &Endpoint,
    ) -> Map<String, Value> {
        let dead_letter = message.dead_letter.as_ref();
        let receives = message.deliveries.saturating_add(dead_letter.map_or(0, |origin| origin.deliveries));
        let group =
            |key: &[u8]| as_text(key).filter(|key| is_token(key)).map_or_else(|| md5(key), str::to_owned);
        let all = [
            ("SenderId", Some(ACCOUNT.to_owned())),
            ("SentTimestamp", Some(message.sent_ms.to_string())),
            ("ApproximateReceiveCount", Some(receives.to_string())),
            ("ApproximateFirstReceiveTimestamp", Some(message.first_received_ms.to_string())),
            ("MessageGroupId", message.key.as_deref().map(group)),
            ("MessageDeduplicationId", message.dedup_id.clone().filter(|_| self.fifo)),
            ("SequenceNumber", self.fifo.then(|| sequence_number(message.offset))),
            ("AWSTraceHeader", trace),
            ("DeadLetterQueueSourceArn", dead_letter.map(|origin| endpoint.arn(&origin.queue))),
        ];
        let wanted = |name: &str| {
            self.system_names.iter().any(|asked| ["All", "*", ".*", name].contains(&asked.as_str()))
        };
        let selected = all.into_iter().filter(|(name, _)| wanted(name));
        selected.filter_map(|(name, value)| Some((name.to_owned(), value?.into()))).collect()
    }
}

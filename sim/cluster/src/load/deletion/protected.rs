//! Protected topics and queues in which no record is ever due. An administrator sends them random requests, none of which lifts
//! the protection, so whatever is missing afterwards is a violation, whether or not a request was refused.
//!
//! | Object | Protected | Has |
//! | --- | --- | --- |
//! | topic `ledger` | itself | offloaded ledgers without local replicas |
//! | topic `inbox` | itself | `delete.on.ack`, and no queue or one that has settled nothing |
//! | queue `orders` | itself | deduplication, and a dead-letter exchange that routes to `orders-dead` |
//! | queue `mail` | by its topic | the type `quorum`, a dead-letter exchange that routes nothing, and a policy with `at-least-once` |

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{ClientError, PolicyChange, Settlement, v1};
use tidemill_types::protection::{QUEUE_KEY, TOPIC_KEY};
use tokio::time::{sleep, timeout};

use super::{
    LIST_PAUSE, Run, Totals,
    requests::{Request, dead_letter_binding, mail_policy, reader_of_inbox},
    settings::Object,
    subject::Subject,
};
use crate::settle::PATIENCE;

const REQUESTS: usize = 100;
/// The client retries some refusals for a minute.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const MESSAGES: u64 = 3;
/// Longer than a ledger stays open.
const ROLL_PAUSE: Duration = Duration::from_millis(2_500);
/// How long the owners get to act on what the requests have left.
const EFFECT_WITHIN: Duration = Duration::from_secs(6);
const QUEUES: [&str; 2] = ["orders", "mail"];

fn pairs<T: FromIterator<(String, String)>>(text: &str) -> T {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Repeats a request that must succeed. A clock can still be wrong, or a broker on its way back.
pub(super) async fn insist<T, F>(what: &str, mut request: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let end = crate::now() + PATIENCE;
    loop {
        match request().await {
            Err(_) if crate::now() < end => sleep(LIST_PAUSE).await,
            result => return result.with_context(|| format!("cannot {what}")),
        }
    }
}

async fn create_queues(run: &Run, has_slow_reader: bool) -> Result<()> {
    let (queues, exchanges) = (run.client.queues(), run.client.exchanges());
    let direct = v1::ExchangeConfig { kind: "direct".to_owned(), ..Default::default() };
    insist("create an exchange", || exchanges.create("dead", direct.clone())).await?;
    let queue = |name: &str, settings: &str, topic_config: &str| v1::CreateQueueRequest {
        name: name.to_owned(),
        settings: pairs(settings),
        topic_config: pairs(topic_config),
        if_not_exists: true,
        ..Default::default()
    };
    let route = "queue.dead.letter.exchange=dead queue.dead.letter.routing.key";
    let mut all = vec![
        queue("orders-dead", "", ""),
        queue("orders", &format!("{route}=failed {QUEUE_KEY}=true queue.dedup.content=true"), ""),
        queue(
            "mail",
            &format!("{route}=nowhere declared.argument.x-queue-type=quorum"),
            &format!("{TOPIC_KEY}=true"),
        ),
    ];
    if has_slow_reader {
        all.extend([reader_of_inbox("slow", false, Vec::new()), reader_of_inbox("fast", true, Vec::new())]);
    }
    for request in all {
        insist("create a queue", || queues.create(request.clone())).await?;
    }
    insist("bind", || exchanges.bind(dead_letter_binding())).await?;
    let policy = mail_policy(("dead-letter-strategy".to_owned(), "at-least-once".to_owned()));
    insist("set a policy", || exchanges.change_policy(PolicyChange::Set(policy.clone()), false)).await?;
    for name in QUEUES {
        let message =
            |index: u64| v1::OutgoingMessage { body: index.to_string().into(), ..Default::default() };
        let sent = insist("send", || queues.send(name, (0..MESSAGES).map(message).collect())).await?;
        ensure!(sent.iter().all(Result::is_ok), "{name} refuses messages: {sent:?}");
    }
    Ok(())
}

/// Resets the settings that delete nothing, because some of them keep readers away.
async fn reopen(run: &Run) -> Result<()> {
    for name in ["ledger", "inbox", "orders", "mail"] {
        let settings = Object::Topic(name).settings().into_iter();
        let harmless = settings.filter(|(setting, deletes)| !deletes && setting.key != TOPIC_KEY);
        let resets: Vec<_> = harmless.map(|(setting, _)| (setting.key.to_owned(), String::new())).collect();
        let admin = run.client.admin();
        insist("reset a topic", || admin.alter_topic(name, 0, resets.clone())).await?;
    }
    Ok(())
}

/// A manifest may delete a queue that only its topic protects, because the topic then keeps the messages for the next queue.
async fn check_topic_of_deleted_queue(run: &Run, topic: &str) -> Result<()> {
    let (queues, name) = (run.client.queues(), format!("{topic}-again"));
    let settings = pairs(&format!("queue.topics={topic}"));
    let request =
        v1::CreateQueueRequest { name: name.clone(), settings, if_not_exists: true, ..Default::default() };
    insist("create a queue", || queues.create(request.clone())).await?;
    sleep(2 * LIST_PAUSE).await;
    let counts = insist("describe a queue", || queues.describe(&name)).await?.counts.unwrap_or_default();
    ensure!(
        counts.available + counts.unread >= MESSAGES,
        "protected topic {topic} has lost messages: {counts:?}"
    );
    Ok(())
}

/// Rejects the messages of a queue. Each must then have become a dead letter, or still be there.
async fn check_queue(run: &Run, name: &str) -> Result<()> {
    let queues = run.client.queues();
    let all = insist("list the queues", || queues.list()).await?;
    if name == "mail" && all.iter().all(|queue| queue.name != name) {
        return check_topic_of_deleted_queue(run, name).await;
    }
    insist("resume a queue", || queues.resume(name)).await?;
    let received = insist("receive", || queues.receive(name, 10, LIST_PAUSE)).await?.messages;
    let receipts: Vec<String> = received.into_iter().map(|message| message.receipt).collect();
    if !receipts.is_empty() {
        insist("reject", || {
            queues.settle_all(name, receipts.clone(), Settlement::Reject { error: String::new() })
        })
        .await?;
    }
    sleep(2 * LIST_PAUSE).await;
    let counts = insist("describe a queue", || queues.describe(name)).await?.counts.unwrap_or_default();
    let there = counts.available + counts.in_flight + counts.delayed + counts.moving + counts.unread;
    let is_whole = counts.dropped + counts.purged == 0 && there + counts.dead_lettered >= MESSAGES;
    ensure!(is_whole, "protected queue {name} has lost messages: {counts:?}");
    Ok(())
}

/// Fails if a protected object has lost a record.
pub(super) async fn run(run: &Run, mut rng: StdRng, tolerance: Duration) -> Result<()> {
    let topics = [("ledger", "local.retention.ms=0"), ("inbox", "delete.on.ack=true")].map(|(name, own)| {
        let config: Vec<_> = pairs(&format!("{TOPIC_KEY}=true retention.ms=-1 roll.ms=2000 {own}"));
        (Arc::new(Subject::keeping_everything(name)), config)
    });
    let admin = run.client.admin();
    for (topic, config) in &topics {
        insist("create a topic", || admin.create_topic(topic.name, 1, config.clone(), true)).await?;
    }
    let topics = topics.map(|(topic, _)| topic);
    for round in 0..3 {
        if round > 0 {
            sleep(ROLL_PAUSE).await;
        }
        for topic in &topics {
            topic.extend(run).await?;
        }
    }
    Box::pin(create_queues(run, rng.random_bool(0.5))).await?;
    for _ in 0..REQUESTS {
        let request = Request::draw(&mut rng);
        let sent = timeout(REQUEST_TIMEOUT, Box::pin(request.send(&run.client, &mut rng))).await;
        let Ok((shown, result)) = sent else {
            run.trace.line(format_args!("protected: {request:?}: no response"));
            continue;
        };
        let result = result.map_or_else(|error| format!("refused: {error}"), |()| "done".to_owned());
        run.trace.line(format_args!("protected: {request:?} {shown}: {result}"));
    }
    reopen(run).await?;
    sleep(EFFECT_WITHIN).await;
    super::list_all(run, &topics).await?;
    Totals::of(&topics, tolerance, &run.trace)?;
    for name in QUEUES {
        check_queue(run, name).await?;
    }
    Ok(())
}

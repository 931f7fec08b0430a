use std::sync::Arc;

use tokio::{sync::mpsc, task::JoinHandle, time::sleep};

use super::*;
use crate::{ManualClock, Metrics};

const SECOND: Duration = Duration::from_secs(1);

fn background() -> Background {
    Background::new(ManualClock::new(7_000), CancellationToken::new())
}

/// A running task whose rounds take a second and return what `result` holds.
struct Running {
    result: watch::Sender<Result<Next, String>>,
    starts: mpsc::UnboundedReceiver<Instant>,
    handle: JoinHandle<()>,
}

impl Running {
    fn start(task: Task<'static>, first: Result<Next, String>) -> Self {
        let (result, results) = watch::channel(first);
        let (started, starts) = mpsc::unbounded_channel();
        let handle = tokio::spawn(task.run_with((results, started), |(results, started)| {
            Box::pin(async move {
                started.send(Instant::now()).unwrap();
                sleep(SECOND).await;
                results.borrow().clone()
            })
        }));
        Self { result, starts, handle }
    }

    /// The time until the next round starts, unless that takes a day.
    async fn next_round(&mut self) -> Option<Duration> {
        let now = Instant::now();
        let started = timeout_at(now + Duration::from_hours(24), self.starts.recv()).await.ok()??;
        Some(started - now)
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_decides_when_the_next_one_starts() {
    let task = background().task("t").every(100 * SECOND).first_after(3 * SECOND);
    let mut running = Running::start(task, Ok(Next::Interval));
    assert_eq!(running.next_round().await, Some(3 * SECOND));
    let mut pauses = Vec::new();
    for _ in 0..20 {
        pauses.push(running.next_round().await.unwrap() - SECOND);
    }
    assert!(pauses.iter().all(|pause| (90 * SECOND..=100 * SECOND).contains(pause)), "{pauses:?}");
    assert!(pauses.iter().any(|pause| *pause != pauses[0]), "{pauses:?}");
    running.result.send_modify(|result| *result = Ok(Next::After(500 * SECOND)));
    assert_eq!(running.next_round().await, Some(501 * SECOND));
    running.result.send_modify(|result| *result = Ok(Next::Done));
    running.handle.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn triggers_during_a_round_cause_one_more_after_the_pause() {
    static NOTIFY: Notify = Notify::const_new();
    let (changes, changed) = watch::channel(());
    let task =
        background().task("t").every(SECOND).on_change(changed).on_notify(&NOTIFY).min_pause(2 * SECOND);
    let mut running = Running::start(task, Ok(Next::Idle));
    assert_eq!(running.next_round().await, Some(Duration::ZERO));
    changes.send_replace(());
    changes.send_replace(());
    NOTIFY.notify_one();
    assert_eq!(running.next_round().await, Some(3 * SECOND));
    drop(changes);
    assert_eq!(running.next_round().await, None);
    NOTIFY.notify_one();
    assert_eq!(running.next_round().await, Some(Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_retried_with_backoff_and_reported_while_it_lasts() {
    let background = background();
    let metrics = Metrics::new();
    metrics.register("broker", &[], |registry| registry.register_collector(Box::new(background.clone())));
    let gauge = |name: &str| {
        let series = format!("tidemill_broker_background_task_{name}_seconds{{task=\"t\"}} ");
        metrics.encode().lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok())
    };
    let mut running = Running::start(background.task("t"), Err("first".to_owned()));
    let since = Instant::now() + SECOND;
    running.next_round().await.unwrap();
    assert!(running.next_round().await.unwrap() < 2 * SECOND);
    assert_eq!(background.lasting_failures(), []);

    running.result.send_modify(|result| *result = Err("last".to_owned()));
    while since.elapsed() < 3 * LASTING {
        running.next_round().await.unwrap();
    }
    assert!((3 * SECOND..7 * SECOND).contains(&running.next_round().await.unwrap()));
    assert_eq!(gauge("last_success_timestamp"), Some(0));
    assert_eq!(gauge("failing"), Some(since.elapsed().as_secs()));
    let namesake = background.task("t");
    let failure = Failure { task: "t", since_ms: 7_000, error: "last".to_owned() };
    assert_eq!(background.lasting_failures(), [failure]);
    drop(namesake);

    running.result.send_modify(|result| *result = Ok(Next::Idle));
    assert_eq!(running.next_round().await, None);
    assert_eq!(background.lasting_failures(), []);
    assert_eq!(gauge("last_success_timestamp"), Some(7));
    assert_eq!(gauge("failing"), Some(0));
}

#[tokio::test(start_paused = true)]
async fn stopping_interrupts_a_round_and_forgets_the_task() {
    let stop = CancellationToken::new();
    let background = Background::new(Arc::new(crate::SystemClock), stop.clone());
    let mut running = Running::start(background.task("t"), Err("broken".to_owned()));
    let start = Instant::now();
    while background.lasting_failures().is_empty() {
        running.next_round().await.unwrap();
        assert!(start.elapsed() < 3 * LASTING);
    }
    let stopped = Instant::now();
    stop.cancel();
    running.handle.await.unwrap();
    assert_eq!(stopped.elapsed(), Duration::ZERO);
    assert_eq!(background.lasting_failures(), []);
}

//! Questions to a bookie go alone and at once while few are under way, and share calls when there are many (docs/data-path.md).

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use tokio::sync::oneshot;
use tonic::transport::Channel;

use crate::gather::{Gather, MAX_CALL};

/// So many may be under way before the next one waits for company.
const FEW: usize = 8;
/// A shared call does not hear when those who asked give up, so it ends by itself: later than they usually do.
const LONGEST: Duration = Duration::from_secs(30);

/// A question that may be asked twice, and has a call for one and a call for many.
pub(super) trait Question: Clone + Send + Sync + 'static {
    type Answer: Send;

    /// How many may be in flight before the next one waits to share a call.
    const UNBATCHED: usize = FEW;

    fn alone(self, channel: Channel) -> impl Future<Output = Self::Answer> + Send;

    /// Answers each that it can in full. Who is left without an answer asks alone, and so learns the reason or reaches a bookie of an
    /// older version.
    fn together(
        all: Vec<Self>,
        answers: Vec<oneshot::Sender<Self::Answer>>,
        channel: Channel,
    ) -> impl Future<Output = ()> + Send;
}

type Waiting<Q> = (Q, oneshot::Sender<<Q as Question>::Answer>);

/// The questions of one kind on one connection.
pub(super) struct Crowd<Q: Question> {
    channel: Channel,
    under_way: AtomicUsize,
    waiting: Gather<(), Waiting<Q>>,
}

struct UnderWay<'a>(&'a AtomicUsize);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<Q: Question> Crowd<Q> {
    pub(super) fn new(channel: Channel) -> Arc<Self> {
        Arc::new(Self { channel, under_way: AtomicUsize::new(0), waiting: Gather::default() })
    }

    pub(super) async fn ask(self: Arc<Self>, question: Q) -> Q::Answer {
        let others = self.under_way.fetch_add(1, Ordering::Relaxed);
        let _counted = UnderWay(&self.under_way);
        if others >= Q::UNBATCHED {
            let (tx, rx) = oneshot::channel();
            let channel = self.channel.clone();
            self.waiting.join((), (question.clone(), tx), move |list| send(channel, list));
            if let Ok(answer) = rx.await {
                return answer;
            }
        }
        // Boxed: most of a crowd never get here.
        Box::pin(question.alone(self.channel.clone())).await
    }
}

async fn send<Q: Question>(channel: Channel, mut list: Vec<Waiting<Q>>) {
    // One without company is better off alone: that call ends when it gives up.
    let mut calls = Vec::new();
    while list.len() > 1 {
        let (all, answers) = list.drain(..list.len().min(MAX_CALL)).unzip();
        calls.push(Q::together(all, answers, channel.clone()));
    }
    drop(list);
    if tokio::time::timeout(LONGEST, join_all(calls)).await.is_err() {
        tracing::debug!("a batched request to a bookie was cancelled");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answered with itself, and with how many shared its call. A shared call leaves out the odd ones.
    #[derive(Clone)]
    struct Echo<const UNBATCHED: usize>(usize);

    impl<const UNBATCHED: usize> Question for Echo<UNBATCHED> {
        type Answer = (usize, usize);

        const UNBATCHED: usize = UNBATCHED;

        async fn alone(self, _: Channel) -> Self::Answer {
            tokio::time::sleep(Duration::from_millis(5)).await;
            (self.0, 1)
        }

        async fn together(all: Vec<Self>, answers: Vec<oneshot::Sender<Self::Answer>>, _: Channel) {
            tokio::task::yield_now().await;
            for (echo, tx) in all.iter().zip(answers).filter(|(echo, _)| echo.0 % 2 == 0) {
                tx.send((echo.0, all.len())).unwrap();
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_few_go_alone_the_rest_in_bounded_calls_and_who_is_left_out_asks_again() {
        let crowd = Crowd::new(Channel::from_static("http://127.0.0.1:1").connect_lazy());
        for _ in 0..2 {
            let asked: Vec<_> =
                (0..FEW + MAX_CALL + 10).map(|n| tokio::spawn(crowd.clone().ask(Echo::<FEW>(n)))).collect();
            for (n, answer) in asked.into_iter().enumerate() {
                let company = match n {
                    _ if n < FEW || n % 2 == 1 => 1,
                    _ if n < FEW + MAX_CALL => MAX_CALL,
                    _ => 10,
                };
                assert_eq!(answer.await.unwrap(), (n, company));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_of_explicit_lacs_takes_one_call() {
        const UNBATCHED: usize = <tidemill_proto::bookie::WriteLacRequest as Question>::UNBATCHED;
        let crowd = Crowd::new(Channel::from_static("http://127.0.0.1:1").connect_lazy());
        let answers = join_all([0, 2, 4].map(|n| crowd.clone().ask(Echo::<UNBATCHED>(n)))).await;
        assert_eq!(answers, [(0, 3), (2, 3), (4, 3)]);
    }
}

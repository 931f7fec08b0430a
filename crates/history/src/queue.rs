//! Checks the history of a queue. Messages are known by their IDs, and times are of one monotonic clock.

use std::collections::{BTreeMap, BTreeSet};

/// Everything that clients saw of one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueHistory {
    /// Whether each group is delivered in order.
    pub fifo: bool,
    /// The queue's limit on deliveries.
    pub max_deliveries: u32,
    /// The messages whose send succeeded, each with its group, in the order in which they were sent.
    pub sent: Vec<(String, u32)>,
    /// What workers received. The messages of one response are consecutive and in its order.
    pub deliveries: Vec<QueueDelivery>,
    /// The records of the dead-letter topic at the end.
    pub dead: Vec<String>,
    /// The messages that are still in the queue at the end.
    pub left: Vec<String>,
}

/// A message as a worker received it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueDelivery {
    /// The message.
    pub id: String,
    /// Identifies the response.
    pub response: u64,
    /// The number of deliveries that the broker reported.
    pub count: u32,
    /// Taken before the request.
    pub requested_ns: u64,
    /// Taken after the response.
    pub received_ns: u64,
    /// The lease lasts at least this long after the request. Allow for clocks that run at different rates.
    pub lease_ns: u64,
    /// Taken before the worker acknowledged, released or rejected it.
    pub settling_ns: Option<u64>,
    /// Whether that was an acknowledgement which was not refused.
    pub acknowledged: bool,
    /// Taken after the broker confirmed the acknowledgement.
    pub confirmed_ns: Option<u64>,
}

impl QueueDelivery {
    fn lease_end_ns(&self) -> u64 {
        self.requested_ns.saturating_add(self.lease_ns)
    }
}

/// A promise that a queue has broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueueFault {
    /// The message is neither acknowledged, nor a dead letter, nor in the queue.
    Lost,
    /// It was delivered while another worker held its lease.
    DeliveredInLease,
    /// It was delivered after its acknowledgement was confirmed.
    DeliveredAfterAcknowledgement,
    /// A delivery count repeats, goes back, or is beyond the limit.
    Miscounted,
    /// It is in the dead-letter topic twice, or although it was acknowledged in time or is still in the queue.
    SettledTwice,
    /// It was delivered before an earlier message of its group was settled.
    Overtook,
}

/// Returns each fault with the ID of its message.
#[must_use]
pub fn check_queue(history: &QueueHistory) -> BTreeSet<(QueueFault, &str)> {
    let mut faults = BTreeSet::new();
    let mut by_id: BTreeMap<&str, Vec<&QueueDelivery>> = BTreeMap::new();
    for delivery in &history.deliveries {
        by_id.entry(&delivery.id).or_default().push(delivery);
    }
    for (id, deliveries) in &mut by_id {
        deliveries.sort_by_key(|delivery| delivery.count);
        faults.extend(check_deliveries(deliveries, history.max_deliveries).map(|fault| (fault, *id)));
    }
    let of = |id: &str| by_id.get(id).into_iter().flatten();
    let (left, mut dead): (BTreeSet<&str>, _) =
        (history.left.iter().map(String::as_str).collect(), BTreeSet::new());
    for id in &history.dead {
        let in_time = of(id).any(|d| d.confirmed_ns.is_some_and(|ns| ns < d.lease_end_ns()));
        if !dead.insert(id.as_str()) || in_time || left.contains(id.as_str()) {
            faults.insert((QueueFault::SettledTwice, id.as_str()));
        }
    }
    // The previous message of each group that is no dead letter, which may have left at any time.
    let mut previous: BTreeMap<u32, &str> = BTreeMap::new();
    for (id, group) in history.sent.iter().map(|(id, group)| (id.as_str(), *group)) {
        if !(dead.contains(id) || left.contains(id) || of(id).any(|d| d.acknowledged)) {
            faults.insert((QueueFault::Lost, id));
        }
        if let Some(earlier) = previous.get(&group).filter(|_| history.fifo) {
            let follows = |later: &&QueueDelivery| {
                of(earlier).any(|e| {
                    let same_response =
                        e.response == later.response && std::ptr::from_ref(*e) < std::ptr::from_ref(*later);
                    same_response || e.acknowledged && e.settling_ns.is_some_and(|ns| ns <= later.received_ns)
                })
            };
            if !of(id).all(follows) {
                faults.insert((QueueFault::Overtook, id));
            }
        }
        if !dead.contains(id) {
            previous.insert(group, id);
        }
    }
    faults
}

/// `deliveries` are those of one message, in order of their counts.
fn check_deliveries<'a>(deliveries: &'a [&QueueDelivery], max: u32) -> impl Iterator<Item = QueueFault> + 'a {
    let pairs = deliveries.iter().zip(deliveries.iter().skip(1));
    let of_pairs = pairs.filter_map(|(first, second)| {
        if second.count == first.count || second.received_ns < first.requested_ns {
            Some(QueueFault::Miscounted)
        } else if second.received_ns < first.lease_end_ns().min(first.settling_ns.unwrap_or(u64::MAX)) {
            Some(QueueFault::DeliveredInLease)
        } else {
            None
        }
    });
    let confirmed_ns = deliveries.iter().filter_map(|d| d.confirmed_ns).min().unwrap_or(u64::MAX);
    let late = deliveries.iter().any(|d| d.requested_ns > confirmed_ns);
    let beyond = deliveries.iter().any(|d| d.count == 0 || d.count > max);
    of_pairs
        .chain(late.then_some(QueueFault::DeliveredAfterAcknowledgement))
        .chain(beyond.then_some(QueueFault::Miscounted))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(id: &str, count: u32, at: u64, acknowledged: bool) -> QueueDelivery {
        let (settling_ns, confirmed_ns) = (acknowledged.then_some(at + 2), acknowledged.then_some(at + 3));
        let (id, requested_ns, received_ns) = (id.to_owned(), at, at + 1);
        QueueDelivery {
            id,
            response: at,
            count,
            requested_ns,
            received_ns,
            lease_ns: 10,
            settling_ns,
            acknowledged,
            confirmed_ns,
        }
    }

    /// `a` is done at its second delivery, `b` is poison, and `c` is left.
    fn faults(change: impl FnOnce(&mut QueueHistory)) -> Vec<(QueueFault, String)> {
        let mut history = QueueHistory {
            fifo: true,
            max_deliveries: 2,
            sent: ["a", "b", "c"].map(|id| (id.to_owned(), 1)).to_vec(),
            deliveries: vec![
                delivery("a", 1, 0, false),
                delivery("a", 2, 20, true),
                delivery("b", 2, 20, false),
            ],
            dead: vec!["b".into()],
            left: vec!["c".into()],
        };
        change(&mut history);
        check_queue(&history).into_iter().map(|(fault, id)| (fault, id.to_owned())).collect()
    }

    #[test]
    fn each_fault_is_found_alone() {
        use QueueFault as F;
        let only = |fault, id: &str| vec![(fault, id.to_owned())];
        assert_eq!(faults(|_| {}), []);
        assert_eq!(faults(|h| h.left.clear()), only(F::Lost, "c"));
        assert_eq!(faults(|h| h.deliveries[0].lease_ns = 30), only(F::DeliveredInLease, "a"));
        assert_eq!(
            faults(|h| h.deliveries[0].confirmed_ns = Some(5)),
            only(F::DeliveredAfterAcknowledgement, "a")
        );
        assert_eq!(faults(|h| h.deliveries[1].count = 1), only(F::Miscounted, "a"));
        assert_eq!(faults(|h| h.deliveries[2].count = 3), only(F::Miscounted, "b"));
        assert_eq!(faults(|h| h.dead.push("b".into())), only(F::SettledTwice, "b"));
        assert_eq!(faults(|h| h.dead.push("a".into())), only(F::SettledTwice, "a"));
        assert_eq!(faults(|h| h.deliveries.swap(1, 2)), only(F::Overtook, "b"));
        assert_eq!(faults(|h| h.deliveries.push(delivery("c", 1, 5, false))), only(F::Overtook, "c"));
    }
}

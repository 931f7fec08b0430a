//! Adds up the histories of all brokers.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
    metrics::recent::latency_bound,
};
use tidemill_proto::v1::{DescribeTrafficResponse, TrafficPoint};
use tokio::time::Instant;

use super::{
    Statistics,
    history::{INTERVAL, MAX_SAMPLES, Sample},
    report::Question,
};

const DEFAULT_SPAN: Duration = Duration::from_secs(3_600);
/// About as many as a chart can show.
const MAX_POINTS: usize = 240;

impl Statistics {
    /// The cluster's traffic during the last `span`: at most 6 hours, and one hour if it is zero. Each broker remembers its own
    /// share, until it stops.
    ///
    /// # Errors
    /// The request is not authorized, or the span is too long. A broker that does not respond is named in the result.
    pub fn traffic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        span: Duration,
    ) -> BoxFuture<'a, Result<DescribeTrafficResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let (steps, samples_per_step) = steps_of(span)?;
            let gathered = self.gather(ctx.deadline, Question::Traffic { steps, samples_per_step }).await?;
            let step_ms = INTERVAL.as_secs() * 1_000 * samples_per_step as u64;
            let histories: Vec<&[Sample]> =
                gathered.reports.iter().map(|(_, report)| report.traffic.as_slice()).collect();
            let mut missing = gathered.missing.clone();
            let covered = Duration::from_millis(step_ms * steps as u64);
            let mut asked: Vec<&String> = gathered.reports.iter().map(|(name, _)| name).collect();
            asked.extend(gathered.missing.iter().map(|broker| &broker.name));
            missing.extend(self.last_seen.lock().departed(&asked, covered, Instant::now()));
            Ok(DescribeTrafficResponse {
                points: points(&histories, self.node.clock().realtime_ms(), step_ms.cast_signed()),
                step_ms,
                offload_backlog_bytes: gathered.reports.iter().map(|(_, r)| r.offload_backlog_bytes).sum(),
                missing,
            })
        })
    }
}

/// The number of steps that cover `span`, and the samples in each.
fn steps_of(span: Duration) -> Result<(usize, usize), RequestError> {
    let span_ms = if span.is_zero() { DEFAULT_SPAN } else { span }.as_millis().max(1);
    let samples = usize::try_from(span_ms.div_ceil(INTERVAL.as_millis())).unwrap_or(usize::MAX);
    if samples > MAX_SAMPLES {
        return Err(RequestError::invalid(
            "span_ms",
            span_ms,
            "at most 21600000 (6 hours), or 0 for one hour",
        ));
    }
    let samples_per_step = samples.div_ceil(MAX_POINTS);
    Ok((samples.div_ceil(samples_per_step), samples_per_step))
}

/// Each history has its newest step first.
fn points(histories: &[&[Sample]], now_ms: i64, step_ms: i64) -> Vec<TrafficPoint> {
    let (mut points, mut end_ms) = (Vec::new(), now_ms);
    for age in 0..histories.iter().map(|history| history.len()).max().unwrap_or(0) {
        let (mut sum, mut brokers) = (Sample::default(), 0);
        for sample in histories.iter().filter_map(|history| history.get(age)) {
            sum.add(sample, 1.0);
            brokers += 1;
        }
        let [records_in_per_second, bytes_in_per_second, bytes_out_per_second] = sum.rates;
        points.push(TrafficPoint {
            end_ms,
            brokers,
            records_in_per_second,
            bytes_in_per_second,
            bytes_out_per_second,
            write_p50_ms: percentile_ms(&sum.latency, 50),
            write_p99_ms: percentile_ms(&sum.latency, 99),
        });
        end_ms -= step_ms;
    }
    points.reverse();
    points
}

fn percentile_ms(buckets: &[u64], percent: u64) -> Option<f64> {
    let total: u64 = buckets.iter().sum();
    let mut seen: u64 = 0;
    let bucket = buckets.iter().position(|writes| {
        seen += writes;
        seen > 0 && seen * 100 >= total * percent
    })?;
    Some(latency_bound(bucket).as_micros() as f64 / 1_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_divided_into_a_bounded_number_of_steps() {
        let of = |seconds: u64| steps_of(Duration::from_secs(seconds)).ok();
        assert_eq!([1, 600, 0, 21_600].map(of), [(1, 1), (120, 1), (240, 3), (240, 18)].map(Some));
        assert_eq!(of(21_601), None);
    }

    #[test]
    fn brokers_are_added_up_by_age() {
        let sample =
            |records: f64, latency: &[u64]| Sample { rates: [records, 0.0, 7.0], latency: latency.to_vec() };
        let (old, restarted) = ([sample(1.0, &[98]), sample(2.0, &[])], [sample(10.0, &[0, 0, 0, 2])]);
        let older = TrafficPoint {
            end_ms: 95_000,
            brokers: 1,
            records_in_per_second: 2.0,
            bytes_in_per_second: 0.0,
            bytes_out_per_second: 7.0,
            write_p50_ms: None,
            write_p99_ms: None,
        };
        let newer = TrafficPoint {
            end_ms: 100_000,
            brokers: 2,
            records_in_per_second: 11.0,
            bytes_in_per_second: 0.0,
            bytes_out_per_second: 14.0,
            write_p50_ms: Some(0.5),
            write_p99_ms: Some(4.0),
        };
        assert_eq!(points(&[old.as_slice(), restarted.as_slice()], 100_000, 5_000), [older, newer]);
    }
}

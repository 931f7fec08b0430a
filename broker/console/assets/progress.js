// The failures and stalls of applications. Names and errors come from users' programs, so they only become text nodes.

import { code, h, href, link, muted, numeric, section, table } from "./dom.js";
import { age, count, duration, shellWord, some, visible } from "./format.js";

/** A shorter time without progress is only the time between two commits. */
const NOTABLE_STALL_MS = 10_000;

const failureHeads = () => [numeric("Failures"), "Last failure", "Last error"];
const warn = (text) => h("strong", { class: "bad" }, text);
const place = (p) => `${p.topic}/${p.partition}`;

/** @param {string | null} text */
export const userText = (text) => text && h("bdi", {}, visible(text));

/** @param {number | null} ms */
export const stalled = (ms) => (ms >= NOTABLE_STALL_MS ? duration(ms) : "");

/** Whether the consumer of a group's partition gets nowhere. */
export const isStalled = (p) => p.client != null && p.stalledMs >= NOTABLE_STALL_MS;

/** A link that opens the record at `offset` of a partition, or its oldest one. */
function recordLink({ topic, partition }, offset, text = offset == null ? "oldest" : `offset ${offset}`, open = true) {
  const url = new URL(href("topics", topic), location.href);
  for (const [name, value] of Object.entries({ partition, from: offset ?? "earliest", open })) url.searchParams.set(name, value);
  return h("a", { href: url.pathname + url.search }, text);
}

/** A link to the record that a group reads next. Its committed offset may be that of a transaction's marker. */
export const nextRecordLink = (p, text) => recordLink(p, p.committed, text, "next");

function failureCells(failures) {
  if (!failures) return [0, "", ""];
  return [count(failures.count), `${age(failures.lastMs)} ago`, failures.lastError ? userText(failures.lastError) : h("span", { class: "muted" }, "not given, or hidden from you")];
}

/** The trend of a group or a queue. A backlog that stays the same is not steady if its application is stuck. */
export const trendOrStuck = (trend, isStuck) => (isStuck ? warn("stuck") : trend);

/** The same for one partition of a group. */
export function partitionTrend(p) {
  if (p.paused) return "paused";
  if (p.failures || p.failingRecord) return warn("failing");
  return isStalled(p) ? warn("stalled") : p.trend;
}

/** A record that only crashes its consumers has no reported failures, so it can be in `rows` without being in `failing`. */
function failingRecords(name, { failing, rows, deadLetters }) {
  const partitions = new Map([...failing, ...rows].filter((p) => p.failingRecord).map((p) => [place(p), p]));
  const to = deadLetters.length === 1 ? "" : " --to TOPIC";
  return [...partitions.values()].map((p) => {
    const { offset, sinceMs, crashedMs } = p.failingRecord;
    return h("p", {}, `The record in ${place(p)} at offset ${offset} has been failing for ${age(sinceMs)}`,
      crashedMs != null && ", and has crashed its consumer", ". Give it up now: ",
      code(`tidemill group dead-letter ${shellWord(name)} --topic ${p.topic} --partition ${p.partition} --offset ${offset}${to}`));
  });
}

/** @param {string} name */
export function groupFailures(name, group) {
  const { failing, failingTotal, members } = group;
  const failed = members.filter((m) => m.failures);
  const records = failingRecords(name, group);
  return failing.length + failed.length + records.length > 0 && section("Failures",
    failing.length > 0 && table(["Failing partition", "Next record", numeric("No progress for"), ...failureHeads()],
      failing.map((p) => [place(p), nextRecordLink(p), duration(p.stalledMs), ...failureCells(p.failures)])),
    failingTotal > failing.length && muted(`${some(failingTotal, "partition")} are failing in all.`),
    records,
    failed.length > 0 && table(["Member", ...failureHeads()], failed.map((m) => [userText(m.client), ...failureCells(m.failures)])));
}

const stuckPartitions = (work) => work.partitions.filter((p) => p.worstMessage || p.stalledMs >= NOTABLE_STALL_MS);

export function queueProgress({ name, activity: work }) {
  const partitions = stuckPartitions(work);
  const workers = work.workers.map((w) => [userText(w.name), ...failureCells(w.failures)]);
  if (work.failures) workers.unshift([h("span", { class: "muted" }, "All workers"), ...failureCells(work.failures)]);
  return partitions.length + workers.length > 0 && section("Progress",
    partitions.length > 0 && table(["Partition", numeric("No progress for"), numeric("Worst message"), ...failureHeads()],
      partitions.map((p) => [place(p), duration(p.stalledMs), p.worstMessage && recordLink(p, p.worstOffset), ...failureCells(p.worstMessage)])),
    partitions.filter((p) => p.worstPosition).map((p) =>
      h("p", {}, `Give up the worst message of ${place(p)} now: `, code(`tidemill queue dead-letter ${shellWord(name)} ${p.worstPosition}`))),
    workers.length > 0 && table(["Worker", ...failureHeads()], workers));
}

/** The notice on the overview. A stuck application does not make the cluster unhealthy. */
export function stuckApplications({ rows, total }) {
  return total > 0 && section("Stuck applications",
    table(["Name", "Kind", numeric("No progress for"), numeric("Failures of one record")],
      rows.map((s) => [link(s.isQueue ? "queues" : "groups", s.name), s.isQueue ? "queue" : "group", stalled(s.stalledMs), count(s.failures)])),
    total > rows.length && muted(`${some(total, "application")} are stuck in all.`));
}

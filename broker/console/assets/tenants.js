// The list of tenants, and what one of them writes, reads and stores.

import { read } from "./api.js";
import { code, facts, h, link, live, missingBrokers, muted, numeric, problem, searchableList, section, table } from "./dom.js";
import { bytes, count, duration, some } from "./format.js";

/** Each refresh asks the quorum. */
const TENANTS_MS = 10_000;

function usage(used, limit, format) {
  if (limit == null) return [format(used), h("span", { class: "muted" }, ", no limit")];
  return [`${format(used)} of ${format(limit)}`, used >= limit && h("strong", { class: "bad" }, " (full)")];
}

const patterns = (all) => (all.length > 0 ? all.map((pattern) => h("div", {}, code(pattern))) : h("span", { class: "muted" }, "none"));

const LIMITS = [
  ["Partitions", (t) => usage(t.partitions, t.tenant.maxPartitions, count)],
  ["Queues", (t) => usage(t.queues, t.tenant.maxQueues, count)],
  ["On bookies", (t) => usage(t.storedBytes, t.tenant.maxStoredBytes, bytes)],
  ["Topic names", (t) => patterns(t.tenant.topics)],
  ["Queue names", (t) => patterns(t.tenant.queues)],
  ["User names", (t) => patterns(t.tenant.users)],
];

/** The share of the bytes with known zones that crossed them. */
function crossZone(counts) {
  const known = counts.bytes - counts.unknownZoneBytes;
  return known > 0 ? `${Math.round(100 * counts.crossZoneBytes / known)}%${known < counts.bytes ? " of known" : ""}` : count(null);
}

/** A figure that lacks a part is marked as a lower bound. */
const atLeast = (isComplete, figure) => (isComplete ? figure : `≥ ${figure}`);

function report(t) {
  const [hasAllBrokers, seconds] = [t.missing.length === 0, t.recentMs / 1_000];
  const rates = (counts) => [atLeast(hasAllBrokers, bytes(counts.bytes / seconds)), atLeast(hasAllBrokers, count(counts.records / seconds)), crossZone(counts)];
  const traffic = (row) => [...rates(row.written), ...rates(row.read)];
  const sizes = (row) => [row.bookieBytes, row.bucketBytes].map((size) => atLeast(t.unmeasuredPartitions === 0, bytes(size)));
  const trafficHeads = () => ["Written/s", "Records written/s", "Written across zones", "Read/s", "Records read/s", "Read across zones"].map(numeric);
  const sizeHeads = () => ["On bookies", "In the bucket"].map(numeric);
  const sinceStart = (counts) => atLeast(hasAllBrokers, `${bytes(counts.bytes)} in ${some(counts.records, "record")}`);
  const more = (omitted) => omitted > 0 && muted(`${count(omitted)} less busy ones are not shown.`);
  return [
    missingBrokers(t.missing),
    t.unmeasuredPartitions > 0 && problem(`The sizes are incomplete: they lack ${some(t.unmeasuredPartitions, "partition")}.`),
    section("Limits", facts(LIMITS.map(([name, cell]) => [name, cell(t.status)])), t.status.tenant.managed && muted("The operator manages these limits.")),
    section("All topics and queues",
      table([...trafficHeads(), ...sizeHeads()], [[...traffic(t.total), ...sizes(t.total)]]),
      muted(`Rates cover the last ${duration(t.recentMs)}. Sizes are those of one replica.`),
      facts([["Written since the brokers started", sinceStart(t.writtenSinceStart)], ["Read since the brokers started", sinceStart(t.readSinceStart)]])),
    section("Topics",
      t.topics.length > 0
        ? table(["Topic", ...trafficHeads(), ...sizeHeads()], t.topics.map((row) => [link("topics", row.name), ...traffic(row), ...sizes(row)]))
        : muted("The tenant has no topics that you may see."),
      more(t.omittedTopics)),
    section("Users",
      t.users.length > 0
        ? table(["User", ...trafficHeads()], t.users.map((row) => [row.name, ...traffic(row)]))
        : muted("No user of the tenant that you may see has written or read recently."),
      more(t.omittedUsers)),
  ];
}

/** @param {string} name */
export function tenant(name) {
  return live(() => read("tenant", { name }), report, { everyMs: TENANTS_MS });
}

export function tenants() {
  return searchableList({
    noun: "tenants",
    load: (state) => read("tenants", state),
    everyMs: TENANTS_MS,
    heads: ["Name", numeric("Partitions"), numeric("Queues"), numeric("On bookies"), "Topic names", "Queue names", "User names", "Managed by"],
    row: (t) => [link("tenants", t.tenant.name), ...LIMITS.map(([, cell]) => cell(t)), t.tenant.managed && "the operator"],
    empty: ["There are no tenants yet. Create one with ", code("tidemill tenant set shop --names 'shop-*' --max-partitions 200"), "."],
  });
}

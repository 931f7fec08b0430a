// The mirror pages.

import { read } from "./api.js";
import { code, facts, h, link, live, missingBrokers, muted, numeric, ownership, pager, rememberedPage, searchableList, section, table } from "./dom.js";
import { bytes, count, duration } from "./format.js";

/** Each refresh reads the quorum and asks every broker. */
const MIRRORS_MS = 5_000;

const marked = (ok, text) => h("span", { class: ok ? "good" : "bad" }, text);
const lag = (ms, maxMs) => (ms > maxMs ? marked(false, `${duration(ms)}, above the limit`) : duration(ms));

/** The cells of the lag in time and in offsets. There is none while no topic follows the source. */
const lags = (m) => (m.counts.mirroring > 0 ? [lag(m.lagMs, m.mirror.config.maxLagMs), count(m.lagOffsets)] : [duration(null), count(null)]);

function readiness(m) {
  const reason = m.problems.find((p) => !p.warning)?.reason;
  return m.ready ? marked(true, "Ready") : reason ? marked(false, reason) : "Waiting for the brokers";
}

function selection({ include, exclude }) {
  if (include.length === 0) return "none";
  return [code(include.join(", ")), exclude.length > 0 && [" except ", code(exclude.join(", "))]];
}

export function mirrors() {
  return searchableList({
    noun: "mirrors",
    load: (state) => read("mirrors", state),
    everyMs: MIRRORS_MS,
    heads: ["Name", "Source", "State", numeric("Mirroring"), numeric("Stopped"), numeric("Promoted"), numeric("Lag"), numeric("Offsets behind")],
    row: (m) => [link("mirrors", m.mirror.name), m.mirror.config.source, readiness(m), count(m.counts.mirroring), count(m.counts.stopped), count(m.counts.promoted), ...lags(m)],
    empty: ["There are no mirrors. ", code("tidemill up --mirror-from HOST:PORT"), " copies the topics of a Kafka or Tidemill cluster."],
  });
}

function overview(m) {
  const [{ config, sourceClusterId }, [lagTime, lagOffsets]] = [m.mirror, lags(m)];
  return h("section", {}, facts([
    ["State", readiness(m)],
    ["Lag", lagTime],
    ["Offsets behind", lagOffsets],
    ["Lag limit", duration(config.maxLagMs)],
    ["Source", [config.source, m.sourceReachable === false && [" ", marked(false, "unreachable")]]],
    ["Source cluster", sourceClusterId ? code(sourceClusterId) : "not contacted yet"],
    ["Selected topics", selection(config.topics)],
    ["Selected groups", selection(config.groups)],
    ["Rate limit per broker", config.bytesPerSecond ? `${bytes(config.bytesPerSecond)}/s` : "none"],
  ]));
}

function problems(m) {
  const row = (p) => [p.warning ? `${p.reason} (warning)` : marked(false, p.reason), p.topic && code(p.topic), p.message];
  return m.problems.length > 0 && section("Problems",
    table(["Reason", "Topic", "Message"], m.problems.map(row)),
    m.problemCount > m.problems.length && muted(`Only ${m.problems.length} of ${count(m.problemCount)} are shown.`));
}

function groups(m) {
  const row = (g) => [link(g.queue ? "queues" : "groups", g.name), g.queue ? "Queue" : "Group",
    g.state === "Copied" ? g.state : marked(false, g.state), g.activeAtSource ? "yes" : "no", g.topics.join(", ")];
  return m.counts.mirroring > 0 && section("Groups",
    m.groups.length > 0
      ? table(["Name", "Kind", "Offsets", "Active at the source", "Topics"], m.groups.map(row))
      : muted("The mirror copies no groups that you may see."),
    m.groupCount > m.groups.length && muted(`Only ${count(m.groups.length)} of ${count(m.groupCount)} are shown.`));
}

/** @param {string} name */
export function mirror(name) {
  const state = { page: rememberedPage() };
  const row = (maxLagMs) => (t) => [link("topics", t.name), t.reason ? marked(false, `${t.state}: ${t.reason}`) : t.state, t.promotion,
    count(t.partitionCount), ...(t.state === "Mirroring" ? [lag(t.lagMs, maxLagMs), count(t.lagOffsets)] : [duration(null), count(t.uncopiedOffsets)]), count(t.lostOffsets)];
  const details = live(() => read("mirror", { name, ...state }), (m) => [
    ownership(m.mirror.claim?.owner),
    missingBrokers(m.missing),
    !m.complete && muted("The brokers have not reported everything yet, so lag and problems may be missing."),
    overview(m),
    problems(m),
    section("Topics",
      m.total > 0
        ? table(["Topic", "State", "Promotion", numeric("Partitions"), numeric("Lag"), numeric("Offsets behind"), numeric("Lost offsets")], m.topics.map(row(m.mirror.config.maxLagMs)))
        : muted("The mirror has no topics that you may see."),
      pager(state, m.total, details.refresh),
      m.counts.mirroring + m.counts.stopped > 0 && muted("Topics are read-only until ", code(`tidemill mirror promote ${name}`), " or a manifest promotes them.")),
    groups(m),
  ], { everyMs: MIRRORS_MS });
  return details;
}

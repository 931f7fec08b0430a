// The mirror pages.

import { read } from "./api.js";
import { code, facts, h, link, live, missingBrokers, muted, numeric, ownership, pager, rememberedPage, searchableList, section, table } from "./dom.js";
import { bytes, count, duration } from "./format.js";

/** Each refresh reads the quorum and asks every broker. */
const MIRRORS_MS = 5_000;

const marked = (ok, text) => h("span", { class: ok ? "good" : "bad" }, text);
const readiness = (m) => (m.ready ? marked(true, "Ready") : m.reason ? marked(false, m.reason) : "Waiting for the brokers");
const lag = (ms, maxMs) => (ms > maxMs ? marked(false, `${duration(ms)}, above the limit`) : duration(ms));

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
    row: (m) => [link("mirrors", m.name), m.source, readiness(m), count(m.mirroring), count(m.stopped), count(m.promoted), lag(m.lagMs, m.maxLagMs), count(m.lagOffsets)],
    empty: ["There are no mirrors. ", code("tidemill up --mirror-from HOST:PORT"), " copies the topics of a Kafka or Tidemill cluster."],
  });
}

function problems(m) {
  const row = (p) => [p.warning ? `${p.reason} (warning)` : marked(false, p.reason), p.topic && code(p.topic), p.message];
  return m.problems.length > 0 && section("Problems",
    table(["Reason", "Topic", "Message"], m.problems.map(row)),
    m.problemCount > m.problems.length && muted(`Only ${m.problems.length} of ${count(m.problemCount)} are shown.`));
}

function groups(m) {
  const row = (g) => [link(g.queue ? "queues" : "groups", g.name), g.queue ? "Queue" : "Group",
    g.state === "Copied" ? g.state : marked(false, g.state), g.active ? "yes" : "no", g.topics.join(", ")];
  return m.mirroring > 0 && section("Groups",
    m.groupRows.length > 0
      ? table(["Name", "Kind", "Offsets", "Active at the source", "Topics"], m.groupRows.map(row))
      : muted("The mirror copies no groups that you may see."),
    m.groupCount > m.groupRows.length && muted(`Only ${count(m.groupRows.length)} of ${count(m.groupCount)} are shown.`));
}

/** @param {string} name */
export function mirror(name) {
  const state = { page: rememberedPage() };
  const row = (maxLagMs) => (t) => [link("topics", t.name), t.reason ? marked(false, `${t.state}: ${t.reason}`) : t.state, t.promotion,
    count(t.partitions), lag(t.lagMs, maxLagMs), count(t.lagOffsets), count(t.lostOffsets)];
  const details = live(() => read("mirror", { name, ...state }), (m) => [
    ownership(m.owner),
    missingBrokers(m.missing),
    !m.complete && muted("The brokers have not reported everything yet, so lag and problems may be missing."),
    h("section", {}, facts([
      ["State", readiness(m)],
      ["Lag", lag(m.lagMs, m.maxLagMs)],
      ["Offsets behind", count(m.lagOffsets)],
      ["Lag limit", duration(m.maxLagMs)],
      ["Source", [m.source, m.reachable === false && [" ", marked(false, "unreachable")]]],
      ["Source cluster", m.sourceCluster ? code(m.sourceCluster) : "not contacted yet"],
      ["Selected topics", selection(m.topics)],
      ["Selected groups", selection(m.groups)],
      ["Rate limit per broker", m.bytesPerSecond ? `${bytes(m.bytesPerSecond)}/s` : "none"],
    ])),
    problems(m),
    section("Topics",
      m.total > 0
        ? table(["Topic", "State", "Promotion", numeric("Partitions"), numeric("Lag"), numeric("Offsets behind"), numeric("Lost offsets")], m.rows.map(row(m.maxLagMs)))
        : muted("The mirror has no topics that you may see."),
      pager(state, m.total, details.refresh),
      m.mirroring + m.stopped > 0 && muted("Topics are read-only until ", code(`tidemill mirror promote ${name}`), " or a manifest promotes them.")),
    groups(m),
  ], { everyMs: MIRRORS_MS });
  return details;
}

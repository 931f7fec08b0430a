// The consumer group pages.

import { act, read } from "./api.js";
import { backlog, trends } from "./chart.js";
import { deadLettersOf } from "./dead-letters.js";
import { action, actions, code, field, h, link, muted, numeric, objectPage, ownership, pager, problem, rememberedPage, searchableList, section, table } from "./dom.js";
import { count, some } from "./format.js";
import { groupFailures, isStalled, nextRecordLink, partitionTrend, stalled, trendOrStuck, userText } from "./progress.js";

/** The broker sends -1 for an offset or a lag that is absent or unknown. */
const known = (n) => (n < 0 ? null : n);

const partitionOf = (p) => ({ ...p, committed: known(p.committed), lag: known(p.lag), failingRecord: p.failing?.isDeadLetter ? null : p.failing });

function stateOf({ paused, members, settled }) {
  if (paused) return h("strong", { class: "bad" }, "paused");
  return members === 0 ? "empty" : settled ? "stable" : "rebalancing";
}

/** @param {Record<string, string>} filter */
function groupList(filter, options) {
  const trend = trends();
  return searchableList({
    noun: "groups",
    load: (state) => read("groups", { ...filter, ...state }),
    heads: [["Name", "name", "text"], "State", ["Members", "members"], ["Lag", "lag"], "Trend", ["Committed/s", "rate"]],
    row: (g) => [link("groups", g.name), stateOf(g), count(g.members),
      count(g.lag), trendOrStuck(trend(g.name, g.lag, g.earlierLag), g.stuck), count(g.recordsPerSecond)],
    ...options,
  });
}

export function groups() {
  return groupList({}, { empty: ["There are no consumer groups yet. Start one with ", code("tidemill consume TOPIC --group NAME"), "."] });
}

/** The groups that read a topic, with their lag in it. @param {string} topic */
export function groupsOf(topic) {
  return groupList({ topic }, { title: "Consumer groups", sort: "lag", empty: "No consumer group reads this topic.", everyMs: 5_000 });
}

/**
 * A dialog whose first confirmation shows the changes, and whose second one makes them.
 * `plan` requests the preview, and `apply` gets it and returns the text of the result. `option` holds further fields.
 */
function previewed(name, { label, input, option, verb, plan, apply }) {
  let shown = null;
  let edits = 0;
  const preview = h("div", {});
  const fields = h("div", { input: () => edits++ }, field(label, input), option);
  async function run(button) {
    if (shown) return apply(shown);
    const editsBefore = edits;
    const planned = await plan();
    if (editsBefore !== edits) return;
    shown = planned;
    preview.replaceChildren(
      table(["Topic", numeric("Partition"), numeric("Now"), numeric("After"), numeric("Skipped")],
        shown.rows.map((c) => [c.topic, c.partition, count(known(c.from)), count(known(c.to)), count(c.skipped)])),
      shown.skipped > 0 ? problem(`This skips ${some(shown.skipped, "record")} that the group has not processed.`) : "",
      muted(`${some(shown.total, "partition")} in all. Nothing has changed yet.`));
    button.textContent = verb;
    fields.addEventListener("input", () => {
      shown = null;
      preview.replaceChildren();
      button.textContent = "Preview";
    }, { once: true });
  }
  return { body: [h("p", {}, "Pause ", code(name), " or stop its consumers first."), fields, preview], confirm: "Preview", run };
}

function resetOffsets(name) {
  return action("Reset offsets", () => {
    const input = h("input", { required: true, placeholder: "earliest, latest, 120, -1h" });
    const rewindOnly = h("input", { type: "checkbox" });
    const allowSkip = h("input", { type: "checkbox" });
    const option = [
      h("label", { class: "check" }, rewindOnly, "Only rewind: move no partition forward"),
      h("label", { class: "check" }, allowSkip, "Allow skipping: let a time move partitions forward"),
    ];
    const reset = (execute) => act("reset", { name, to: input.value, rewindOnly: rewindOnly.checked, allowSkip: allowSkip.checked, execute });
    async function apply() {
      const { total, skipped } = await reset(true);
      return `The offsets of ${some(total, "partition")} were reset.${skipped > 0 ? ` That skipped ${some(skipped, "record")}.` : ""}`;
    }
    return previewed(name, { label: "To offset or time", input, option, verb: "Reset", plan: () => reset(false), apply });
  });
}

function shiftOffset(name, { topic, partition }) {
  return action("Shift", () => {
    const input = h("input", { required: true, placeholder: "1 skips a record, -10 repeats ten" });
    const plan = () => act("reset", { name, topic, partition, shiftBy: input.value });
    // It sets the offset of the preview, so that a repeated request cannot shift twice.
    async function apply({ rows: [{ to }] }) {
      const { rows } = await act("reset", { name, topic, partition, to, execute: true });
      return `The group continues at offset ${rows[0].to} of ${topic}/${partition}.`;
    }
    return previewed(name, { label: `Shift ${topic}/${partition} by`, input, verb: "Shift", plan, apply });
  }, `shift ${topic}/${partition}`);
}

/** @param {string} name */
export function group(name) {
  let page;
  const [state, lag, trend] = [{ page: rememberedPage() }, backlog("Lag in records", name, () => page.redraw()), trends()];
  // Kafka's consumers report no failures, so a stalled partition leads to its record too.
  const committed = (p) => (isStalled(p) ? nextRecordLink(p, count(p.committed)) : count(p.committed));
  const row = (owner) => (p) => [link("topics", p.topic), p.partition, committed(p), count(known(p.logEnd)), count(p.lag),
    partitionTrend(p), stalled(p.stalledMs), userText(p.client) ?? "none", !owner && p.mayShift && p.committed != null && shiftOffset(name, p)];
  async function load() {
    const g = await read("group", { name, ...state });
    lag.add(g.lag);
    const rows = g.rows.map(partitionOf).map((p) => ({ ...p, trend: trend(`${p.topic}/${p.partition}`, p.lag, p.earlierLag) }));
    return { ...g, rows, failing: g.failing.map(partitionOf) };
  }
  const render = (g) => [
    ownership(g.owner) ?? (g.mayReset && actions(resetOffsets(name))),
    g.paused && h("p", { class: "bad", role: "status" }, "Paused: the members of this group get no records until ", code("tidemill group resume"), " or its manifest resumes it."),
    g.heldBy.length > 0 && h("p", { role: "status" }, `Partitions were added, so newer records wait until the group has finished the older ones of ${g.heldBy.join(", ")}. `, code("tidemill group lift-marks"), " lets it continue out of order."),
    groupFailures(name, g),
    deadLettersOf(name, g.deadLetters, page.refresh),
    lag.chart(g.stuck),
    section("Partitions", table(["Topic", numeric("Partition"), numeric("Committed"), numeric("End offset"), numeric("Lag"), "Trend", numeric("No progress for"), "Consumer", ""],
      g.rows.map(row(g.owner))),
      g.total > g.rows.length && muted("The partitions with the largest lag come first."),
      pager(state, g.total, page.refresh)),
    section("Members", g.members.length > 0
      ? table(["Client", "Instance", numeric("Partitions"), "Member id"], g.members.map((m) => [userText(m.client), m.instance, m.partitions, code(m.id)]))
      : muted("No consumer is running, so the lag can only grow.")),
  ];
  return objectPage(load, render, (main) => (page = main));
}

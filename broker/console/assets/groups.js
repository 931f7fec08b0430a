// The consumer group pages.

import { act, read } from "./api.js";
import { backlog, trends } from "./chart.js";
import { action, actions, code, field, h, link, live, muted, numeric, ownership, pager, searchableList, section, table } from "./dom.js";
import { count, some } from "./format.js";

/** @param {Record<string, string>} filter */
function groupList(filter, options) {
  const trend = trends();
  return searchableList({
    noun: "groups",
    load: (state) => read("groups", { ...filter, ...state }),
    heads: [["Name", "name", "text"], "State", ["Members", "members"], ["Lag", "lag"], "Trend", ["Committed/s", "rate"]],
    row: (g) => [link("groups", g.name), g.members === 0 ? "empty" : g.settled ? "stable" : "rebalancing", count(g.members),
      count(g.lag), trend(g.name, g.lag, g.earlierLag), count(g.recordsPerSecond)],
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

/** The first confirmation shows the changes, and the second one makes them. */
function resetOffsets(name) {
  return action("Reset offsets", () => {
    let previewed = null;
    const preview = h("div", {});
    const to = h("input", { required: true, placeholder: "earliest, latest, 120, -1h" });
    async function run(button) {
      const execute = previewed === to.value;
      const plan = await act("reset", { name, to: to.value, execute });
      if (execute) return `The offsets of ${some(plan.total, "partition")} were reset.`;
      previewed = to.value;
      preview.replaceChildren(
        table(["Topic", numeric("Partition"), numeric("Now"), numeric("After")], plan.rows.map((c) => [c.topic, c.partition, count(c.from), count(c.to)])),
        muted(`${some(plan.total, "partition")} in all. Nothing has changed yet.`));
      button.textContent = "Reset";
      to.addEventListener("input", () => {
        previewed = null;
        preview.replaceChildren();
        button.textContent = "Preview";
      }, { once: true });
    }
    return { body: [h("p", {}, "Stop the consumers of ", code(name), " first."), field("To offset or time", to), preview], confirm: "Preview", run };
  });
}

/** @param {string} name */
export function group(name) {
  const [state, lag, trend] = [{ page: 0 }, backlog("Lag in records", name, () => page.redraw()), trends()];
  const row = (p) => [link("topics", p.topic), p.partition, count(p.committed), count(p.end), count(p.lag),
    p.trend, p.client ?? "none"];
  async function load() {
    const g = await read("group", { name, ...state });
    lag.add(g.lag);
    return { ...g, rows: g.rows.map((p) => ({ ...p, trend: trend(`${p.topic}/${p.partition}`, p.lag, p.earlierLag) })) };
  }
  const page = live(load, (g) => [
    ownership(g.owner) ?? actions(resetOffsets(name)),
    lag.chart(),
    section("Partitions", table(["Topic", numeric("Partition"), numeric("Committed"), numeric("End offset"), numeric("Lag"), "Trend", "Consumer"], g.rows.map(row)),
      pager(state, g.total, page.refresh)),
    section("Members", g.members.length > 0
      ? table(["Client", "Instance", numeric("Partitions"), "Member id"], g.members.map((m) => [m.client, m.instance, m.partitions, code(m.id)]))
      : muted("No consumer is running, so the lag can only grow.")),
  ]);
  return page;
}

// The list of tenants.

import { read } from "./api.js";
import { code, h, numeric, searchableList } from "./dom.js";
import { bytes, count } from "./format.js";

/** Each refresh asks the quorum. */
const TENANTS_MS = 10_000;

function usage({ used, limit }, format) {
  if (limit == null) return [format(used), h("span", { class: "muted" }, ", no limit")];
  return [`${format(used)} of ${format(limit)}`, used >= limit && h("strong", { class: "bad" }, " (full)")];
}

const patterns = (all) => (all.length > 0 ? all.map((pattern) => h("div", {}, code(pattern))) : h("span", { class: "muted" }, "none"));

export function tenants() {
  return searchableList({
    noun: "tenants",
    load: (state) => read("tenants", state),
    everyMs: TENANTS_MS,
    heads: ["Name", numeric("Partitions"), numeric("Queues"), numeric("On bookies"), "Topic names", "Queue names", "User names", "Managed by"],
    row: (t) => [t.name, usage(t.partitions, count), usage(t.queues, count), usage(t.storedBytes, bytes),
      patterns(t.topicPatterns), patterns(t.queuePatterns), patterns(t.userPatterns), t.managed && "the operator"],
    empty: ["There are no tenants yet. Create one with ", code("tidemill tenant set shop --names 'shop-*' --max-partitions 200"), "."],
  });
}

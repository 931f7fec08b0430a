// The list of policies.

import { read, root } from "./api.js";
import { code, h, numeric, searchableList } from "./dom.js";
import { stopped } from "./exchanges.js";
import { visible } from "./format.js";

/** Each refresh asks the quorum for its revision. */
const POLICIES_MS = 10_000;

const isolated = (text) => h("bdi", {}, visible(text));

/** A link to the policies with this name. @param {string} name */
export const policyLink = (name) => h("a", { href: `${root}policies?${new URLSearchParams({ search: name })}` }, isolated(name));

export function policies() {
  const definition = (p) => Object.keys(p.definition).sort().map((key) => h("div", {}, code(visible(`${key}=${p.definition[key]}`))));
  return searchableList({
    noun: "policies",
    load: (state) => read("policies", state),
    everyMs: POLICIES_MS,
    heads: ["Name", "Virtual host", "Kind", "Pattern", "Applies to", numeric("Priority"), "Definition", "Managed by"],
    row: (p) => [[isolated(p.name), stopped(p.owner?.stopped)], isolated(p.virtualHost), p.operatorPolicy ? "operator" : "regular", code(visible(p.pattern)),
      p.applyTo, p.priority, definition(p), p.managedBy && code(p.managedBy)],
    empty: ["There are no policies yet. Create one with ", code("tidemill policy set limits '^jobs' max-length=1000"), "."],
  });
}

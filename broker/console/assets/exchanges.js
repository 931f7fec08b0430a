// The exchange pages.

import { read } from "./api.js";
import { checkObject, code, facts, field, h, link, live, muted, numeric, objectPage, ownership, problem, remember, remembered, searchableList, section, show, table } from "./dom.js";
import { count, duration, some } from "./format.js";

/** Each refresh asks the quorum for its revision. */
const EXCHANGES_MS = 10_000;

const destination = ({ destination: { kind, name } }) => [`${kind} `, link(`${kind}s`, name)];
const optional = (text) => (text ? code(text) : "");

/** Says why a revocation has stopped a route, if it has. @param {string | null | undefined} why */
export const stopped = (why) => why && h("span", { class: "bad" }, ` (stopped: ${why})`);

/** Names a protection that an object asks for and does not have. @param {string} text */
export const warning = (text) => h("p", { class: "bad" }, `Warning: ${text}.`);

export function exchanges() {
  return searchableList({
    noun: "exchanges",
    load: (state) => read("exchanges", state),
    everyMs: EXCHANGES_MS,
    heads: ["Name", "Type", numeric("Bindings"), "Alternate"],
    row: (x) => [link("exchanges", x.name), x.config.kind, count(x.bindings), x.config.alternate && link("exchanges", x.config.alternate)],
    empty: ["There are no exchanges yet. Create one with ", code("tidemill exchange create events --type topic"), "."],
  });
}

function step({ exchange: name, matched, alternate }) {
  const result = matched > 0 ? `${some(matched, "matching binding")}.` : "no matching binding.";
  return h("li", {}, "Exchange ", link("exchanges", name), ` has ${result}`, alternate && [" It passes the message to its alternate ", link("exchanges", alternate), "."]);
}

function routes({ routes: rows, total, steps }) {
  const row = ({ binding, filterText, delayMs }) => [destination(binding), link("exchanges", binding.source), optional(binding.key), optional(filterText), delayMs > 0 && duration(delayMs)];
  return [
    h("p", {}, total > 0 ? `The message would reach ${some(total, "destination")}.` : "The message would reach no queue or topic that you may see."),
    total > 0 && table(["Destination", "From", "Key", "Headers", numeric("Delay")], rows.map(row)),
    total > rows.length && muted(`Only the first ${rows.length} are shown.`),
    h("ol", {}, steps.map(step)),
  ];
}

/** The bindings that lead to a queue. @param {string} name */
export function bindingsOf(name) {
  const row = ({ binding, filterText, claim, owner }) => [[link("exchanges", binding.source), stopped(owner?.stopped)], optional(binding.key), optional(filterText), optional(claim?.owner)];
  return section("Bindings", live(() => read("bindings", { name }), ({ rows, more }) => [
    rows.length > 0 ? table(["Exchange", "Key", "Headers", "Owner"], rows.map(row)) : muted("No exchange that you may see is bound to this queue."),
    more && muted(`Only the first ${rows.length} are shown. `, code(`tidemill exchange bindings --queue ${name}`), " lists all."),
  ], { everyMs: EXCHANGES_MS }));
}

/** Shows where a message would go. @param {string} name */
function router(name) {
  const result = h("div", { "aria-live": "polite" }, muted("Nothing is published."));
  let latest = 0;
  function submit(event) {
    event.preventDefault();
    remember({ ...Object.fromEntries(new FormData(form)), route: true });
    explain();
  }
  async function explain() {
    const turn = ++latest;
    const shown = await read("route", { ...Object.fromEntries(new FormData(form)), name }).then(routes, async (error) => {
      await checkObject(error);
      return problem(error.message);
    });
    if (turn === latest) show(result, shown);
  }
  const form = h("form", { class: "controls", submit },
    field("Routing key", h("input", { name: "key" })),
    field("Headers, one NAME=VALUE per line", h("textarea", { name: "headers", rows: "1" })),
    h("button", { class: "primary" }, "Route"));
  for (const input of form.querySelectorAll("input, textarea")) input.value = remembered(input.name);
  if (remembered("route")) explain();
  return section("Where would a message go?", form, result);
}

/** @param {string} name */
export function exchange(name) {
  const row = ({ binding, filterText, claim, owner }) => [[destination(binding), stopped(owner?.stopped)], optional(binding.key), optional(filterText), optional(claim?.owner)];
  const render = (x) => [
    ownership(x.claim?.owner),
    x.warnings.map(warning),
    h("section", {}, facts([
      ["Type", x.config.kind],
      ["Bindings", count(x.bindings)],
      ["Alternate", x.config.alternate ? [link("exchanges", x.config.alternate), stopped(x.alternateOwner?.stopped)] : "none"],
      ["Delay header", x.config.delayHeader || "none"],
      ["Internal", x.config.internal ? "yes" : "no"],
      ["Auto-delete", x.config.autoDelete ? "yes" : "no"],
    ])),
    section("Bindings",
      x.rows.length > 0
        ? table(["Destination", "Key", "Headers", "Owner"], x.rows.map(row))
        : muted("There are none that you may see. Add one with ", code(`tidemill exchange bind ${name} --queue QUEUE`), "."),
      x.more && muted(`Only the first ${x.rows.length} are shown. `, code(`tidemill exchange bindings ${name}`), " lists all.")),
  ];
  return objectPage(() => read("exchange", { name }), render, (main) => [router(name), main], { everyMs: EXCHANGES_MS });
}

// The messages of a queue, a page at a time, with actions on all of them or on the selected ones.

import { act, read, session } from "./api.js";
import { redriveToGroup } from "./dead-letters.js";
import { action, actions, code, field, h, live, muted, problem, remember, remembered, rememberedPage, section } from "./dom.js";
import { some } from "./format.js";
import { defaultsParameter, defaultsToggle, openWhole, readWhole, record, showExpanded } from "./record.js";

/** The URL keeps the starts of this many pages, which is how far Previous leads back after a reload. */
const URL_STARTS = 50;

/** What an action did. If it has left messages, this throws an error that says why. */
function outcome({ messages, skipped = [], remaining, causes = [] }, past) {
  const reasons = [...new Set(skipped)].map((why) => `Skipped ${some(skipped.filter((other) => other === why).length, "message")}: ${why}.`);
  if (remaining > 0) reasons.push(`Still here: ${some(remaining, "message")}.`);
  if (remaining > 0 && causes.length === 0) reasons.push("Repeat the redrive. A message stays if its queue is full or gone, or if its topic is compacted or refuses it.");
  const text = [`${some(messages, "message")} ${past}.`, ...reasons, ...causes].join(" ");
  if (reasons.length > 0) throw new Error(text);
  return text;
}

/** It offers no action until `permit(true)` says that the user may manage the queue. @param {string} name */
export function messages(name) {
  /** Where this page and each one before it begins. The first page has no entry. */
  const starts = remembered("from").split(",").filter(Boolean).slice(-URL_STARTS);
  /** The pages between the first one and those in `starts`. */
  let omitted = starts.length > 0 ? Math.max(0, rememberedPage() - starts.length) : 0;
  /** Only messages on the page can be selected, so that an action never takes one that is out of sight. */
  const selected = new Set();

  // A user may have the grant to purge without the one to read.
  let [denied, mayManage] = [null, false];
  const load = () => denied ?? read("messages", { name, from: starts.at(-1) ?? "", ...defaultsParameter() }).catch((error) => {
    if (error.status !== 403) throw error;
    denied = { rows: [], denial: error.message };
    return denied;
  });

  /** @returns {import("./record.js").Entry} */
  const entry = (row) => ({ id: row.position, row, load: (more) => readWhole("message", { name, from: row.position, ...more }) });

  async function find(position) {
    const { rows: [row] } = await read("messages", { name, from: position, ...defaultsParameter() });
    if (row?.position !== position) throw new Error(`Message ${position} is no longer in the queue.`);
    return entry(row);
  }

  const earlier = h("div", { class: "earlier" });
  let isRestored = false;

  function forgetExpanded() {
    remember({ expanded: false });
    earlier.replaceChildren();
  }

  const boxes = () => [...list.querySelectorAll(".message > input")];

  function updateToolbar() {
    for (const button of [redriveSelected, deleteSelected]) button.disabled = !session.actions || selected.size === 0;
    selection.textContent = `${some(selected.size, "message")} selected`;
  }

  function select(box, isSelected) {
    box.checked = isSelected;
    if (isSelected) selected.add(box.value);
    else selected.delete(box.value);
    updateToolbar();
  }

  const selectAll = (isSelected) => boxes().forEach((box) => select(box, isSelected));

  async function run(operation, parameters, past) {
    const result = await act(operation, { name, ...parameters });
    selectAll(false);
    forgetExpanded();
    list.refresh();
    return outcome(result, past);
  }

  const redriveSelected = action("Redrive selected", () => {
    const [positions, destination] = [[...selected], h("input", { placeholder: "the queue that each came from" })];
    return {
      body: [h("p", {}, `Move ${some(positions.length, "message")} out of `, code(name), "?"), field("To queue (optional)", destination)],
      confirm: "Redrive",
      run: () => run("redrive-messages", { positions: positions.join(), from: starts.at(-1) ?? "", destination: destination.value.trim() }, "moved"),
    };
  });
  const deleteSelected = action("Delete selected", () => {
    const positions = [...selected];
    return {
      body: h("p", {}, `Delete ${some(positions.length, "message")} from `, code(name), "? This cannot be undone."),
      confirm: "Delete",
      run: () => run("delete-messages", { positions: positions.join() }, "deleted"),
    };
  });
  const selection = muted();
  const defaults = defaultsToggle(() => list.refresh());
  const toolbar = h("div", { class: "controls", hidden: true },
    h("button", { click: () => selectAll(true) }, "Select page"), h("button", { click: () => selectAll(false) }, "Select none"),
    redriveSelected, deleteSelected, selection);

  function bulkAction(operation, label, question, past) {
    return action(label, () => ({ body: h("p", {}, question), confirm: label, run: () => run(operation, {}, past) }));
  }

  const redriveAll = bulkAction("redrive", "Redrive all", ["Move all dead letters in ", code(name), " back to the queues that they came from?"], "moved back");
  const purge = bulkAction("purge", "Purge", ["Remove all messages from ", code(name), "? This cannot be undone."], "removed");
  [redriveAll.hidden, purge.hidden] = [true, true];

  function message(row) {
    const { position, state, deliveries, error } = row;
    const view = record(entry(row));
    const line = view.querySelector("summary");
    if (state !== "available") line.firstChild.after(h("em", {}, state));
    line.after(h("div", {},
      h("p", {}, "Position ", code(position), `, ${state}. Deliveries by this queue: ${deliveries}.`, error != null && " Last error:"),
      error != null && h("pre", { class: "bad" }, error)));
    const change = (event) => select(event.target, event.target.checked);
    const box = h("input", { type: "checkbox", value: position, "data-key": `select ${position}`, "aria-label": `Select message ${position}`, change });
    // As a property, the selection does not count as a change of the page.
    box.checked = selected.has(position);
    return h("div", { class: "message" }, mayManage && box, view);
  }

  function pager(next) {
    const here = starts.length;
    // Until the other page has loaded, a second click must not turn again.
    const turn = (text, disabled, change) => h("button", { disabled, click() {
      if (starts.length !== here) return;
      change();
      if (starts.length === 0) omitted = 0;
      remember({ from: starts.slice(-URL_STARTS).join(), page: starts.length > 0 && omitted + starts.length + 1 });
      forgetExpanded();
      list.refresh();
    } }, text);
    return (next || here > 0) && h("div", { class: "controls", "data-next": next ?? "" },
      turn("First", here === 0, () => starts.splice(0)), turn("Previous", here === 0, () => starts.pop()),
      turn("Next", !next, () => starts.push(next)), muted(`Page ${omitted + here + 1}`));
  }

  function empty(next) {
    if (next || starts.length > 0) return muted("This page has no messages.");
    return muted("The queue is empty. Send a message with ", code(`tidemill queue send ${name} hello`), ".");
  }

  const list = live(load, ({ rows, next, denial }) => {
    const shown = new Set(rows.map((row) => row.position));
    for (const position of selected) if (!shown.has(position)) selected.delete(position);
    if (!isRestored) queueMicrotask(() => showExpanded(earlier, [...shown], find));
    isRestored = true;
    toolbar.hidden = !mayManage || rows.length === 0;
    const returnable = rows.map((row) => row.deadLetter).filter((dead) => mayManage && dead?.mayReturn);
    redriveAll.hidden = returnable.every((dead) => dead.isOfGroup);
    const groups = [...new Set(returnable.filter((dead) => dead.isOfGroup).map((dead) => dead.queue))];
    defaults.update(rows);
    updateToolbar();
    return [
      groups.length > 0 && h("div", { class: "controls" }, groups.map((group) => redriveToGroup(name, group, list.refresh))),
      denial ? problem(denial) : rows.length > 0 ? rows.map(message) : empty(next),
      pager(next),
    ];
  });
  function permit(isPermitted) {
    if (mayManage === isPermitted) return;
    [mayManage, purge.hidden] = [isPermitted, !isPermitted];
    list.redraw();
  }

  if (remembered("open")) openWhole(find(remembered("open")));
  return Object.assign(section("Messages", actions(redriveAll, purge, defaults), toolbar, earlier, list), { permit });
}

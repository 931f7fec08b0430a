// The browser of a topic: pages in both directions, searching and following.

import { act } from "./api.js";
import { checkObject, code, field, h, muted, problem, remember, remembered, section, show } from "./dom.js";
import { count, some } from "./format.js";
import { defaultsParameter, defaultsToggle, loader, openWhole, record, showExpanded } from "./record.js";

/** A search pauses at this many matches, and following drops the oldest records beyond it. */
const KEPT = 500;
const WAIT_MS = 1_000;
/** How often a request is repeated while a partition is unavailable. */
const RETRIES = 10;
/** The longest cursor that is put into the URL. Proxies refuse a URL of several kilobytes. */
const URL_CURSOR = 2_000;

const OPPOSITE = { older: "newer", newer: "older" };
const wait = () => new Promise((resolve) => { setTimeout(resolve, WAIT_MS); });

/** @returns {import("./record.js").Entry} */
function entry(topic, topicId, listed) {
  const row = { ...listed, topic, topicId };
  return { id: `${row.partition}/${row.offset}`, row, load: loader(row) };
}

/** The record at an offset or a time. With `orNext`, an offset between two records stands for the later one. */
async function findRecord(name, partition, from, orNext = false) {
  const page = await act("records", { name, partition, from, direction: "newer", ...defaultsParameter() });
  const { rows: [row], first: [first], end: [end] } = page;
  const offset = /^\d+$/.test(from) ? Number(from) : null;
  const place = `Record ${partition}/${offset}`;
  if (offset != null && offset < first) throw new Error(`${place} no longer exists. The partition now starts at offset ${first}.`);
  if (row && (offset == null || orNext || row.offset === offset)) return entry(name, page.topicId, row);
  if (!row && (page.failure || page.remaining > 0)) throw new Error(`Partition ${partition} could not be read: ${page.failure?.message ?? "it is too slow"}.`);
  if (offset == null) throw new Error(`Partition ${partition} has no such record.`);
  if (offset >= end) throw new Error(`${place} does not exist yet. The partition ends at offset ${end}.`);
  throw new Error(`${place} no longer exists, or its offset belongs to a transaction's marker or an aborted record.`);
}

/** @param {string} name */
export function browser(name) {
  let [query, rows] = [{}, []];
  /** The last response, and the position of each partition at the older and the newer edge of `rows`. */
  let [last, edges] = [null, null];
  /** One pass in one direction, over as many requests as it takes. */
  let scan = null;
  /** What is running: "scan", "follow" or nothing. Every change makes the responses that are still on their way obsolete. */
  let [activity, latest, error] = [null, 0, null];
  /** The paging button that had the focus when it was disabled. */
  let focused = null;
  const isSearch = () => Boolean(query.key || query.text);

  // The positions of many partitions do not fit into a URL, so they are sent as a form. An error is returned.
  const request = (direction, cursor, until) => act("records",
    { ...query, ...defaultsParameter(), name, direction, topicId: last?.topicId ?? "", cursor: cursor?.join(".") ?? "", until: until?.join(".") ?? "" })
    .catch(async (failure) => {
      await checkObject(failure);
      if (failure.status === 403) [form.hidden, controls.hidden] = [true, true];
      return failure;
    });

  function begin(next) {
    [activity, error] = [next, null];
    remember({ follow: next === "follow", ...(next === "follow" && { older: false, newer: false }) });
    draw();
    return ++latest;
  }

  /** Puts a response's rows next to those that are shown, or in their place. */
  function add(page, replace) {
    if (replace) [rows, edges] = [[], { [OPPOSITE[page.direction]]: page.start }];
    rows = page.direction === "older" ? [...rows, ...page.rows] : [...page.rows.toReversed(), ...rows];
    [edges[page.direction], last] = [page.cursor, page];
  }

  /** Reads one page, or searches until the end. Returns true unless it was interrupted. */
  async function run() {
    const turn = begin("scan");
    for (let retries = 0; ;) {
      const page = await request(scan.direction, edges?.[scan.direction] ?? scan.cursor, scan.until);
      if (turn !== latest) return;
      const failed = page instanceof Error;
      error = failed ? page.message : null;
      if (!failed) {
        // The records that are shown stay until there are others to show.
        const isTurned = scan.replace && page.rows.length > 0;
        if (edges && isTurned && scan.isTurn) rememberPage(page);
        add(page, !edges || isTurned);
        scan.replace &&= page.rows.length === 0;
        scan.direction = page.direction;
        // A search of a busy topic would otherwise never end.
        if (page.direction === "newer") scan.until ??= page.end;
        [scan.advanced, scan.scanned, scan.remaining] = [scan.advanced + page.advanced, scan.scanned + page.scanned, page.remaining];
        if (page.rows.length > 0 || rows.length === 0) drawRows();
        if (page.remaining === 0 || (!scan.replace && rows.length >= (isSearch() ? KEPT : 1))) break;
      }
      const isStuck = failed || page.advanced === 0;
      // Waiting for a quota is no failure.
      if (page.status !== 429) retries = isStuck ? retries + 1 : 0;
      if (retries > RETRIES || (failed && ![429, 503].includes(page.status))) break;
      draw();
      if (isStuck) await wait();
      if (turn !== latest) return;
    }
    activity = null;
    draw();
    return true;
  }

  /** Puts the start of a page into the URL, or removes it, and forgets the records that were open. */
  function rememberPage(page) {
    const cursor = page?.start.join(".");
    remember({ older: false, newer: false, expanded: false, ...(cursor?.length <= URL_CURSOR && { [page.direction]: cursor }) });
    earlier.replaceChildren();
  }

  /** Shows what the URL names. */
  async function restore() {
    const [open, isFollowing] = [remembered("open"), remembered("follow")];
    const find = (id) => findRecord(name, id.split("/")[0], id.split("/")[1] ?? "");
    // A link from a group or a queue names its record with the form's fields.
    if (["true", "next"].includes(open)) openWhole(findRecord(name, query.partition || 0, query.from, open === "next"));
    else if (open) openWhole(find(open));
    if (!await startAtUrl() || !last) return;
    showExpanded(earlier, rows.map((row) => entry(name, last.topicId, row).id), find);
    if (isFollowing) follow();
  }

  function startAtUrl() {
    const direction = Object.keys(OPPOSITE).find(remembered) ?? "";
    return start(direction, direction ? remembered(direction).split(".") : null);
  }

  function start(direction, cursor) {
    scan = { direction, cursor, isTurn: direction !== "", until: null, replace: true, advanced: 0, scanned: 0, remaining: null };
    return run();
  }

  function resume() {
    scan.replace ||= rows.length >= KEPT;
    run();
  }

  /** Adds the records after the newer edge. Returns whether more are waiting. */
  async function catchUp(turn) {
    // A busy topic grows faster than a page can show, so following it skips ahead, unless the form selects records.
    const skips = !query.from && !isSearch();
    const page = await (skips ? request("older", null, edges?.newer) : request("newer", edges?.newer));
    if (turn !== latest) return false;
    error = page instanceof Error ? page.message : null;
    if (error) return false;
    if (!skips || !edges) add(page, !edges);
    else if (page.remaining > 0) add(page, true);
    else [rows, edges.newer, last] = [[...page.rows, ...rows], page.start, page];
    edges.older = page.start.map((_, i) => edges.older[i] ?? 0);
    for (const row of rows.splice(KEPT)) {
      const i = query.partition ? 0 : row.partition;
      edges.older[i] = Math.max(edges.older[i], row.offset + 1);
    }
    scan = null;
    if (page.rows.length > 0 || rows.length === 0) drawRows();
    return !skips && page.remaining > 0 && page.advanced > 0;
  }

  async function follow() {
    const turn = begin("follow");
    while (turn === latest && list.isConnected) {
      const hasMore = await catchUp(turn);
      draw();
      if (!hasMore) await wait();
    }
  }

  /** Shows what was just written, unless the page is busy or far from the end. */
  async function load() {
    if (activity || (query.from && scan && scan.remaining !== 0)) return;
    await catchUp(begin(null));
    draw();
  }

  function submit(event) {
    event.preventDefault();
    const { from, key, text } = form.elements;
    if (!from.value && (key.value || text.value)) from.value = "earliest";
    query = Object.fromEntries(new FormData(form));
    remember(query);
    rememberPage(null);
    restart();
  }

  function restart() {
    [rows, last, edges] = [[], null, null];
    drawRows();
    startAtUrl();
  }

  function drawRows() {
    // A search reads the partitions one after another.
    const sorted = isSearch() && last?.end.length > 1 ? rows.toSorted((a, b) => b.timeMs - a.timeMs) : rows;
    defaults.update(rows);
    show(list, sorted.map((row) => record(entry(name, last.topicId, row))));
  }

  const fraction = () => (scan.remaining === 0 ? 1 : scan.advanced / (scan.advanced + (scan.remaining ?? 1)));
  const hasOlder = () => Boolean(edges?.older.some((at, i) => at > last.first[i]));

  function outcome() {
    if (activity === "follow") return "Following new records.";
    if (!scan) return "";
    if (!isSearch()) {
      if (activity) return "Loading…";
      return scan.remaining === 0 ? `There are no ${scan.direction} ones.` : "";
    }
    const scanned = `${some(scan.scanned, "record")} scanned`;
    if (scan.remaining === 0) return `The search is complete: ${scanned}.`;
    const progress = `${Math.floor(100 * fraction())}%, ${scanned}`;
    if (activity) return `Searching: ${progress}.`;
    return `The search ${!scan.replace && rows.length >= KEPT ? "has filled the page" : "is stopped"} at ${progress}. Choose Continue.`;
  }

  function notes({ first, end, omitted, openTransaction, failure }) {
    const isEmpty = !omitted && first.every((at, i) => at >= end[i]);
    return [
      muted(`Showing ${some(rows.length, "record")} from ${some(end.length, "partition")}, newest first. ${outcome()}`,
        isEmpty && [" Write one with ", code(`echo hello | tidemill produce ${name}`), "."]),
      openTransaction && muted("A transaction is open. The records from its first one on appear when it ends."),
      omitted > 0 && problem(`Not included: ${some(omitted, "further partition")}. Enter a partition to read it.`),
      failure && problem(`Records may be missing here, because ${count(failure.partitions)} of the partitions could not be read. `
        + `Partition ${failure.partition}: ${failure.message}.`),
    ];
  }

  function draw() {
    const isScanning = activity === "scan";
    // A browser takes the focus from a disabled button, so it is given back when the page has loaded.
    if (document.activeElement !== document.body) focused = [older, newer].find((control) => control === document.activeElement);
    older.disabled = isScanning || !hasOlder();
    newer.disabled = isScanning || !edges;
    if (focused && !isScanning) {
      focused.focus({ preventScroll: true });
      focused = null;
    }
    stop.hidden = !isScanning;
    more.hidden = activity != null || scan == null || scan.remaining === 0 || (!isSearch() && !scan.replace);
    followButton.setAttribute("aria-pressed", String(activity === "follow"));
    const next = h("div", {},
      isScanning && isSearch() && h("progress", { "aria-label": "Search progress", value: fraction() }),
      last ? notes(last) : !error && muted(outcome()), error && problem(error));
    // An unchanged alert is not announced again.
    if (next.innerHTML !== status.innerHTML) status.replaceChildren(...next.childNodes);
  }

  const button = (label, click) => h("button", { type: "button", click }, label);
  const [older, newer] = [button("Older", () => start("older")), button("Newer", () => start("newer"))];
  const [stop, more] = [button("Stop", () => begin(null)), button("Continue", resume)];
  const followButton = button("Follow", () => (activity === "follow" ? begin(null) : follow()));
  const defaults = defaultsToggle(restart);
  const controls = h("div", { class: "controls" }, newer, older, followButton, stop, more, defaults);
  const [list, earlier, status] = [h("div", {}), h("div", { class: "earlier" }), h("div", {})];
  const form = h("form", { class: "controls", submit },
    field("Partition", h("input", { name: "partition", type: "number", min: "0", placeholder: "all" })),
    field("From offset or time", h("input", { name: "from", placeholder: "latest, earliest, 120, -1h" })),
    field("Key equals", h("input", { name: "key", size: "12" })),
    field("Contains text", h("input", { name: "text", size: "14" })),
    h("button", { class: "primary" }, "Browse"));
  for (const input of form.querySelectorAll("input")) input.value = remembered(input.name);
  query = Object.fromEntries(new FormData(form));
  restore();
  return Object.assign(section("Records", form, controls, status, earlier, list), { load });
}

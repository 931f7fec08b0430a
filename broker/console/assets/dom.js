// Building blocks of the pages. Strings always become text nodes, never markup.

import { declaredName, root, session } from "./api.js";
import { replaceKeepingPlace } from "./focus.js";
import { count, visible } from "./format.js";

const REFRESH_MS = 2_000;
/** Each denial is a line in the audit log, so a denied request is repeated less often. */
const DENIED_MS = 30_000;
const PAGE = 50;
/** A cell with more characters than this may wrap. */
const LONG_CELL = 24;

/** @param {string} tag @param {Record<string, unknown>} attributes @param {...unknown} children */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...nodes(children));
  return element;
}

const nodes = (children) => [children].flat(Infinity).filter((child) => child != null && child !== false);

export const section = (title, ...children) => h("section", {}, h("h2", {}, title), children);
export const muted = (...children) => h("p", { class: "muted" }, children);
export const code = (text) => h("code", {}, text);
// A group may be named "." or "..", which a browser removes from a path, or contain a slash, which a proxy may decode.
export const href = (kind, name) => `${root}${kind}${/^\.\.?$|\//.test(name) ? "?name=" : "/"}${encodeURIComponent(name)}`;
export const link = (kind, name) => h("a", { href: href(kind, name), title: declaredName(kind, name) ? `Stored as ${name}` : false }, shownName(kind, name));
export const field = (label, input) => h("label", {}, label, input);
export const problem = (text) => h("p", { class: "bad", role: "alert" }, text);

/** The name that an application has declared, or else the stored one. @param {string} kind @param {string} stored */
export function shownName(kind, stored) {
  const declared = declaredName(kind, stored);
  if (!declared) return stored;
  const { name, virtualHost } = declared;
  return [h("bdi", {}, visible(name)), virtualHost && h("span", { class: "muted" }, " in ", h("bdi", {}, visible(virtualHost)))];
}

/** Stores the page's state in its URL. An empty value removes the parameter. @param {Record<string, string | number | boolean>} parameters */
export function remember(parameters) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(parameters)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  if (url.href !== location.href) history.replaceState(null, "", url);
}

/** @param {string} name */
export const remembered = (name) => new URLSearchParams(location.search).get(name) ?? "";

/** @param {[string, unknown][]} pairs */
export function facts(pairs) {
  return h("dl", { class: "facts" }, pairs.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/** The head of a column of numbers, which is aligned right. @param {string} label */
export const numeric = (label) => h("th", { scope: "col", class: "number" }, label);

/** A head is text, or a cell. @param {(string | HTMLElement)[]} heads @param {unknown[][]} rows */
export function table(heads, rows) {
  const columns = heads.map((text) => (text.tagName === "TH" ? text : h("th", { scope: "col" }, text)));
  function cell(content, column) {
    const element = h("td", {}, content);
    if (columns[column].className === "number") element.className = "number";
    else if (element.textContent.length > LONG_CELL) element.className = "long";
    return element;
  }
  const body = h("tbody", {}, rows.map((row) => h("tr", {}, row.map(cell))));
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, h("tr", {}, columns)), body));
}

/** Says who owns an object, if a manifest does. @param {string | null} owner */
export function ownership(owner) {
  return owner && muted("Managed by ", code(owner), ". Its definition is read-only here: change the manifest.");
}

/** Replaces the children of `element`, and keeps the reader's place in it. */
export const show = (element, children) => replaceKeepingPlace(element, nodes(children));

/** Whether the error says that the object is missing, or hidden from the user. */
const isGone = (error) => error.status === 403 || error.status === 404;

/** The main part of the page of a topic, group, queue or exchange. */
let mainPart = null;

/** A further part of a page awaits this before it shows an error. If the object itself is gone, only the main part says so. */
export const checkObject = (error) => (isGone(error) ? mainPart?.refresh() : null);

/**
 * The page of an object. Its main part is `live(load, render, options)`, and `parts(main)` returns that among the others.
 * While the object is gone, the page shows only the main part's error.
 */
export function objectPage(load, render, parts, options) {
  const page = h("div", {});
  let isShown = false;
  function showParts() {
    if (!isShown) show(page, parts(mainPart));
    isShown = true;
  }
  function failed(error) {
    if (!isGone(error) || !isShown) return;
    isShown = false;
    show(page, mainPart);
    announce();
    document.querySelector("dialog")?.close();
  }
  mainPart = live(load, (data) => {
    showParts();
    return render(data);
  }, { ...options, failed });
  showParts();
  return page;
}

/**
 * An element that shows `render(await load())` and refreshes itself until it is removed. `refresh()` does so at once, and `redraw()` renders
 * the same data again. After an error, the last content stays, dimmed, and `failed` is called. A denial or a missing object removes it.
 * @param {() => Promise<any>} load @param {(data: any) => unknown} render
 */
export function live(load, render, { everyMs = REFRESH_MS, failed = () => {} } = {}) {
  const [status, content] = [h("div", {}), h("div", {}, muted("Loading…"))];
  let [timer, latest, shown, current, pending] = [0, 0, "", null, null];
  function redraw() {
    if (!current) return;
    const next = h("div", {}, render(current.data));
    // An unchanged page keeps its text selection and scroll position.
    if (next.innerHTML !== shown) {
      shown = next.innerHTML;
      show(content, [...next.childNodes]);
    }
  }
  /** Resolves when the latest request has been shown, even if it has replaced this one. */
  async function refresh() {
    let awaited;
    pending = update();
    while (awaited !== pending) await (awaited = pending);
  }
  async function update() {
    clearTimeout(timer);
    const turn = ++latest;
    let waitMs = everyMs;
    try {
      const data = await load();
      if (turn !== latest) return;
      current = { data };
      redraw();
      status.replaceChildren();
      content.className = "";
      // Rendering may have started another refresh.
      if (turn !== latest) return;
    } catch (error) {
      if (element !== mainPart) await checkObject(error);
      if (turn !== latest) return;
      [content.className, waitMs, current] = ["stale", REFRESH_MS, null];
      failed(error);
      if (isGone(error)) shown = "";
      if (error.status === 403) waitMs = DENIED_MS;
      const advice = { 403: "Ask an administrator for access.", 404: "Choose a section above to see what exists." }[error.status] ?? "This page keeps trying.";
      const text = `${error.message.replace(/\.?$/, ".")} ${advice}`;
      if (status.textContent !== text) status.replaceChildren(problem(text));
      if (!shown) content.replaceChildren();
    }
    timer = setTimeout(function next() {
      if (!element.isConnected) return;
      if (document.hidden) timer = setTimeout(next, REFRESH_MS);
      else refresh();
    }, waitMs);
  }
  const element = Object.assign(h("div", {}, status, content), { refresh, redraw });
  refresh();
  return element;
}

/** The index of the page that the URL's parameter `key` names. */
export const rememberedPage = (key = "page") => (/^[1-9]\d{0,8}$/.test(remembered(key)) ? remembered(key) - 1 : 0);

/** Buttons that change `state.page` and the URL's parameter `key`. @param {{page: number}} state @param {number} total @param {() => void} refresh */
export function pager(state, total, refresh, key = "page") {
  const lastPage = Math.max(0, Math.ceil(total / PAGE) - 1);
  function go(page) {
    state.page = Math.max(0, Math.min(page, lastPage));
    remember({ [key]: state.page > 0 && state.page + 1 });
    refresh();
  }
  // The table has shrunk, or the link is old.
  if (state.page > lastPage) go(lastPage);
  if (lastPage === 0) return null;
  const [first, last] = [state.page * PAGE, Math.min(total, (state.page + 1) * PAGE)];
  const turn = (text, step, disabled) => h("button", { disabled, click: () => go(state.page + step) }, text);
  return h("div", { class: "controls" }, turn("Previous", -1, first === 0), turn("Next", 1, last >= total),
    muted(`${count(first + 1)} to ${count(last)} of ${count(total)}`));
}

/** Names the brokers whose figures a response lacks. @param {{name: string, reason: string}[]} [missing] */
export function missingBrokers(missing = []) {
  return missing.map(({ name, reason }) => problem(`The figures of broker ${name} are missing: ${reason}.`));
}

/** The head of a column that sorts the whole list. Text starts in ascending order, and numbers in descending order. */
function sortingHead([label, column, kind], state, refresh) {
  const isCurrent = state.sort === column;
  const order = isCurrent && ((kind === "text") === state.reverse ? "descending" : "ascending");
  function click() {
    Object.assign(state, { sort: column, reverse: state.sort === column && !state.reverse, page: 0 });
    refresh();
  }
  return h("th", { scope: "col", class: kind !== "text" && "number", "aria-sort": order }, h("button", { class: "sort", "data-key": `sort ${column}`, click }, label));
}

/**
 * A list with a search box. A head is a label, or `[label, column, kind]` if the broker can sort by it. `empty` says what to do when there is
 * nothing at all, unless grants may be the reason; `none` says it in any case. With a `title`, it is part of a page and has no search box.
 * The search, the order and the page number are in the URL.
 */
export function searchableList({ title, noun, load, heads, row, empty, none, sort = heads.find(Array.isArray)?.[1] ?? "", everyMs }) {
  const nothing = none ?? (session.cluster ? empty : `There are no ${noun} that your grants let you see.`);
  const key = (name) => (title ? `${noun}.${name}` : name);
  const state = {
    search: title ? "" : remembered("search"),
    page: rememberedPage(key("page")),
    sort: heads.some((spec) => spec[1] === remembered(key("sort")) && Array.isArray(spec)) ? remembered(key("sort")) : sort,
    reverse: remembered(key("reverse")) === "true",
  };
  function refresh() {
    remember({
      [key("search")]: state.search,
      [key("sort")]: state.sort !== sort && state.sort,
      [key("reverse")]: state.reverse,
      [key("page")]: state.page > 0 && state.page + 1,
    });
    list.refresh();
  }
  // A cell is copied, because rendering would otherwise take it out of the table that is shown.
  const head = (spec) => (Array.isArray(spec) ? sortingHead(spec, state, refresh) : spec.cloneNode?.(true) ?? spec);
  const list = live(() => load(state), (data) => [
    missingBrokers(data.missing),
    data.incomplete && problem("Some brokers or coordinators did not respond, so this list may be incomplete."),
    data.total > 0 ? table(heads.map(head), data.rows.map(row)) : muted(state.search ? `No ${noun} match. Try a shorter search.` : nothing),
    pager(state, data.total, list.refresh, key("page")),
  ], { everyMs });
  if (title) return section(title, list);
  const input = (event) => {
    Object.assign(state, { search: event.target.value, page: 0 });
    refresh();
  };
  return h("section", {}, h("div", { class: "controls" }, field(`Search ${noun}`, h("input", { type: "search", value: state.search, input }))), list);
}

/** Shows the result of an action at the bottom of the window. Without a text, it removes the last one. @param {string} [text] */
function announce(text) {
  show(document.getElementById("notice"),
    text && h("div", { class: "controls good" }, h("span", {}, text), h("button", { click: () => announce() }, "Dismiss")));
}

/**
 * A button that opens a confirmation dialog. `run` returns the text of a success, or nothing to keep the dialog open.
 * It throws if the action has failed, even in part, and the dialog then shows why.
 * `key` identifies the button across refreshes, if its label changes or is not unique.
 * @param {string} label @param {() => {body: unknown, confirm: string, run: (button: HTMLElement) => Promise<string | void>}} describe
 */
export function action(label, describe, key = label) {
  function open() {
    announce();
    const { body, confirm, run } = describe();
    const [status, button] = [h("div", {}), h("button", { class: "primary" }, confirm)];
    async function submit(event) {
      event.preventDefault();
      button.disabled = true;
      status.replaceChildren();
      try {
        const result = await run(button);
        if (result) {
          dialog.close();
          announce(result);
        }
      } catch (error) {
        status.replaceChildren(problem(error.message));
        status.scrollIntoView({ block: "nearest" });
        checkObject(error);
      }
      button.disabled = false;
    }
    const cancel = h("button", { type: "button", click: () => dialog.close() }, "Cancel");
    const form = h("form", { submit }, h("h2", {}, label), body, status, h("div", { class: "controls" }, cancel, button));
    function close() {
      dialog.remove();
      // A refresh may have replaced the button that opened the dialog.
      [...document.querySelectorAll("main button")].find((opener) => opener.dataset.key === key)?.focus();
    }
    const dialog = h("dialog", { "aria-label": label, close }, form);
    document.body.append(dialog);
    dialog.showModal();
  }
  return h("button", { disabled: !session.actions, "data-key": key, click: open }, label);
}

/** A row of actions, with the reason if they are off. */
export function actions(...buttons) {
  const off = !session.actions && muted("Actions are off. The broker setting ", code("console=actions"), " turns them on.");
  return h("div", { class: "controls" }, buttons, off);
}

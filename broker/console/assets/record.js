// One record or message: a line that opens to a preview, and a dialog with all of its bytes.

import { readBytes } from "./api.js";
import { checkObject, code, h, link, muted, problem, remember, remembered, show } from "./dom.js";
import { bytes, count, hex, indented, some, time, visible } from "./format.js";
import { subjectLink } from "./schemas.js";

/** Characters of a key or value in the line. */
const LINE = 200;
/** Bytes of a binary value in the preview. */
const PREVIEW_DUMP = 1 << 10;
/** Bytes of one key, value or header that the dialog shows at a time. */
const WINDOW = 64 << 10;
/** Headers that the dialog shows at a time. */
const HEADERS = 20;
/** How long a browser has to start saving a download. */
const SAVE_MS = 10_000;
/** Expanded records that the URL keeps. A reload may need a request for each. */
const EXPANDED = 10;
const TOMBSTONE = "no value (tombstone)";

const plain = (content) => visible(content.text ?? content.hex);
/** No text can look like this. */
const absent = (text) => h("em", { class: "absent" }, text);
const decode = (data) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(data);

/** Lines of 16 bytes: the position, hex, and ASCII. @param {ArrayLike<number>} data @param {number} first */
function dump(data, first = 0) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const line = Array.from(data.slice(at, at + 16));
    const text = line.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${hex(first + at, 8)}  ${line.map((byte) => hex(byte)).join(" ").padEnd(47)}  ${text}`);
  }
  return h("pre", { class: "dump" }, lines.join("\n"));
}

/** A key or a header, with a mark if it is cut. */
function marked(content) {
  if (content == null) return absent("no value");
  return [code(plain(content)), content.cut && h("span", { class: "muted" }, `… (only the start of ${bytes(content.size)})`)];
}

function shortened(content) {
  if (content == null) return absent(TOMBSTONE);
  if (content.decoded) return shortened(content.decoded);
  const text = plain(content);
  return code(text.length > LINE || content.cut ? `${text.slice(0, LINE)}…` : text);
}

function preview(value) {
  if (value == null) return h("p", {}, absent(TOMBSTONE));
  const data = value.hex?.split(" ", PREVIEW_DUMP).map((digits) => parseInt(digits, 16));
  const isCut = value.cut || (data != null && data.length < value.size);
  return [
    muted(bytes(value.size), data && ", binary", isCut && "; only the start is shown"),
    data ? dump(data) : h("pre", {}, indented(plain(value))),
  ];
}

/** The parameter that asks for the Protobuf fields that are 0, false or empty. The choice is in the page's URL. */
export const defaultsParameter = () => ({ defaults: remembered("defaults") === "true" });

/** A button for that choice. `update(rows)` shows it if it matters for these rows. @param {() => void} changed */
export function defaultsToggle(changed) {
  const isOn = () => defaultsParameter().defaults;
  function click() {
    remember({ defaults: !isOn() });
    button.setAttribute("aria-pressed", isOn());
    changed();
  }
  const title = "Also show the Protobuf fields that are 0, false or empty";
  const button = h("button", { type: "button", title, hidden: !isOn(), "aria-pressed": String(isOn()), click }, "Show defaults");
  // It is not hidden again, because it may have the focus.
  const update = (rows) => { button.hidden &&= !rows.some((row) => [row.key, row.value].some((content) => content?.decoded?.type === "Protobuf")); };
  return Object.assign(button, { update });
}

/** The JSON form of a key or value, or why it has none although a schema applies. */
function decodedPreview(noun, content) {
  if (content?.undecodable) return h("p", { class: "bad" }, `${noun} not decoded: ${visible(content.undecodable)}`);
  if (!content?.decoded) return null;
  const { type, id, subject, version, cut } = content.decoded;
  return [
    muted(`${noun} decoded with `, subjectLink(subject, version), `, version ${version} (${type}, id ${id})`, cut && "; only the start is shown"),
    h("pre", {}, indented(plain(content.decoded))),
  ];
}

/**
 * Requests a whole record, in the format of `api/records/whole.rs`. A key or value is a Uint8Array or null.
 * @param {string} operation @param {Record<string, string | number>} parameters
 */
export async function readWhole(operation, parameters) {
  const buffer = await readBytes(operation, parameters);
  const view = new DataView(buffer);
  let at = 0;
  function next() {
    const size = view.getInt32(at);
    at += 4 + Math.max(size, 0);
    return size < 0 ? null : new Uint8Array(buffer, at - size, size);
  }
  const [key, value, headers] = [next(), next(), []];
  while (at < buffer.byteLength) headers.push([next(), next()]);
  return { key, value, headers };
}

/** The type and the extension are fixed, so that a browser never displays or runs the bytes. */
function save(data, name) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  h("a", { href, download: `${name.replace(/[^\w-]/g, "_").slice(-200)}.bin` }).click();
  setTimeout(() => URL.revokeObjectURL(href), SAVE_MS);
}

/** Shows `size` of `total` items at a time. `render` gets the first index and the one after the last. */
function windowed(noun, total, size, render) {
  const element = h("div", {});
  function draw(first) {
    const end = Math.min(total, first + size);
    const turn = (text, to, disabled) => h("button", { type: "button", "data-key": `${noun} ${text}`, disabled, click: () => draw(to) }, text);
    show(element, [
      total > size && h("div", { class: "controls" },
        turn("First", 0, first === 0), turn("Previous", first - size, first === 0),
        turn("Next", end, end === total), turn("Last", Math.floor((total - 1) / size) * size, end === total),
        muted(`${noun} ${count(first + 1)} to ${count(end)} of ${count(total)}`)),
      render(first, end),
    ]);
  }
  draw(0);
  return element;
}

/** A key, value or header as text beside hex. @param {Uint8Array | null} data */
function part(title, data, file, withHex = true) {
  if (data == null) return [h("h3", {}, title), h("p", {}, absent("none"))];
  // A window's text starts and ends between UTF-8 characters.
  const boundary = (at) => at + ([0, 1, 2, 3].find((n) => (data[at + n] & 0xc0) !== 0x80) ?? 0);
  function render(first, end) {
    const text = visible(decode(data.subarray(first && boundary(first), boundary(end))));
    return h("div", { class: "beside" }, h("pre", {}, data.length > WINDOW ? text : indented(text)), withHex && dump(data.subarray(first, end), first));
  }
  const download = h("button", { type: "button", click: () => save(data, file) }, "Download");
  return h("div", { role: "group", "aria-label": title },
    h("div", { class: "controls" }, h("h3", {}, title), muted(bytes(data.length)), download),
    data.length > 0 && windowed("Bytes", data.length, WINDOW, render));
}

function parts({ key, value, headers }, file) {
  const header = ([name, data], index) => (name.length > LINE
    ? [part(`Name of header ${index + 1}`, name, `${file}-header-${index + 1}-name`), part(`Header ${index + 1}`, data, `${file}-header-${index + 1}`)]
    : part(`Header ${visible(decode(name))}`, data, `${file}-header-${index + 1}`));
  return [
    part("Value", value, `${file}-value`),
    part("Key", key, `${file}-key`),
    windowed("Headers", headers.length, HEADERS, (first, end) => headers.slice(first, end).map((pair, i) => header(pair, first + i))),
  ];
}

/** All JSON of the key or the value. An error does not hide the raw form. */
function decodedPart(name, load, file) {
  return load({ decode: name, ...defaultsParameter() }).then(
    ({ value }) => part(`Decoded ${name}`, value, `${file}-${name}-json`, false),
    (error) => problem(`The ${name} is not decoded: ${visible(error.message)}`));
}

/** Reads the whole of a record of `row.topic`. */
export const loader = ({ topic, topicId = "", partition, offset }) => (more) => readWhole("record", { name: topic, topicId, partition, offset, ...more });

/**
 * A record or message of a list. `id` names it in the URL, and `load` returns the result of `readWhole`.
 * `row` has the fields of `records::parts`, `topic`, `partition`, `offset` and `timeMs`.
 * @typedef {{id: string, row: any, load: (parameters?: object) => Promise<any>}} Entry
 */

/** A dialog is not replaced when the list behind it refreshes, and closing it frees the record. @param {Entry | Promise<Entry>} entry */
export async function openWhole(entry) {
  const [title, written, content] = [h("h2", { id: "whole-title" }, "Record"), muted(), h("div", {}, muted("Loading…"))];
  function close() {
    dialog.remove();
    remember({ open: false });
  }
  const dialog = h("dialog", { class: "whole", "aria-labelledby": title.id, close },
    h("div", { class: "controls" }, title, written, h("button", { type: "button", click: () => dialog.close() }, "Close")), content);
  document.body.append(dialog);
  dialog.showModal();
  try {
    const { row, load } = await entry;
    title.append(` ${row.partition}/${row.offset}`);
    written.append(time(row.timeMs));
    const [file, decoded] = [`${row.topic}-${row.partition}-${row.offset}`, h("div", {})];
    show(content, [decoded, parts(await load(), file)]);
    const withSchema = ["value", "key"].filter((name) => row[name]?.decoded || row[name]?.undecodable);
    show(decoded, await Promise.all(withSchema.map((name) => decodedPart(name, load, file))));
  } catch (error) {
    await checkObject(error);
    show(content, problem(error.message));
  }
}

const expanded = () => remembered("expanded").split(",").filter(Boolean).slice(-EXPANDED);

/**
 * Shows in `element` those expanded records of the URL that are not among `shownIds`, or why they are gone.
 * @param {HTMLElement} element @param {string[]} shownIds @param {(id: string) => Promise<Entry>} find
 */
export async function showExpanded(element, shownIds, find) {
  const before = remembered("expanded");
  const others = expanded().filter((id) => !shownIds.includes(id));
  const views = await Promise.all(others.map((id) => find(id).then(record, (error) => problem(error.message))));
  if (before === "" || remembered("expanded") !== before) return;
  show(element, views.length > 0 && [muted("Opened earlier, and not on this page:"), views]);
  (views.length > 0 ? element : element.parentElement?.querySelector("details[open]"))?.scrollIntoView({ block: "center" });
}

/** One line that opens to a preview. @param {Entry} entry */
export function record(entry) {
  const { id, row } = entry;
  const { key, value, deadLetter: dead, topic, partition, offset } = row;
  const place = `${partition}/${offset}`;
  const identity = `${topic}/${place}`;
  function toggle(event) {
    const others = expanded().filter((other) => other !== id);
    remember({ expanded: (event.currentTarget.parentElement.open ? others : [...others, id]).join() });
  }
  function open() {
    remember({ open: id });
    openWhole(entry);
  }
  return h("details", { open: expanded().includes(id) },
    h("summary", { "data-key": identity, click: toggle }, h("span", { class: "muted" }, place), h("span", { class: "muted wide-only" }, time(row.timeMs)),
      value?.undecodable && absent("not decoded"), key && h("strong", {}, shortened(key)), shortened(value)),
    dead && [
      h("p", {}, "Dead letter from ", dead.isOfGroup ? ["group ", link("groups", dead.queue)] : link("queues", dead.queue), ` after delivery ${dead.deliveries} (${dead.reason}). Last error:`),
      h("pre", { class: "bad" }, dead.error ?? "none reported"),
    ],
    h("p", { class: "narrow-only" }, "Time: ", time(row.timeMs)),
    decodedPreview("Key", key),
    key && h("p", {}, key.decoded ? "Raw key: " : "Key: ", marked(key)),
    row.headers.map(([name, content]) => h("p", {}, "Header ", marked(name), ": ", marked(content))),
    row.headerCount > row.headers.length && muted(`Only the first ${row.headers.length} of ${some(row.headerCount, "header")} are shown.`),
    decodedPreview("Value", value),
    value?.decoded ? h("details", {}, h("summary", { "data-key": `raw ${identity}` }, "Raw value"), preview(value)) : preview(value),
    h("p", {}, h("button", { type: "button", "data-key": `whole ${identity}`, click: open }, "Whole record")));
}

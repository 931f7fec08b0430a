// Compares two texts line by line.

import { h } from "./dom.js";
import { some, visible } from "./format.js";

/** Unchanged lines that are shown on each side of a change. */
const CONTEXT = 3;
/** The most pairs of lines that are compared. Beyond it, everything from the first to the last change is shown as replaced. */
const MAX_PAIRS = 4_000_000;
const [SAME, REMOVED, ADDED] = [" ", "-", "+"];

/** Calls `emit(mark, line)` for each line of both lists, keeping their longest common subsequence. */
function align(a, b, emit) {
  const width = b.length + 1;
  const common = a.length * b.length <= MAX_PAIRS ? new Uint16Array((a.length + 1) * width) : null;
  let [i, j] = [0, 0];
  if (common) {
    for (let x = a.length - 1; x >= 0; x--) {
      for (let y = b.length - 1; y >= 0; y--) {
        const at = x * width + y;
        common[at] = a[x] === b[y] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
      }
    }
    while (i < a.length && j < b.length) {
      const mark = a[i] === b[j] ? SAME : common[(i + 1) * width + j] >= common[i * width + j + 1] ? REMOVED : ADDED;
      emit(mark, mark === ADDED ? b[j] : a[i]);
      if (mark !== ADDED) i++;
      if (mark !== REMOVED) j++;
    }
  }
  while (i < a.length) emit(REMOVED, a[i++]);
  while (j < b.length) emit(ADDED, b[j++]);
}

/** The lines of both texts, in runs that have the same mark. */
function runs(before, after) {
  const [a, b] = [before, after].map((text) => (text === "" ? [] : text.replace(/\r?\n$/, "").split(/\r?\n/)));
  const [shorter, all] = [Math.min(a.length, b.length), []];
  function emit(mark, line) {
    if (all.at(-1)?.mark !== mark) all.push({ mark, lines: [] });
    all.at(-1).lines.push(line);
  }
  let [head, tail] = [0, 0];
  while (head < shorter && a[head] === b[head]) emit(SAME, a[head++]);
  while (head + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  align(a.slice(head, a.length - tail), b.slice(head, b.length - tail), emit);
  for (const line of a.slice(a.length - tail)) emit(SAME, line);
  return all;
}

/** The changes from `before` to `after`, or null if they have the same lines. @param {string} before @param {string} after */
export function diff(before, after) {
  const all = runs(before, after);
  if (all.every(({ mark }) => mark === SAME)) return null;
  function render({ mark, lines }, index) {
    const text = (part) => part.map((line) => `${mark} ${visible(line)}\n`).join("");
    if (mark !== SAME) return h(mark === ADDED ? "ins" : "del", {}, text(lines));
    const [first, last] = [index > 0 ? CONTEXT : 0, index < all.length - 1 ? CONTEXT : 0];
    const hidden = lines.length - first - last;
    if (hidden <= CONTEXT) return text(lines);
    return [text(lines.slice(0, first)), h("em", { class: "muted" }, `${some(hidden, "unchanged line")}\n`), text(lines.slice(first + hidden))];
  }
  return h("pre", { class: "definition diff", tabindex: "0" }, all.map(render));
}

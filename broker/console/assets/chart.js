// Line charts.

import { read } from "./api.js";
import { h } from "./dom.js";
import { bytes, clock, count, timeZone } from "./format.js";

/** The chart of a backlog has this many values, each for this long. */
const [SLOTS, SLOT_MS] = [120, 5_000];
/** A trend compares the first and the last of this many values, which is half a minute in a chart. */
const TREND_VALUES = 7;
const SVG = "http://www.w3.org/2000/svg";

function shape(tag, attributes, ...children) {
  const element = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** The end of the value axis: a round number from `peak` on, whose half is round too. */
function axisEnd(peak, format) {
  const least = Math.max(peak, 2);
  if (format === bytes) return 2 ** Math.ceil(Math.log2(least));
  const unit = 10 ** Math.floor(Math.log10(least));
  return unit * [1, 2, 4, 6, 8, 10].find((n) => n * unit >= least);
}

/** Labels at even distances. They are not part of the drawing, which is stretched. */
const axis = (name, labels) => h("div", { class: `axis ${name}`, "aria-hidden": "true" }, labels.map((label) => h("span", {}, label)));

/**
 * A chart whose newest sample is at the right edge. A null value is a gap. Pointing at a sample shows its time and values.
 * @param {{title: string, names: string[], format: (value: number | null) => string, samples: (number | null)[][], range: string,
 *   times: string[]}} options
 */
export function chart({ title, names, format, samples, range, times }) {
  const slots = Math.max(2, samples.length);
  const peak = Math.max(0, ...samples.flat());
  const top = axisEnd(peak, format);
  const x = (n) => slots - samples.length + n;
  const describe = (values) => names.map((name, i) => `${name} ${format(values?.[i] ?? null)}`.trim());
  const latest = describe(samples.at(-1));
  const lines = names.flatMap((_, i) => {
    const runs = [[]];
    samples.forEach((values, n) => (values[i] == null ? runs.push([]) : runs.at(-1).push(`${x(n)},${100 - (100 * values[i]) / top}`)));
    // The last point is doubled, so that a single value shows as a dot.
    return runs.filter((run) => run.length > 0).map((run) => shape("polyline", { points: [...run, run.at(-1)].join(" "), class: `series-${i}` }));
  });
  const columns = times.map((time, n) => {
    const [left, right] = [Math.max(0, x(n) - 0.5), Math.min(slots - 1, x(n) + 0.5)];
    return shape("rect", { x: left, width: right - left, height: 100 }, shape("title", {}, `${time}: ${describe(samples[n]).join(", ")}`));
  });
  const attributes = { viewBox: `0 0 ${slots - 1} 100`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${latest.join(", ")}` };
  const legend = h("div", {}, latest.map((text, i) => h("span", { class: `series-${i}` }, text)));
  const scale = h("p", { class: "muted" }, h("span", {}, `${range}, times in ${timeZone}`), h("span", {}, `peak ${format(peak)}`));
  const grid = [0, 50].map((y) => shape("line", { x2: slots - 1, y1: y, y2: y }));
  const ticks = times.length < 3 ? times : [times[0], times[Math.floor(times.length / 2)], times.at(-1)];
  const plot = h("div", { class: "plot" },
    axis("values", [top, top / 2, 0].map(format)), shape("svg", attributes, ...grid, ...lines, ...columns), axis("times", ticks));
  return h("figure", {}, h("figcaption", {}, h("strong", {}, title), legend), plot, scale);
}

/** @param {(number | null)[]} values The oldest first. */
function direction(values) {
  const known = values.filter((value) => value != null);
  return known.length < 2 ? "" : ["↓ shrinking", "steady", "↑ growing"][Math.sign(known.at(-1) - known[0]) + 1];
}

/** Returns a function that tells the trend of a named value: since the `earlier` one that a broker remembers, or else since those that it was given. */
export function trends() {
  const all = new Map();
  return (name, value, earlier) => {
    all.set(name, [...all.get(name) ?? [], value].slice(-TREND_VALUES));
    return direction(earlier == null ? all.get(name) : [earlier, value]);
  };
}

/**
 * The backlog of a queue or the lag of a group: what its coordinator remembers, continued with the values that the page adds.
 * `loaded` is called when the earlier values have arrived.
 * @param {string} title @param {string} name @param {() => void} loaded
 */
export function backlog(title, name, loaded) {
  const values = new Map();
  const slotAt = (ms) => Math.floor(ms / SLOT_MS);
  let newest = 0;
  async function fill() {
    // Without the earlier values, the chart still shows those of the page.
    const earlier = await read("backlog", { name }).catch(() => ({ values: [] }));
    earlier.values.toReversed().forEach((value, age) => {
      const slot = slotAt(Date.now() - age * earlier.stepMs);
      values.set(slot, values.get(slot) ?? value);
    });
    loaded();
  }
  return {
    /** @param {number | null} value */
    add(value) {
      const slot = slotAt(Date.now());
      // The page has just opened, or was hidden.
      if (slot > newest + 1) fill();
      newest = slot;
      values.set(slot, value);
      for (const old of values.keys()) if (old <= slot - SLOTS) values.delete(old);
    },
    /** @param {boolean} isStuck As in the lists, this replaces the trend. */
    chart(isStuck) {
      const slots = Array.from({ length: SLOTS }, (_, i) => newest - SLOTS + 1 + i);
      const [samples, times] = [slots.map((slot) => [values.get(slot) ?? null]), slots.map((slot) => clock(slot * SLOT_MS))];
      const trend = direction(samples.slice(-TREND_VALUES).flat());
      return chart({ title, names: [isStuck ? "stuck" : trend], format: count, samples, times, range: "last 10 minutes" });
    },
  };
}

// Line charts of the values that arrived while the page was open.

import { h } from "./dom.js";

const POINTS = 60;
const SVG = "http://www.w3.org/2000/svg";

/** The last values of one or more series. */
export class History {
  /** @type {(number | null)[][]} */
  samples = [];

  /** @param {...(number | null)} values */
  add(...values) {
    this.samples = [...this.samples, values].slice(-POINTS);
    return this;
  }

  /** The direction of the first series over the last five samples. */
  trend() {
    const values = this.samples.slice(-5).map(([value]) => value).filter((value) => value != null);
    if (values.length < 2) return "";
    return ["↓ shrinking", "steady", "↑ growing"][Math.sign(values.at(-1) - values[0]) + 1];
  }

  /** @param {string} title @param {string[]} names @param {(value: number | null) => string} format */
  chart(title, names, format) {
    const top = Math.max(0, ...this.samples.flat());
    const latest = names.map((name, i) => `${name} ${format(this.samples.at(-1)?.[i] ?? null)}`.trim());
    const svg = document.createElementNS(SVG, "svg");
    const attributes = { viewBox: `0 0 ${POINTS - 1} 100`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${latest.join(", ")}` };
    for (const [name, value] of Object.entries(attributes)) svg.setAttribute(name, value);
    names.forEach((_, i) => {
      const point = (values, n) => values[i] == null ? "" : `${POINTS - this.samples.length + n},${98 - (90 * values[i]) / (top || 1)}`;
      // The last point is doubled, so that a single value shows as a dot.
      const points = this.samples.map(point);
      const line = document.createElementNS(SVG, "polyline");
      line.setAttribute("points", [...points, points.at(-1)].join(" "));
      line.setAttribute("class", `series-${i}`);
      svg.append(line);
    });
    const legend = h("div", {}, latest.map((text, i) => h("span", { class: `series-${i}` }, text)));
    const scale = h("p", { class: "muted" }, h("span", {}, "last 2 minutes"), h("span", {}, `peak ${format(top)}`));
    return h("figure", {}, h("figcaption", {}, h("strong", {}, title), legend), svg, scale);
  }
}

/** Returns a function that records a named value and tells its trend. */
export function trends() {
  const all = new Map();
  return (name, value) => {
    if (!all.has(name)) all.set(name, new History());
    return all.get(name).add(value).trend();
  };
}

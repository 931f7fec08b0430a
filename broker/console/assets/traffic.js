// The overview's charts, from the history that the brokers keep.

import { read } from "./api.js";
import { chart } from "./chart.js";
import { h, live, missingBrokers, muted, remember, remembered } from "./dom.js";
import { bytes, clock, count, duration, timeZone } from "./format.js";

/** The brokers take a sample this often. */
const SAMPLE_MS = 5_000;
const MINUTE_MS = 60_000;
const SPANS = [["10 minutes", 10 * MINUTE_MS], ["2 hours", 120 * MINUTE_MS], ["6 hours", 360 * MINUTE_MS]];

/** Says so if a broker started later than the others, because it may have had traffic before. */
function restartNote({ points, stepMs }) {
  const partial = points.findIndex((point) => point.brokers === points.at(-1).brokers);
  return partial > 1 && partial * stepMs > MINUTE_MS
    && muted(`A broker started at about ${clock(points[partial].endMs - stepMs)} (${timeZone}). Any traffic that it had before is not included.`);
}

function charts(history) {
  const { points, stepMs, offloadBacklogBytes } = history;
  const axis = { times: points.map((point) => clock(point.endMs)), range: points.length > 0 ? `last ${duration(points.length * stepMs)}` : "no sample yet" };
  const draw = (title, series, format) =>
    chart({ title, names: Object.keys(series), format, samples: points.map((point) => Object.values(series).map((key) => point[key] ?? null)), ...axis });
  return [
    missingBrokers(history.missing),
    h("div", { class: "grid" },
      draw("Records per second", { in: "recordsInPerSecond" }, count),
      draw("Bytes per second", { in: "bytesInPerSecond", out: "bytesOutPerSecond" }, bytes),
      draw("Write latency", { p50: "writeP50Ms", p99: "writeP99Ms" }, duration)),
    restartNote(history),
    offloadBacklogBytes > 0 && muted(`Waiting for offload: ${bytes(offloadBacklogBytes)}.`),
  ];
}

export function traffic() {
  const [, defaultMs] = SPANS[1];
  let spanMs = SPANS.find(([, ms]) => String(ms / MINUTE_MS) === remembered("minutes"))?.[1] ?? defaultMs;
  const view = live(() => read("traffic", { spanMs }), charts, { everyMs: SAMPLE_MS });
  const buttons = SPANS.map(([label, ms]) => h("button", { "aria-pressed": String(ms === spanMs), click: () => choose(ms) }, label));
  function choose(ms) {
    spanMs = ms;
    remember({ minutes: ms !== defaultMs && ms / MINUTE_MS });
    buttons.forEach((button, i) => button.setAttribute("aria-pressed", String(SPANS[i][1] === ms)));
    view.refresh();
  }
  return [h("div", { class: "controls spans", role: "group", "aria-label": "Time span" }, h("span", { class: "muted" }, "Traffic of all brokers"), buttons), view];
}

// The topic pages.

import { act, declaredName, read } from "./api.js";
import { action, actions, code, field, h, link, muted, numeric, objectPage, ownership, pager, rememberedPage, searchableList, section, shownName, table } from "./dom.js";
import { bytes, count, duration } from "./format.js";
import { groupsOf } from "./groups.js";
import { queueState, queuesOf } from "./queues.js";
import { browser } from "./records.js";
import { topicSchemas } from "./schemas.js";
import { changeSetting } from "./settings.js";

/** A size that lacks some partitions is a lower bound. */
function size(topic, value) {
  return topic.measuredPartitions === 0 ? bytes(null) : `${topic.measuredPartitions < topic.partitions ? "at least " : ""}${bytes(value)}`;
}

/** Marks the topic that stores the messages of the queue with the same name. */
function queueMark({ name, queue }) {
  return queue && h("span", { class: "muted" }, " (queue", declaredName("queues", name) && [" ", shownName("queues", name)], ", ", queueState(queue), ")");
}

export function topics() {
  const retention = (ms) => (ms < 0 ? "unlimited" : duration(ms));
  return searchableList({
    noun: "topics",
    load: (state) => read("topics", state),
    heads: [["Name", "name", "text"], ["Partitions", "partitions"], ["Size", "size"], ["On bookies", "disk"], ["Records/s", "rate"],
      ["Bytes/s", "throughput"], ["Largest lag", "lag"], numeric("Replicas"), numeric("Retention"), "Cleanup"],
    row: (t) => [
      [link("topics", t.name), queueMark(t)],
      [count(t.partitions), t.withoutOwner > 0 && h("span", { class: "bad" }, ` (${t.withoutOwner} without an owner)`)],
      size(t, t.storedBytes),
      size(t, t.localBytes),
      count(t.recordsPerSecond),
      bytes(t.bytesPerSecond),
      count(t.largestLag),
      t.config?.copies,
      t.config && retention(Number(t.config["retention.ms"])),
      t.config?.["cleanup.policy"],
    ],
    empty: ["There are no topics yet. Create one with ", code("tidemill topic create orders"), "."],
  });
}

/** A configuration value, followed by its size or duration in a readable unit. @param {string} key @param {string} value */
function setting(key, value) {
  const format = key.endsWith(".ms") ? duration : key.endsWith(".bytes") && bytes;
  return format && Number(value) >= 1_000 ? [value, h("span", { class: "muted" }, ` (${format(Number(value))})`)] : value || "not set";
}

function sendRecord(name, sent) {
  return action("Send a test record", () => {
    const [key, value] = [h("input", {}), h("textarea", { rows: "5" })];
    async function run() {
      const place = await act("publish", { name, key: key.value, value: value.value });
      sent();
      return `The record is stored in partition ${place.partition} at offset ${place.offset ?? "unknown"}.`;
    }
    const warning = h("p", {}, "Every consumer of ", code(name), " will receive this record.");
    return { body: [warning, field("Key (optional)", key), field("Value", value)], confirm: "Send", run };
  });
}

/** Says why a topic refuses writes, if it does. @param {Record<string, string>} config */
function readOnly(config) {
  if (config["mirror.state"]) return muted("A mirror copies this topic. It refuses writes until it is promoted.");
  return config["read.only"] === "true" && muted("This topic refuses writes, because ", code("read.only"), " is set.");
}

/** Says what a protected topic refuses. @param {Record<string, string>} config */
function protection(config) {
  return config["deletion.protection"] === "true"
    && muted("This topic has deletion protection. It cannot be deleted or truncated, and refuses settings that delete records sooner.");
}

function goTo(records) {
  records.scrollIntoView();
  records.querySelector("input").focus({ preventScroll: true });
}

/** @param {string} name */
export function topic(name) {
  const state = { page: rememberedPage() };
  const row = (p) => [p.partition, p.broker ?? "none", count(p.logStart), count(p.highWatermark), bytes(p.localBytes), bytes(p.offloadedBytes),
    p.error && h("span", { class: "bad" }, p.error)];
  let details, records;
  const browse = h("button", { click: () => goTo(records) }, "Go to the records");
  const send = sendRecord(name, () => records.load());
  [browse.hidden, send.hidden] = [true, true];
  async function load() {
    const t = await read("topic", { name, ...state });
    [browse.hidden, send.hidden] = [!t.may.read, !t.may.write];
    return t;
  }
  const render = (t) => [
    topicSchemas(t.schemas),
    section("Configuration", ownership(t.owner) ?? (t.may.configure && changeSetting("topic", name, details.refresh)), readOnly(t.config), protection(t.config),
      table(["Key", "Value"], Object.entries(t.config).map(([key, value]) => [code(key), setting(key, value)]))),
    section("Partitions", table([numeric("Partition"), "Broker", numeric("First offset"), numeric("End offset"), numeric("On bookies"), numeric("In the bucket"), ""], t.rows.map(row)),
      pager(state, t.total, details.refresh)),
  ];
  return objectPage(load, render, (main) => {
    [details, records] = [main, browser(name)];
    return [actions(browse, send), groupsOf(name), queuesOf(name), details, records];
  });
}

// The queue pages.

import { act, read } from "./api.js";
import { backlog, trends } from "./chart.js";
import { workers } from "./connections.js";
import { ownDeadLetters } from "./dead-letters.js";
import { action, code, facts, h, link, objectPage, ownership, searchableList } from "./dom.js";
import { bindingsOf, stopped, warning } from "./exchanges.js";
import { age, bytes, count, duration, some } from "./format.js";
import { messages } from "./messages.js";
import { policyLink } from "./policies.js";
import { queueProgress, trendOrStuck } from "./progress.js";
import { changeSetting } from "./settings.js";

/** The state that `tidemill queue list` shows. @param {{state: string}} queue */
export const queueState = ({ state }) => (state === "paused" ? h("strong", { class: "bad" }, state) : state);

/** @param {Record<string, string>} filter */
function queueList(filter, options) {
  const trend = trends();
  return searchableList({
    noun: "queues",
    load: (state) => read("queues", { ...filter, ...state }),
    heads: [["Name", "name", "text"], "Type", "State", ["Available", "available"], "Trend", ["In flight", "in-flight"], ["Delayed", "delayed"], ["Oldest", "oldest"],
      ["Dead-lettered", "dead-lettered"], ["Size", "size"], ["Written/s", "rate"], ["Acknowledged/s", "acknowledged"]],
    row: (q) => [link("queues", q.name), q.fifo ? "FIFO" : "standard", queueState(q), count(q.available),
      trendOrStuck(trend(q.name, q.available, q.earlierAvailable), q.stuck),
      count(q.inFlight), count(q.delayed), age(q.oldestMs), count(q.deadLettered), bytes(q.storedBytes), count(q.writtenPerSecond), count(q.acknowledgedPerSecond)],
    ...options,
  });
}

export function queues() {
  return queueList({}, { empty: ["There are no queues yet. Create one with ", code("tidemill queue create jobs"), "."] });
}

/** The queues that read a topic. @param {string} topic */
export function queuesOf(topic) {
  return queueList({ topic }, { title: "Queues", sort: "available", everyMs: 5_000,
    empty: ["No queue reads this topic. Create one with ", code(`tidemill queue create ${topic} --topic ${topic}`), ", for example to redrive dead letters."] });
}

/** Pauses the queue, or resumes a paused one. */
function pauseControl({ name, paused, mayManage }, refresh) {
  const [label, operation, question] = paused
    ? ["Resume", "resume", ["Deliver the messages of ", code(name), " again?"]]
    : ["Pause", "pause", ["Stop delivering the messages of ", code(name), "? It still accepts new ones, and they still expire."]];
  async function run() {
    await act(operation, { name });
    refresh();
    return `The queue was ${operation}d.`;
  }
  return h("div", { class: "controls" }, mayManage && action(label, () => ({ body: h("p", {}, question), confirm: label, run }), "pause"),
    paused && h("p", { class: "bad", role: "status" }, "Paused: this queue accepts messages and delivers none."));
}

function deadLetterTarget(q) {
  if (q.deadLetterExchange) return [" to exchange ", link("exchanges", q.deadLetterExchange)];
  if (q.deadLetterTopic) return [" to ", link(q.deadLetterIsQueue ? "queues" : "topics", q.deadLetterTopic)];
  return ` (this queue ${q.dropsGivenUp ? "drops" : "keeps"} what it gives up)`;
}

function lengthLimit({ maxLength, maxLengthBytes }) {
  return [maxLength != null && some(maxLength, "message"), maxLengthBytes != null && bytes(maxLengthBytes)].filter(Boolean).join(", ") || "none";
}

function policiesOf({ policy, operatorPolicy }) {
  if (!operatorPolicy) return policy ? policyLink(policy) : "none";
  return [policy && [policyLink(policy), ", "], policyLink(operatorPolicy), " (operator)"];
}

/** @param {string} name */
export function queue(name) {
  let summary, listed;
  const depth = backlog("Backlog", name, () => summary.redraw());
  async function load() {
    const q = await read("queue", { name });
    depth.add(q.available);
    return q;
  }
  function render(q) {
    listed.permit(q.mayManage);
    return describe(q);
  }
  const describe = (q) => [
    ownership(q.owner),
    q.warnings.map(warning),
    !q.temporary && pauseControl(q, summary.refresh),
    h("section", {}, facts([
      ["State", queueState(q)],
      ["Available", count(q.available)],
      ["In flight", count(q.inFlight)],
      ["Delayed", count(q.delayed)],
      ["Oldest", age(q.oldestMs)],
      ["Acknowledged", count(q.acknowledged)],
      ["Dead-lettered", [count(q.deadLettered), deadLetterTarget(q), stopped(q.deadLettersStopped)]],
      ["Dropped", [count(q.dropped), q.overflowed > 0 && ` (${count(q.overflowed)} over the length limit, or missed from an exchange)`]],
      ["Length limit", lengthLimit(q)],
      ["Deletion protection", q.deletionProtection ? "on" : "off"],
      ["Policy", policiesOf(q)],
      ["AMQP consumers", count(q.consumers)],
      ["Lease", duration(q.leaseMs)],
      q.giveUpAfterMs == null ? ["Delivery limit", q.maxDeliveries ?? "none"] : ["Gives up after", duration(q.giveUpAfterMs)],
      ["Topics", q.topics.map((topic) => [link("topics", topic), " "])],
    ])),
    queueProgress(q),
    ownDeadLetters(q),
    !q.temporary && !q.owner && q.mayManage && changeSetting("queue", name, summary.refresh),
    depth.chart(q.stuck),
  ];
  return objectPage(load, render, (main) => {
    [summary, listed] = [main, messages(name)];
    return [summary, bindingsOf(name), workers(name), listed];
  });
}

// The dead letters of consumer groups, and those that a queue keeps itself.

import { act } from "./api.js";
import { action, code, h, link, muted, numeric, section, table } from "./dom.js";
import { count, shellWord, some } from "./format.js";

/** Moves the dead letters of a group out of a queue. @param {string} name @param {string} group @param {() => void} refresh */
export function redriveToGroup(name, group, refresh) {
  async function run() {
    const { messages, unfinished, refused, refusal } = await act("redrive-group", { name, group });
    refresh();
    const moved = `${some(messages, "dead letter")} moved to group ${group}.`;
    if (refused > 0) throw new Error(`${moved} Still here: ${some(refused, "dead letter")}, because ${refusal}.`);
    return unfinished ? `${moved} Repeat the redrive for the rest.` : moved;
  }
  const body = () => [
    h("p", {}, "Append the dead letters of group ", code(group), " in ", code(name), " to their original partitions? Only that group gets them, after the newer records."),
    muted("No Kafka consumer can join the group until another consumer has handled them."),
  ];
  return action(`Redrive to group ${group}`, () => ({ body: body(), confirm: "Redrive", run }), `redrive ${name} ${group}`);
}

function createQueue(topic, refresh) {
  async function run() {
    await act("create-dead-letter-queue", { name: topic });
    refresh();
    return `The queue ${topic} was created.`;
  }
  const body = () => h("p", {}, "Create the queue ", code(topic), " on that topic? It counts, shows and redrives the dead letters.");
  return action("Create a queue", () => ({ body: body(), confirm: "Create", run }), `create ${topic}`);
}

/** A group's dead-letter topics, each with the next step. @param {string} group @param {object[]} rows @param {() => void} refresh */
export function deadLettersOf(group, rows, refresh) {
  const row = ({ topic, written, queue, waiting, mayAct }) => [link("topics", topic), count(written), queue ? link("queues", queue) : "none", count(waiting),
    mayAct && (queue ? redriveToGroup(queue, group, refresh) : createQueue(topic, refresh))];
  return rows.length > 0 && section("Dead letters", table(["Topic", numeric("Written"), "Queue", numeric("In the queue"), ""], rows.map(row)),
    muted("Written counts from when the group's coordinator started. The queue's page shows each dead letter with its error."));
}

/** The dead letters that a queue keeps because they had no destination. They are not among its messages. */
export function ownDeadLetters({ name, ownDeadLetters: kept }) {
  const command = (purpose, verb) => h("p", {}, `${purpose}: `, code(`tidemill queue ${verb} ${shellWord(name)} --dead-letters`));
  return kept > 0 && section("Dead letters",
    h("p", {}, `This queue keeps ${some(kept, "dead letter")} that had no destination.`),
    command("Show them", "peek"), command("Deliver them again", "redrive"), command("Delete them", "purge"));
}

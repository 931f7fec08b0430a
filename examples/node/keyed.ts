// Handles a FIFO queue's keys in parallel, and each key in order.
import { setTimeout } from "node:timers/promises";
import type { Client, QueueMessage } from "tidemill";
import { fail, run } from "./program.js";

async function apply(message: QueueMessage): Promise<void> {
  await setTimeout(10); // This stands for a call to a database.
  console.log(`${message.key?.toString() ?? ""} ${message.body.toString()}`);
}

function work(client: Client, queue: string): Promise<void> {
  return client.work(queue, { concurrency: 200, prefetch: 600 }, apply);
}

const args = process.argv.slice(2);
if (args.length !== 2) fail("usage: keyed.js SERVER QUEUE");
run(args[0], (client) => work(client, args[1]));

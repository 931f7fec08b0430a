// Handles a topic's numbers in batches, and moves other records to TOPIC-dead.
import { Reject, type Client, type ConsumedRecord } from "tidemill";
import { fail, run } from "./program.js";

function parse(record: ConsumedRecord): number {
  const value = Number(record.value?.toString().trim() || NaN);
  if (Number.isNaN(value)) throw new Reject("not a number");
  return value;
}

function store(records: ConsumedRecord[]): void {
  const rows = records.map(parse);
  // Store the rows in one transaction here. The handler may also return a promise.
  for (const value of rows) console.log(`stored ${value}`);
}

function load(client: Client, topic: string, group: string): Promise<void> {
  const lists = { batchSize: 1000, batchWaitMs: 200, concurrency: 8 };
  return client.consumeBatches(topic, { group, ...lists, deadLetterTopic: `${topic}-dead` }, store);
}

const args = process.argv.slice(2);
if (args.length !== 3) fail("usage: loader.js SERVER TOPIC GROUP");
run(args[0], (client) => load(client, args[1], args[2]));

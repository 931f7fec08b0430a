// Prints a topic's numbers, and moves other records to TOPIC-dead.
import { Reject, type Client, type ConsumedRecord } from "tidemill";
import { fail, run } from "./program.js";

function handle(record: ConsumedRecord): void {
  const number = Number(record.value?.toString().trim() || NaN);
  if (Number.isNaN(number)) throw new Reject("not a number");
  console.log(`processed ${number}`);
}

function consume(client: Client, topic: string, group: string): Promise<void> {
  return client.consume(topic, { group, deadLetterTopic: `${topic}-dead` }, handle);
}

const args = process.argv.slice(2);
if (args.length !== 3) fail("usage: dead-letters.js SERVER TOPIC GROUP");
run(args[0], (client) => consume(client, args[1], args[2]));

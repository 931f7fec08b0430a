// Prints a topic's numbers, and copies other records to TOPIC-dead.
import type { Client, ConsumedRecord } from "tidemill";
import { fail, run } from "./program.js";

async function handle(client: Client, record: ConsumedRecord): Promise<void> {
  const number = Number(record.value?.toString().trim() || NaN);
  if (!Number.isNaN(number)) {
    console.log(`processed ${number}`);
    return;
  }
  const origin = `${record.topic}/${record.partition}@${record.offset}`;
  const headers = [...record.headers, { key: "origin", value: origin }, { key: "error", value: "not a number" }];
  await client.publish(`${record.topic}-dead`, record.value ?? null, { key: record.key, headers });
  console.log(`skipped ${origin}`);
}

const args = process.argv.slice(2);
if (args.length !== 3) fail("usage: dead-letters.js SERVER TOPIC GROUP");
run(args[0], (client) => client.consume(args[1], { group: args[2] }, (record) => handle(client, record)));

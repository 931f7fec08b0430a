// Publishes key:value lines from standard input as they arrive.
import { createInterface } from "node:readline";
import { connect } from "tidemill";
import { fail } from "./program.js";

async function publish(server: string, topic: string, lines: AsyncIterable<string>): Promise<void> {
  const client = connect({ server });
  for await (const line of lines) {
    const { key, value } = parse(line);
    await client.waitForRoom();
    // Records that are not awaited share requests, and each key keeps its order.
    client.publish(topic, value, { key }).catch(fail);
  }
  await client.close(); // Waits for all records.
}

function parse(line: string): { key: string; value: string } {
  const colon = line.indexOf(":");
  if (colon < 0) throw new Error(`expected key:value, got ${JSON.stringify(line)}`);
  return { key: line.slice(0, colon), value: line.slice(colon + 1) };
}

const args = process.argv.slice(2);
if (args.length !== 2) fail("usage: publish.js SERVER TOPIC");
publish(args[0], args[1], createInterface({ input: process.stdin, crlfDelay: Infinity })).catch(fail);

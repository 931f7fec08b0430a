// Prints the messages of a queue, and fails on those that are not UTF-8.
import { TextDecoder } from "node:util";
import { connect, type QueueMessage } from "tidemill";
import { fail } from "./program.js";

function printBody(message: QueueMessage): void {
  // If decoding throws, the queue delivers the message again.
  console.log(new TextDecoder("utf-8", { fatal: true }).decode(message.body));
}

async function work(server: string, queue: string): Promise<void> {
  const client = connect({ server });
  // Closing waits for the running handlers.
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.close());
  await client.work(queue, { concurrency: 8 }, printBody);
}

const args = process.argv.slice(2);
if (args.length !== 2) fail("usage: worker.js SERVER QUEUE");
work(args[0], args[1]).catch(fail);

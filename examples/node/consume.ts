// Prints a topic's records as key:value lines, as a member of a group.
import { connect } from "tidemill";
import { fail } from "./program.js";

function write(text: string): Promise<void> {
  return new Promise((resolve, reject) => process.stdout.write(text, (error) => (error ? reject(error) : resolve())));
}

async function consume(server: string, topic: string, group: string): Promise<void> {
  const client = connect({ server });
  // Closing lets the running handler finish, and commits.
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.close());
  await client.consume(topic, { group }, ({ key, value }) => write(`${key ?? ""}:${value ?? ""}\n`));
}

const args = process.argv.slice(2);
if (args.length !== 3) fail("usage: consume.js SERVER TOPIC GROUP");
consume(args[0], args[1], args[2]).catch(fail);

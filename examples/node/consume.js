// Prints a topic's records as key:value lines, as a member of a group.
const { promisify } = require("node:util");
const { connect } = require("tidemill");

const write = promisify(process.stdout.write).bind(process.stdout);

// begin
async function consume(server, topic, group) {
  const client = connect({ server });
  // Closing lets the running handler finish, and commits.
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.close());
  await client.consume(topic, { group }, ({ key, value }) => write(`${key ?? ""}:${value ?? ""}\n`));
}
// end

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

const args = process.argv.slice(2);
if (args.length !== 3) fail(new Error("usage: consume.js SERVER TOPIC GROUP"));
consume(...args).catch(fail);

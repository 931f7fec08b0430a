// Publishes key:value lines from standard input as they arrive.
const { createInterface } = require("node:readline");
const { connect } = require("tidemill");

// begin
async function publish(server, topic, lines) {
  const client = connect({ server });
  for await (const line of lines) {
    const { key, value } = parse(line);
    await client.waitForRoom();
    // Records that are not awaited share requests, and each key keeps its order.
    client.publish(topic, value, { key }).catch(fail);
  }
  await client.close(); // Waits for all records.
}
// end

function parse(line) {
  const colon = line.indexOf(":");
  if (colon < 0) throw new Error(`expected key:value, got ${JSON.stringify(line)}`);
  return { key: line.slice(0, colon), value: line.slice(colon + 1) };
}

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

const args = process.argv.slice(2);
if (args.length !== 2) fail(new Error("usage: publish.js SERVER TOPIC"));
publish(...args, createInterface({ input: process.stdin, crlfDelay: Infinity })).catch(fail);

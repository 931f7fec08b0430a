// Publishes key:value lines from standard input, 100 per request.
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const grpc = require("@grpc/grpc-js");
const connect = require("./connect");

// begin
async function publish(client, topic, records) {
  const deadline = Date.now() + 120_000;
  while (true) {
    try {
      const response = await promisify(client.publish).call(client, { topic, records }, { deadline });
      if (response.failed === 0) return;
      // Resend only the records that failed.
      records = records.filter((_, i) => response.results[i].error);
    } catch (error) {
      if (error.code !== grpc.status.UNAVAILABLE) throw error;
    }
    await sleep(1000);
  }
}
// end

function parse(line) {
  const colon = line.indexOf(":");
  if (colon < 0) throw new Error(`expected key:value, got ${JSON.stringify(line)}`);
  return { key: Buffer.from(line.slice(0, colon)), value: Buffer.from(line.slice(colon + 1)) };
}

async function main(args) {
  if (args.length !== 2) throw new Error("usage: publish.js SERVER TOPIC");
  const [server, topic] = args;
  const client = connect(server);
  const records = [];
  for await (const line of readline.createInterface({ input: process.stdin })) {
    records.push(parse(line));
    if (records.length === 100) await publish(client, topic, records.splice(0));
  }
  if (records.length > 0) await publish(client, topic, records);
  client.close();
}

main(process.argv.slice(2)).catch((error) => {
  console.error(error.message);
  process.exit(1);
});

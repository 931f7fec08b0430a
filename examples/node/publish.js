// Publishes key:value lines from standard input as they arrive.
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const { connect, retryable } = require("./connect");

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
      if (!retryable(error)) throw error;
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

// Yields the lines that have arrived, up to 100 at a time, without waiting for more.
async function* batches() {
  let rest = "";
  for await (const chunk of process.stdin.setEncoding("utf8")) {
    const lines = (rest + chunk).split(/\r?\n/);
    rest = lines.pop();
    while (lines.length > 0) yield lines.splice(0, 100);
  }
  if (rest) yield [rest];
}

async function main(args) {
  if (args.length !== 2) throw new Error("usage: publish.js SERVER TOPIC");
  const [server, topic] = args;
  const client = connect(server);
  for await (const lines of batches()) await publish(client, topic, lines.map(parse));
  client.close();
}

main(process.argv.slice(2)).catch((error) => {
  console.error(error.message);
  process.exit(1);
});

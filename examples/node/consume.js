// Prints a topic's records as key:value lines, as a member of a group.
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const { connect, retryable } = require("./connect");

// begin
async function consume(client, topic, group, handle) {
  for (; ; await sleep(1000)) {
    const stream = client.consume({ topics: [topic], group });
    try {
      for await (const { records, token } of stream) {
        for (const record of records) await handle(record);
        await promisify(client.commit).call(client, { token });
      }
    } catch (error) {
      if (!retryable(error)) throw error;
    } finally {
      stream.cancel(); // Leave the group before joining it again.
    }
  }
}
// end

const write = promisify(process.stdout.write).bind(process.stdout);

async function main(args) {
  if (args.length !== 3) throw new Error("usage: consume.js SERVER TOPIC GROUP");
  const [server, topic, group] = args;
  await consume(connect(server), topic, group, ({ key, value }) => write(`${key ?? ""}:${value ?? ""}\n`));
}

main(process.argv.slice(2)).catch((error) => {
  console.error(error.message);
  process.exit(1);
});

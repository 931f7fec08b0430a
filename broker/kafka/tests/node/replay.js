// Usage: replay.js BOOTSTRAP TOPIC OFFSET FETCH_BYTES COUNT. Prints so many committed records of partition 0 from an offset on.
const { Kafka, logLevel } = require("kafkajs");

async function main(bootstrap, topic, offset, fetchBytes, count) {
  const patience = { connectionTimeout: 60_000, requestTimeout: 60_000, retry: { retries: 20 } };
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, ...patience });
  const groupId = `${topic}-${offset}`;
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200, maxBytesPerPartition: Number(fetchBytes) });
  await consumer.subscribe({ topics: [topic] });
  let left = Number(count);
  await new Promise((done) => {
    consumer.on(consumer.events.GROUP_JOIN, () => consumer.seek({ topic, partition: 0, offset }));
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ message }) => {
        console.log(`${message.offset} ${message.timestamp} ${message.key} ${message.value}`);
        if (--left === 0) done();
      },
    });
  });
  await consumer.disconnect();
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});

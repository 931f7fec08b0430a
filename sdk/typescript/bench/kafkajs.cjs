// The `bench` role of the conformance program with kafkajs, for comparison. Its arguments are the broker and the role's JSON.
const { Buffer } = require("node:buffer");
const { performance } = require("node:perf_hooks");
const process = require("node:process");
const { Kafka, logLevel } = require("kafkajs");

// kafkajs does not collect records by itself. This many of 1 KiB are about one request of the default size.
const BATCH = 1000;

/**
 * @param {string} broker
 * @param {{topic: string, group: string, records: number, size: number}} role
 */
async function main(broker, { topic, group, records, size }) {
  const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.ERROR });
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  const value = Buffer.alloc(size, "x");
  let start = performance.now();
  for (let first = 0; first < records; first += BATCH) {
    const length = Math.min(BATCH, records - first);
    await producer.send({ topic, messages: Array.from({ length }, (_, i) => ({ key: String(first + i), value })) });
  }
  const publish = (1000 * records) / (performance.now() - start);
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: group });
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  let count = 0;
  await new Promise((resolve, reject) => {
    const eachMessage = async () => {
      // The time to join the group is left out.
      if (count === 0) start = performance.now();
      if (++count === records) resolve(undefined);
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  const consume = (1000 * records) / (performance.now() - start);
  process.stdout.write(JSON.stringify({ event: "rate", publish, consume }) + "\n");
  await consumer.disconnect();
}

void main(process.argv[2], JSON.parse(process.argv[3]));

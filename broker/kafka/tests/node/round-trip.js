// Usage: round-trip.js BOOTSTRAP TOPIC [CA_FILE]. Writes with and without transactions, reads in a group, and prints the values.
// With a CA it uses SCRAM, as the user TOPIC with the password on standard input.
const { readFileSync } = require("node:fs");
const { Kafka, CompressionTypes, Partitioners, logLevel } = require("kafkajs");

async function main(bootstrap, topic, ca) {
  const security = ca && {
    ssl: { ca: [readFileSync(ca)] },
    sasl: { mechanism: "scram-sha-512", username: topic, password: readFileSync(0, "utf8") },
  };
  const patience = { connectionTimeout: 60_000, requestTimeout: 60_000, retry: { retries: 20 } };
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, ...patience, ...security });
  const admin = kafka.admin();
  await admin.connect();
  await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: 1 }] });

  const options = { createPartitioner: Partitioners.DefaultPartitioner };
  const plain = kafka.producer(options);
  await plain.connect();
  await plain.send({ topic, compression: CompressionTypes.GZIP, messages: [{ key: "k", value: "plain" }] });
  const producer = kafka.producer({ ...options, transactionalId: topic, maxInFlightRequests: 1, idempotent: true });
  await producer.connect();
  for (const ending of ["abort", "commit"]) {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: [{ value: ending }] });
    await transaction[ending]();
  }

  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 200 });
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await new Promise((done) =>
    consumer.run({
      eachMessage: async ({ message }) => {
        console.log(`${message.value}`);
        if (`${message.value}` === "commit") done();
      },
    }),
  );
  await Promise.all([consumer, producer, plain, admin].map((client) => client.disconnect()));
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});

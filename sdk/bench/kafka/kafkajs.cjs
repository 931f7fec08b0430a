// One phase of the benchmark with kafkajs. Its arguments are BROKER PHASE TOPIC WARMUP RECORDS SIZE.
const { Buffer } = require("node:buffer");
const { performance } = require("node:perf_hooks");
const process = require("node:process");
const { Kafka, logLevel } = require("kafkajs");

// kafkajs does not collect records by itself, so each request gets this many.
const BATCH = 1000;

const [broker, phase, topic] = process.argv.slice(2);
const [warmup, records, size] = process.argv.slice(5).map(Number);
const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.ERROR });

/** Starts the measurement, and returns the function that ends and reports it. */
function measure() {
  const [started, cpu] = [performance.now(), process.cpuUsage()];
  return () => {
    const [rate, { user, system }] = [(1000 * records) / (performance.now() - started), process.cpuUsage(cpu)];
    process.stdout.write(JSON.stringify({ event: "rate", [phase]: rate, cpu_us: (user + system) / records }) + "\n");
  };
}

async function publish() {
  const [producer, value] = [kafka.producer({ idempotent: true }), Buffer.alloc(size, "x")];
  async function run(start, end) {
    for (let first = start; first < end; first += BATCH) {
      const length = Math.min(BATCH, end - first);
      await producer.send({ topic, messages: Array.from({ length }, (_, i) => ({ key: String(first + i), value })) });
    }
  }
  await producer.connect();
  await run(0, warmup);
  const report = measure();
  await run(warmup, warmup + records);
  report();
  await producer.disconnect();
}

async function consume() {
  const consumer = kafka.consumer({ groupId: topic });
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  let [count, report] = [0, null];
  await new Promise((resolve, reject) => {
    const eachMessage = async () => {
      if (++count === warmup) report = measure();
      if (count === warmup + records) resolve(report());
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}

void { publish, consume }[phase]();

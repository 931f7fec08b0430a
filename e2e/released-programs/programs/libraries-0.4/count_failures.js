// Stores COUNT records in a database, and skips one that has failed eight times. Arguments: TOPIC GROUP COUNT
// It counts the failures since its last success. The database goes down after 100 records, until one has failed four times.
const { setTimeout: sleep } = require("node:timers/promises");
const { connect } = require("tidemill");

const [topic, group, count] = process.argv.slice(2);
const client = connect();
const stop = new AbortController();
const refusals = new Map();
let finished = 0;
let failures = 0;

async function store(value) {
  if (finished >= 100 && Math.max(0, ...refusals.values()) < 4) {
    refusals.set(value, (refusals.get(value) ?? 0) + 1);
    throw new Error("the database is down");
  }
  await sleep(2);
}

function finish(event, record) {
  console.log(`${event} ${record.value}`);
  failures = 0;
  if (++finished === Number(count)) stop.abort();
}

async function handle(record) {
  await store(record.value.toString());
  finish("stored", record);
}

function onError(error, record) {
  console.log(`failed ${error.message}`);
  if (++failures < 8) return "retry";
  finish("skipped", record);
  return "skip";
}

client.consume(topic, { group, onError, signal: stop.signal }, handle).finally(() => client.close());

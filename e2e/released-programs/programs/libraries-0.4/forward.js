// Copies COUNT records of a compacted topic, and skips one that has failed three times. Arguments: FROM TO COUNT
const { connect } = require("tidemill");

const [source, target, count] = process.argv.slice(2);
const client = connect();
const stop = new AbortController();
let left = Number(count);

function finish() {
  if (--left === 0) stop.abort();
}

async function forward(record) {
  await client.publish(target, record.value, { key: record.key, headers: record.headers });
  finish();
}

function onError(error, _record, attempt) {
  console.log(`failed ${error.message}`);
  if (attempt < 3) return "retry";
  finish();
  return "skip";
}

client.consume(source, { group: target, onError, signal: stop.signal }, forward).finally(() => client.close());

import assert from "node:assert/strict";
import { test } from "node:test";
import { BatchReader } from "#internal/batch-reader";
import { joinRecords, RecordEncoder } from "#internal/record-encoder";
import { checkRecord, toRecord } from "#internal/records";
import type { ConsumedRecord, Data, RecordFields } from "tidemill";
import { RecordList } from "tidemill/v1/messages";
import { storedBatch, type StoredRecord } from "./stored-batch.js";

const HEADERS: StoredRecord["headers"] = [
  [Buffer.from([0xff]), undefined],
  [Buffer.from("traceparent"), "trace"],
];
const RECORDS: StoredRecord[] = [
  { offsetDelta: 0, timeDelta: -7n, key: "", headers: HEADERS },
  { offsetDelta: 300, timeDelta: 2n ** 60n + 1n, value: "v".repeat(200) },
];

function decode(batch: Buffer): ConsumedRecord[] {
  const reader = new BatchReader({ topic: "t", partition: 1 }, { baseOffset: 2n ** 62n, appendTimeMs: 0n, batch });
  const records: ConsumedRecord[] = [];
  for (let record; (record = reader.next());) records.push(record);
  return records;
}

test("a stored batch is decoded, with or without gzip", () => {
  const common = { topic: "t", partition: 1, key: undefined, value: null, headers: [], traceparent: undefined };
  const headers = [
    { key: "\ufffd", value: undefined },
    { key: "traceparent", value: Buffer.from("trace") },
  ];
  const expected = [
    { ...common, offset: 2n ** 62n, timestampMs: 993n, key: Buffer.alloc(0), headers, traceparent: "trace" },
    { ...common, offset: 2n ** 62n + 300n, timestampMs: 2n ** 60n + 1001n, value: Buffer.alloc(200, "v") },
  ];
  for (const codec of [0, 1]) {
    assert.deepEqual(
      decode(storedBatch(RECORDS, codec)),
      expected.map((record) => ({ ...record, position: record.offset })),
    );
    assert.deepEqual(decode(storedBatch([], codec)), []);
  }
  const appendTimes = decode(storedBatch(RECORDS, 8)).map(({ timestampMs }) => timestampMs);
  assert.deepEqual(appendTimes, [2000n, 2000n]);
});

test("a batch that is cut off or has impossible numbers is refused", () => {
  const refused = { code: "INVALID_BATCH", message: /topic t, partition 1/ };
  for (const whole of [storedBatch(RECORDS), storedBatch(RECORDS, 1)]) {
    for (let length = 12; length < whole.length; length++) {
      const batch = Buffer.from(whole.subarray(0, length));
      batch.writeInt32BE(length - 12, 8);
      assert.throws(() => decode(batch), refused);
    }
  }
  // The magic, the codec, the number of records, a record's length, an offset delta and a key's length.
  for (const [at, byte] of Object.entries({ 16: 1, 22: 4, 60: 1, 61: 126, 64: 1, 65: 3 }))
    assert.throws(() => decode(storedBatch(RECORDS).fill(byte, Number(at), Number(at) + 1)), refused);
});

test("records are encoded as the generated code encodes them", () => {
  const records: [Data | null, RecordFields][] = [
    [null, {}],
    ["", { key: "", timestampMs: Number.MAX_SAFE_INTEGER }],
    ["€\ud800", { key: new Uint8Array([1]), headers: [{ key: "é" }, { key: "h", value: "" }], traceparent: "t" }],
    ...[127, 128, 4000, 16_384, 5, 4000].map((size): [Data, RecordFields] => [Buffer.alloc(size, size), {}]),
  ];
  const encoder = new RecordEncoder();
  const encoded = records.map(([value, fields]) => encoder.encode(checkRecord(value, fields, undefined)));
  const expected = records.map(([value, fields]) => toRecord(checkRecord(value, fields, undefined)));
  for (const step of [1, 2]) {
    const chosen = (_: unknown, index: number): boolean => index % step === 0;
    const bytes = Buffer.from(RecordList.encode({ records: expected.filter(chosen) }).finish());
    assert.deepEqual(joinRecords(encoded.filter(chosen)), bytes);
  }
});

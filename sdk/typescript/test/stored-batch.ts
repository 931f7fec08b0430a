// Builds stored batches, as docs/formats/record-batch.md describes them.
import { gzipSync } from "node:zlib";

export interface StoredRecord {
  offsetDelta: number;
  timeDelta?: bigint;
  key?: string;
  value?: string;
  headers?: [Buffer, string | undefined][];
}

function varint(value: number | bigint): Buffer {
  const bytes: number[] = [];
  let zigzag = (BigInt(value) << 1n) ^ (BigInt(value) >> 63n);
  for (; zigzag >= 128n; zigzag >>= 7n) bytes.push(Number(zigzag & 127n) | 128);
  return Buffer.from([...bytes, Number(zigzag)]);
}

function sized(data: string | Buffer | undefined): Buffer {
  return data === undefined ? varint(-1) : Buffer.concat([varint(Buffer.byteLength(data)), Buffer.from(data)]);
}

function encode({ offsetDelta, timeDelta = 0n, key, value, headers = [] }: StoredRecord): Buffer {
  const fields = [Buffer.alloc(1), varint(timeDelta), varint(offsetDelta), sized(key), sized(value)];
  return sized(Buffer.concat([...fields, varint(headers.length), ...headers.flat().map(sized)]));
}

/** The base timestamp is 1,000 and the max timestamp is 2,000. */
export function storedBatch(records: StoredRecord[], attributes = 0): Buffer {
  const plain = Buffer.concat(records.map(encode));
  const batch = Buffer.concat([Buffer.alloc(61), attributes & 1 && records.length > 0 ? gzipSync(plain) : plain]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt8(2, 16);
  batch.writeUInt16BE(attributes, 21);
  batch.writeBigInt64BE(1000n, 27);
  batch.writeBigInt64BE(2000n, 35);
  batch.writeInt32BE(records.length, 57);
  return batch;
}

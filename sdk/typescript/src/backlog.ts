import { BatchReader } from "./batch-reader.js";
import type { GivenUpInput, PartitionAssignment, PartitionDelivery } from "./gen/tidemill/v1/messages.js";
import type { Notices } from "./notices.js";
import { toConsumed, type DeliveredRecord, type Place } from "./records.js";

/** How many records are decoded at once for a caller that takes them singly. */
const DECODE_AHEAD = 64;

/** A decoded record that is not processed yet. */
export interface Pending {
  record: DeliveredRecord;
  /** A handler may change the record, so its position is kept here too. */
  position: bigint;
  /** When its delivery arrived, as a time of `performance.now()`. */
  arrived: number;
}

/** The unprocessed records of one assignment. Batches stay encoded until their records are needed. */
export class Backlog {
  /** For a transformation: the dead letters of the records that `offset` has passed since the last update. */
  readonly letters: GivenUpInput[] = [];
  private unopened: DeliveryReader[] = [];
  private current: DeliveryReader | undefined;
  private decoded: Pending[] = [];
  /** How many of `decoded` are processed. */
  private removed = 0;
  /** The offset after everything that is decoded. */
  private decodedUntil: bigint;
  /** The ends of the opened deliveries that are not known to be processed. */
  private ends: bigint[] = [];
  private gapsUntil = 0n;

  constructor(
    private readonly assignment: PartitionAssignment,
    private readonly notices: Notices,
  ) {
    this.decodedUntil = assignment.offset;
  }

  /** Everything before this offset is processed. */
  get offset(): bigint {
    return this.decoded[this.removed]?.position ?? this.decodedUntil;
  }

  /** The number of decoded records. */
  get size(): number {
    return this.decoded.length - this.removed;
  }

  /** Whether a delivery is not completely decoded. */
  get hasEncoded(): boolean {
    return this.current !== undefined || this.unopened.length > 0;
  }

  push(delivery: PartitionDelivery): void {
    // The window does not bound deliveries that only move the position, and the next one moves it further.
    if (this.unopened.at(-1)?.isEmpty) this.unopened.pop();
    this.unopened.push(new DeliveryReader(this.assignment, delivery));
  }

  /** Starts on the next delivery, unless one is being decoded. It reports the gap before its records. */
  async open(): Promise<void> {
    const next = this.current ? undefined : this.unopened[0];
    if (!next) return;
    const { gap, nextOffset } = next.delivery;
    // After a rewind, the broker reports the same gap again.
    if (gap && gap.to > this.gapsUntil) {
      await this.notices.gap(this.assignment, { ...gap, from: gap.from > this.gapsUntil ? gap.from : this.gapsUntil });
      this.gapsUntil = gap.to;
    }
    // The records can be dropped during the callback.
    if (next !== this.unopened[0]) return;
    this.unopened.shift();
    this.current = next;
    // A resumed stream repeats the records of a handler that was running when it was opened.
    if (next.from < this.decodedUntil) next.from = this.decodedUntil;
    this.ends.push(nextOffset);
  }

  /** Decodes the open delivery until there are `count` records or it ends. */
  decode(count: number): void {
    const { current } = this;
    if (!current || this.size >= count) return;
    let position = 0n;
    while (this.size < count) {
      const record = current.next();
      if (!record) {
        const { offset, nextOffset, pendingLetter } = current.delivery;
        if (pendingLetter && offset >= current.from) this.letters.push(pendingLetter);
        [this.current, this.decodedUntil] = [undefined, nextOffset > current.from ? nextOffset : current.from];
        return;
      }
      ({ position } = record);
      this.decoded.push({ record, position, arrived: current.arrived });
    }
    this.decodedUntil = position + 1n;
  }

  /** Returns a decoded record without removing it. */
  at(index: number): Pending | undefined {
    return this.decoded[this.removed + index];
  }

  /** Returns the first record, or undefined at the end of the open delivery. */
  first(): Pending | undefined {
    if (this.size === 0) this.decode(DECODE_AHEAD);
    return this.at(0);
  }

  /** Returns the first decoded records in a new array. */
  records(count: number): DeliveredRecord[] {
    return this.decoded.slice(this.removed, this.removed + count).map(({ record }) => record);
  }

  /** Marks the first decoded records as processed. */
  remove(count: number): void {
    this.removed += count;
    if (this.size === 0) [this.decoded, this.removed] = [[], 0];
  }

  /** Returns whether a delivery has been processed completely since the last call. */
  takeFinished(): boolean {
    const { ends, offset } = this;
    this.ends = ends.filter((end) => end > offset);
    return this.ends.length < ends.length;
  }

  /** Drops all records, and continues at another offset. */
  seek(offset: bigint): void {
    this.clear();
    this.decodedUntil = offset;
  }

  /** Drops all records except the first `keep` decoded ones, and keeps the offset. */
  clear(keep = 0): void {
    this.decodedUntil = this.at(keep)?.position ?? this.decodedUntil;
    const kept = this.decoded.slice(this.removed, this.removed + keep);
    [this.unopened, this.current, this.decoded, this.removed, this.ends] = [[], undefined, kept, 0, []];
  }
}

/** Returns the records of one delivery, whether the broker has decoded them or not. */
class DeliveryReader {
  readonly arrived = performance.now();
  /** The records before this offset are skipped. */
  from: bigint;
  private batch: BatchReader | undefined;
  private nextBatch = 0;
  private nextRecord = 0;
  private nextRedriven = 0;

  constructor(
    private readonly place: Place,
    readonly delivery: PartitionDelivery,
  ) {
    this.from = delivery.offset;
  }

  get isEmpty(): boolean {
    const { gap, batches, records, pendingLetter } = this.delivery;
    return !gap && !pendingLetter && batches.length + records.length === 0;
  }

  next(): DeliveredRecord | undefined {
    const { delivery } = this;
    for (;;) {
      const record = this.batch?.next();
      if (record) {
        if (record.position >= this.from && record.position < delivery.nextOffset) return this.asOriginal(record);
        continue;
      }
      const stored = delivery.batches[this.nextBatch++];
      this.batch = stored && new BatchReader(this.place, stored);
      if (!stored) return this.nextDecoded();
    }
  }

  private nextDecoded(): DeliveredRecord | undefined {
    let record = this.delivery.records[this.nextRecord++];
    while (record && record.offset < this.from) record = this.delivery.records[this.nextRecord++];
    return record && this.asOriginal(toConsumed(this.place, record));
  }

  /** Gives a redriven record the offset and the time of its original. */
  private asOriginal(record: DeliveredRecord): DeliveredRecord {
    const { redriven } = this.delivery;
    while (this.nextRedriven < redriven.length) {
      const original = redriven[this.nextRedriven];
      if (!original || original.position > record.position) break;
      this.nextRedriven++;
      if (original.position === record.position)
        [record.offset, record.timestampMs] = [original.offset, original.timestampMs];
    }
    return record;
  }
}

import type { Connection } from "./connection.js";
import { TidemillError } from "./errors.js";
import { Gap_Kind, type Gap as WireGap } from "./gen/tidemill/v1/consumer.js";
import type { ConsumeFailure } from "./gen/tidemill/v1/messages.js";
import { describePlace, type Place } from "./records.js";

/** Offsets that were skipped because their records no longer exist. */
export interface Gap {
  /** The name of the topic. */
  topic: string;
  /** The index of the partition. */
  partition: number;
  /** The first missing offset. */
  from: bigint;
  /** The offset after the last missing one. */
  to: bigint;
  /** Why the records are missing. */
  reason: "trimmed" | "compacted" | "data_loss" | "unknown";
}

/** The callbacks for records that cannot be delivered. */
export interface NoticeOptions {
  /** Called for missing records. Default: warn. */
  onGap?: (gap: Gap) => unknown;
  /** Called every 10 seconds for a partition that cannot be read. The broker keeps trying. Default: warn. */
  onUnreadable?: (error: TidemillError, topic: string, partition: number) => unknown;
}

const GAP_REASONS: Partial<Record<Gap_Kind, Gap["reason"]>> = {
  [Gap_Kind.KIND_TRIMMED]: "trimmed",
  [Gap_Kind.KIND_COMPACTED]: "compacted",
  [Gap_Kind.KIND_DATA_LOSS]: "data_loss",
};

/** Passes what a stream reports besides its records to the caller's callbacks, or to the log. */
export class Notices {
  /** The newest failure of each partition that is not reported yet. */
  private readonly failures = new Map<string, ConsumeFailure>();

  constructor(
    private readonly connection: Connection,
    private readonly options: NoticeOptions,
  ) {}

  get hasFailures(): boolean {
    return this.failures.size > 0;
  }

  recreated(topic: string): void {
    this.connection.warn(`topic ${topic} was created again, so its offsets start over`);
  }

  async gap(place: Place, { from, to, kind }: WireGap): Promise<void> {
    const [{ topic, partition }, reason] = [place, GAP_REASONS[kind] ?? "unknown"] as const;
    if (this.options.onGap) await this.options.onGap({ topic, partition, from, to, reason });
    else this.connection.warn(`${describePlace(place)} lacks offsets ${from} to ${to - 1n}: ${reason}`);
  }

  addFailures(failures: ConsumeFailure[]): void {
    for (const failure of failures) this.failures.set(describePlace(failure), failure);
  }

  async reportFailures(): Promise<void> {
    const failures = [...this.failures];
    this.failures.clear();
    for (const [place, { topic, partition, error }] of failures) {
      const failure = TidemillError.from(error);
      if (this.options.onUnreadable) await this.options.onUnreadable(failure, topic, partition);
      else this.connection.warn(`cannot read ${place}: ${failure.message}`);
    }
  }
}

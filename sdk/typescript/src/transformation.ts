import { MEMBER_OPTIONS, type ConsumeOptions } from "./consume-options.js";
import type { OptionNames } from "./options.js";
import type { ConsumedRecord, RecordWithValue } from "./records.js";

/** A record that a transformation produces. */
export interface OutputRecord extends RecordWithValue {
  /** The topic to write it to. */
  topic: string;
}

/** What a transformation returns. */
export type Outputs = readonly OutputRecord[] | Promise<readonly OutputRecord[]>;

/** Returns the outputs of a record. It can be called again for the same record, so it should have no other effects. */
export type Transformation<Input = ConsumedRecord> = (record: Input) => Outputs;

/** The settings of the exactly-once helper. `waitForCreation` also applies to the topics of the outputs. */
export interface TransformOptions extends Omit<
  ConsumeOptions,
  "batchSize" | "batchWaitMs" | "atMostOnce" | "onAssigned"
> {
  /** The default for `name`. It need not be unique. */
  transactionalId?: string;
}

export const TRANSFORM_OPTIONS: OptionNames<TransformOptions> = { ...MEMBER_OPTIONS, transactionalId: true };

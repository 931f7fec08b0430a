import { TidemillError } from "./errors.js";
import type { SettleResponse } from "./gen/tidemill/v1/queues.js";

const MAX_RECEIPTS = 10_000;

interface Waiter {
  receipt: string;
  resolve: () => void;
  reject: (error: unknown) => void;
}

/** Settles messages in one way. Receipts that become due while a request is in flight share the next one. */
export class Receipts {
  private readonly waiting: Waiter[] = [];
  private sending = false;

  constructor(private readonly call: (receipts: string[]) => Promise<SettleResponse>) {}

  /** Makes one attempt. It rejects if the call fails, or this receipt is refused. */
  settle(receipt: string): Promise<void> {
    return new Promise((resolve, reject) => {
      this.waiting.push({ receipt, resolve, reject });
      if (!this.sending) process.nextTick(() => void this.send());
      this.sending = true;
    });
  }

  private async send(): Promise<void> {
    while (this.waiting.length > 0) {
      const batch = this.waiting.splice(0, MAX_RECEIPTS);
      try {
        const { refused } = await this.call(batch.map(({ receipt }) => receipt));
        for (const { index, error } of refused) batch[index]?.reject(TidemillError.from(error));
        // This has no effect on those that were rejected.
        for (const { resolve } of batch) resolve();
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.sending = false;
  }
}

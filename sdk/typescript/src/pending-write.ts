import { TidemillError } from "./errors.js";

/** Further failures are only counted, so that a program that never flushes does not collect them for ever. */
const MAX_KEPT_FAILURES = 10_000;

/** The promise of a write. It knows whether the program has awaited it or attached a callback. */
class ObservedPromise<Result> extends Promise<Result> {
  isObserved = false;
  /** Withdraws its failure from those that `flush` reports. */
  onObserved: (() => void) | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<Fulfilled = Result, Rejected = never>(
    onFulfilled?: ((value: Result) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    if (!this.isObserved) this.onObserved?.();
    this.isObserved = true;
    return super.then(onFulfilled, onRejected);
  }

  /** Keeps Node.js from treating a rejection as unhandled. */
  markHandled(): void {
    void super.then(undefined, () => undefined);
  }
}

/** Where the result of a write goes. */
export class PendingWrite<Result> {
  readonly promise: ObservedPromise<Result>;
  /** Ends the write's span. */
  endSpan: ((error?: TidemillError) => void) | undefined;
  private fulfil!: (result: Result) => void;
  private refuse!: (error: TidemillError) => void;

  constructor(private readonly failures: UnobservedFailures) {
    this.promise = new ObservedPromise<Result>((resolve, reject) => {
      this.fulfil = resolve;
      this.refuse = reject;
    });
  }

  resolve(result: Result): void {
    this.endSpan?.();
    this.fulfil(result);
  }

  reject(error: TidemillError): void {
    this.endSpan?.(error);
    if (!this.promise.isObserved) this.failures.add(this.promise, error);
    this.refuse(error);
  }
}

/** The failed writes since the last `flush` at which the program has not looked. */
export class UnobservedFailures {
  private readonly kept = new Map<ObservedPromise<unknown>, TidemillError>();
  private count = 0;
  private latest: TidemillError | undefined;
  private reports = 0;
  private flushing = 0;

  add(promise: ObservedPromise<unknown>, error: TidemillError): void {
    const { reports } = this;
    if (this.kept.size < MAX_KEPT_FAILURES) this.kept.set(promise, error);
    this.count++;
    this.latest = error;
    if (this.flushing > 0) promise.markHandled();
    promise.onObserved = () => {
      if (this.reports !== reports) return;
      this.kept.delete(promise);
      this.count--;
    };
  }

  /**
   * Waits for a flush, and then throws the first failure with the number of all. A failure at any other time is also an
   * unhandled rejection, because the program may never flush.
   */
  async reportAfter(flush: Promise<unknown>): Promise<void> {
    for (const promise of this.kept.keys()) promise.markHandled();
    this.flushing++;
    await flush;
    this.flushing--;
    const [first = this.latest] = this.kept.values();
    const { count } = this;
    this.kept.clear();
    this.count = 0;
    this.reports++;
    if (count === 0 || !first) return;
    const message = `failed writes that were not checked: ${count}, the first: ${first.message}`;
    throw new TidemillError(first.code, message, first);
  }
}

/** Waits for the writes of a handler that has returned a list of them, and throws the first failure. */
export async function awaitWrites(returned: unknown[]): Promise<void> {
  for (const result of await Promise.allSettled(returned)) if (result.status === "rejected") throw result.reason;
}

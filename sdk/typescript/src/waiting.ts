import { setImmediate } from "node:timers/promises";

/** How long handlers may run before streams and timers get a turn. */
const PACE_MS = 5;

const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `callback` when the signal is aborted, or at once if it already is. Returns a function that unsubscribes.
 * All callbacks of a signal share one listener, because thousands of records may wait on it.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => undefined;
  const set = callbacks.get(signal) ?? new Set();
  if (!callbacks.has(signal)) {
    callbacks.set(signal, set);
    signal.addEventListener("abort", () => set.forEach((each) => each()), { once: true });
  }
  set.add(callback);
  return () => set.delete(callback);
}

/** Reads `signal.aborted`, which the compiler would assume to be unchanged after an `await`. */
export function isAborted(signal: AbortSignal): boolean {
  return signal.aborted;
}

/** Lets tasks wait for a condition that another task changes. */
export class Condition {
  private waiters: (() => void)[] = [];

  notify(): void {
    for (const wake of this.waiters.splice(0)) wake();
  }

  async until(holds: () => boolean): Promise<void> {
    while (!holds()) await new Promise<void>((wake) => this.waiters.push(wake));
  }
}

/** Gives the event loop a turn now and then. Awaiting a resolved promise does not. */
export class Pacer {
  private due = 0;
  private pausing: Promise<void> | undefined;

  isDue(now: number): boolean {
    return now >= this.due;
  }

  pause(): Promise<void> {
    return (this.pausing ??= setImmediate().then(() => {
      this.due = performance.now() + PACE_MS;
      this.pausing = undefined;
    }));
  }
}

/** The pauses between retries, which double from 50 ms to 2 seconds. */
export class Backoff {
  /** The number of pauses since the last reset. */
  attempts = 0;

  reset(): void {
    this.attempts = 0;
  }

  /** Returns the duration of the next pause, but at least `minimumMs`. */
  next(minimumMs: number): number {
    const pauseMs = Math.min(50 * 2 ** this.attempts++ * (1 + Math.random() / 2), 2000 - Math.random() * 400);
    return Math.max(pauseMs, minimumMs);
  }

  /** Waits for the next pause, but at least `minimumMs`. It returns early if a signal is aborted. */
  wait(minimumMs: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
    return sleep(this.next(minimumMs), ...signals);
  }
}

/** Waits for this long, or until a signal is aborted. */
export async function sleep(durationMs: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  let subscriptions: (() => void)[] = [];
  await new Promise<void>((resolve) => {
    timer = setTimeout(resolve, durationMs);
    subscriptions = signals.map((signal) => onAbort(signal, resolve));
  });
  clearTimeout(timer);
  for (const forget of subscriptions) forget();
}

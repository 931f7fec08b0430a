import { Condition } from "./waiting.js";

/** Work that needs one of the handlers. */
export interface Task {
  /** Tasks with the same key never overlap. */
  readonly key?: string;
  /** It must not reject. It calls `freeHandler` if it continues without the handler. */
  run(freeHandler: () => void): Promise<void>;
}

/** Runs tasks in the order in which they were added, on a limited number of handlers. */
export class Scheduler {
  private readonly ready = new Set<Task>();
  private readonly busyKeys = new Set<string>();
  private readonly taskEnded = new Condition();
  private running = 0;
  private dispatching = false;

  /** @param mayStart - While it returns false, the tasks keep their places. Call `dispatchSoon` when that changes. */
  constructor(
    private freeHandlers: number,
    private readonly mayStart: () => boolean = () => true,
  ) {}

  /** A task that is already waiting keeps its place. No task starts before this returns. */
  add(task: Task): void {
    this.ready.add(task);
    this.dispatchSoon();
  }

  /** Withdraws a task that has not started. */
  remove(task: Task): void {
    this.ready.delete(task);
  }

  /** Resolves when no task runs. */
  idle(): Promise<void> {
    return this.taskEnded.until(() => this.running === 0);
  }

  dispatchSoon(): void {
    if (this.dispatching || this.freeHandlers === 0 || this.ready.size === 0) return;
    this.dispatching = true;
    queueMicrotask(() => {
      for (const task of this.ready) {
        if (this.freeHandlers === 0 || !this.mayStart()) break;
        if (task.key === undefined || !this.busyKeys.has(task.key)) void this.run(task);
      }
      this.dispatching = false;
    });
  }

  private async run(task: Task): Promise<void> {
    const { key } = task;
    this.ready.delete(task);
    if (key !== undefined) this.busyKeys.add(key);
    this.running++;
    this.freeHandlers--;
    let hasHandler = true;
    const freeHandler = (): void => {
      if (hasHandler) this.freeHandlers++;
      hasHandler = false;
      this.dispatchSoon();
    };
    try {
      await task.run(freeHandler);
    } finally {
      if (key !== undefined) this.busyKeys.delete(key);
      this.running--;
      freeHandler();
      this.taskEnded.notify();
    }
  }
}

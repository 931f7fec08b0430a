import { integer, nonEmpty } from "./errors.js";
import type { Place } from "./records.js";

/** Whether a topic is paused, and the partitions that differ from that. */
interface TopicState {
  paused: boolean;
  exceptions: Set<number>;
}

/** The partitions that the application has paused, for all consumers of a client. */
export class Pauses {
  private readonly topics = new Map<string, TopicState>();
  private readonly watchers = new Set<() => void>();

  /** Without partitions, it applies to the whole topic. */
  set(group: string, topic: string, partitions: number[], paused: boolean): void {
    const key = keyOf(nonEmpty("group", group), nonEmpty("topic", topic));
    for (const partition of partitions)
      integer("partition", Number.isFinite(partition) ? partition : NaN, 0, 2 ** 32 - 1);
    const state =
      partitions.length === 0
        ? { paused, exceptions: new Set<number>() }
        : (this.topics.get(key) ?? { paused: false, exceptions: new Set() });
    for (const partition of partitions) {
      if (paused === state.paused) state.exceptions.delete(partition);
      else state.exceptions.add(partition);
    }
    if (state.paused || state.exceptions.size > 0) this.topics.set(key, state);
    else this.topics.delete(key);
    for (const watcher of this.watchers) watcher();
  }

  has(group: string, { topic, partition }: Place): boolean {
    const state = this.topics.size === 0 ? undefined : this.topics.get(keyOf(group, topic));
    return state !== undefined && state.paused !== state.exceptions.has(partition);
  }

  /** Calls `watcher` after each change. Returns a function that unsubscribes. */
  watch(watcher: () => void): () => void {
    this.watchers.add(watcher);
    return () => this.watchers.delete(watcher);
  }
}

function keyOf(group: string, topic: string): string {
  return `${group.length} ${group}${topic}`;
}

package dev.tidemill;

import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/** The partitions that the application has paused, for all of a client's consumers. */
final class Pauses {
  private static final Rule NONE = new Rule(false, Set.of());

  private final Map<Key, Rule> rules = new ConcurrentHashMap<>();
  private final List<Runnable> listeners = new CopyOnWriteArrayList<>();

  private record Key(String group, String topic) {}

  /** Whether a topic is paused, and the partitions for which the opposite is true. */
  private record Rule(boolean paused, Set<Integer> exceptions) {
    Rule with(boolean pause, int[] partitions) {
      if (partitions.length == 0) {
        return new Rule(pause, Set.of());
      }
      var changed = new HashSet<>(exceptions);
      for (int partition : partitions) {
        if (pause == paused) {
          changed.remove(partition);
        } else {
          changed.add(partition);
        }
      }
      return new Rule(paused, changed);
    }
  }

  /** Pauses or resumes these partitions, or the whole topic if there are none. */
  void set(String group, String topic, int[] partitions, boolean pause) {
    var key = new Key(Checks.notEmpty("group", group), Checks.notEmpty("topic", topic));
    for (int partition : partitions) {
      Checks.range("partition", partition, 0, Integer.MAX_VALUE);
    }
    rules.compute(
        key,
        (same, old) -> {
          Rule rule = (old == null ? NONE : old).with(pause, partitions);
          return rule.equals(NONE) ? null : rule;
        });
    listeners.forEach(Runnable::run);
  }

  boolean paused(String group, String topic, int partition) {
    Rule rule = rules.isEmpty() ? null : rules.get(new Key(group, topic));
    return rule != null && rule.paused() != rule.exceptions().contains(partition);
  }

  /** Runs a task, and calls the listener after each change meanwhile. */
  void watch(Runnable listener, Runnable task) {
    listeners.add(listener);
    try {
      task.run();
    } finally {
      listeners.remove(listener);
    }
  }
}

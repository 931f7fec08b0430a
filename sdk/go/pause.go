package tidemill

import (
	"maps"
	"slices"
	"sync"
)

// Pause keeps the client's present and future consumers in a group from starting a handler for these partitions, or for the
// whole topic if none is named. Their records stay on the broker, and the other partitions continue.
// For each partition, the last call of Pause or Resume that covers it counts. Neither waits, so a handler can call them.
func (c *Client) Pause(group, topic string, partitions ...uint32) {
	c.pauses.set(groupTopic{group, topic}, partitions, true)
}

// Resume ends the effect of [Client.Pause] on these partitions, or on the whole topic if none is named.
func (c *Client) Resume(group, topic string, partitions ...uint32) {
	c.pauses.set(groupTopic{group, topic}, partitions, false)
}

type groupTopic struct{ group, topic string }

// pauses remembers the paused partitions across streams. Its zero value has none.
type pauses struct {
	mu       sync.Mutex
	topics   map[groupTopic]pausedTopic
	watchers map[*pauseWatcher]struct{}
}

type pausedTopic struct {
	all        bool
	exceptions map[uint32]bool // The partitions whose state differs from all.
}

// pauseWatcher is called with the partitions that a call has named.
type pauseWatcher func(where groupTopic, partitions []uint32)

func (p *pauses) set(where groupTopic, partitions []uint32, paused bool) {
	p.mu.Lock()
	topic := p.topics[where]
	if len(partitions) == 0 {
		topic = pausedTopic{all: paused}
	}
	if topic.exceptions == nil {
		topic.exceptions = map[uint32]bool{}
	}
	for _, index := range partitions {
		if paused == topic.all {
			delete(topic.exceptions, index)
		} else {
			topic.exceptions[index] = true
		}
	}
	if p.topics == nil {
		p.topics = map[groupTopic]pausedTopic{}
	}
	if topic.all || len(topic.exceptions) > 0 {
		p.topics[where] = topic
	} else {
		delete(p.topics, where)
	}
	watchers := slices.Collect(maps.Keys(p.watchers))
	p.mu.Unlock()
	for _, changed := range watchers {
		(*changed)(where, partitions)
	}
}

func (p *pauses) has(group string, partition topicPartition) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	topic := p.topics[groupTopic{group, partition.topic}]
	return topic.all != topic.exceptions[partition.index]
}

// watch calls changed before each Pause or Resume returns, until the returned function is called.
func (p *pauses) watch(changed pauseWatcher) (unwatch func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.watchers == nil {
		p.watchers = map[*pauseWatcher]struct{}{}
	}
	p.watchers[&changed] = struct{}{}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.watchers, &changed)
	}
}

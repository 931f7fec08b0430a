package tidemill

import (
	"log/slog"
	"strings"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

type topicPartition struct {
	topic string
	index uint32
}

// notifier tells the application about records that it does not get.
type notifier struct {
	log          *slog.Logger
	onGap        func(Gap)
	onUnreadable func(topic string, partition uint32, err error)
}

func (n *notifier) gap(p topicPartition, g *pb.Gap) {
	gap := Gap{p.topic, p.index, g.GetFrom(), g.GetTo(), strings.TrimPrefix(g.GetKind().String(), "KIND_")}
	if n.onGap != nil {
		n.onGap(gap)
	} else {
		n.log.Warn("records no longer exist", "topic", gap.Topic, "partition", gap.Partition, "from", gap.From, "to", gap.To, "reason", gap.Reason)
	}
}

func (n *notifier) unreadable(f *pb.ConsumeFailure) {
	if n.onUnreadable != nil {
		n.onUnreadable(f.Topic, f.Partition, itemError(f.Error))
	} else {
		n.log.Warn("cannot read a partition", "topic", f.Topic, "partition", f.Partition, "error", itemError(f.Error))
	}
}

func (n *notifier) recreated(topic string) {
	n.log.Warn("the topic was deleted and created again, so its offsets start over", "topic", topic)
}

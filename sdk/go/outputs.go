package tidemill

import (
	"sync"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// The limit for the outputs of one input, which leaves room for the rest of a request.
	maxOutputBytes = 15 << 20
	// An update or request has about this weight at most, unless the outputs of one input have more.
	// By default, nginx cuts a stream after 1 MiB of requests, and each stream must get some of them through.
	maxOutputWeight = 250 << 10
	// No call starts while this much waits for the stream. The broker's window bounds only the inputs.
	maxUnsentWeight = 16 << 20
)

// outputBuffer has the encoded outputs and the dead letters of the inputs that an assignment has processed since its last update.
type outputBuffer struct {
	staged []stagedOutput // Of the call that has just returned. Only the turn uses it.

	mu      sync.Mutex // The assignment's progress changes only together with these.
	lists   []*pb.OutputList
	byTopic map[string]lastList
	letters []*pb.GivenUpInput
	weight  int
}

// lastList is the only list of a topic that can grow, so that the topic's outputs stay in order.
type lastList struct {
	to destination
	*pb.OutputList
}

type stagedOutput struct {
	to     destination
	source int64
	item
}

// isFull reports whether the staged outputs belong in a further update.
func (o *outputBuffer) isFull() bool {
	weight := 0
	for i := range o.staged {
		weight += int(o.staged[i].size) + len(o.staged[i].to.name)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.weight+weight > maxOutputWeight
}

// keep encodes the staged outputs, and adds the letters. Like take, it needs the buffer's mutex.
func (o *outputBuffer) keep(letters []*pb.GivenUpInput) {
	for i := range o.staged {
		output := &o.staged[i]
		list := o.byTopic[output.to.name]
		if list.to != output.to {
			list = lastList{output.to, &pb.OutputList{Topic: output.to.name, Partition: output.to.namedPartition()}}
			o.lists, o.byTopic[output.to.name] = append(o.lists, list.OutputList), list
			o.weight += len(output.to.name)
		}
		list.Records = output.appendTo(reserve(list.Records, output.maxEncodedBytes()))
		list.Sources = append(list.Sources, output.source)
		o.weight += int(output.size)
	}
	o.unstage()
	o.letters = append(o.letters, letters...)
	o.weight += len(letters) * maxErrorBytes
}

func (o *outputBuffer) unstage() {
	clear(o.staged)
	o.staged = o.staged[:0]
}

func (o *outputBuffer) take() (lists []*pb.OutputList, letters []*pb.GivenUpInput) {
	lists, letters = o.lists, o.letters
	o.lists, o.letters, o.weight = nil, nil, 0
	clear(o.byTopic)
	return lists, letters
}

// outputWeight counts an overhead for each record, so that a limit for the weight is also one for their number.
func outputWeight(update *pb.PartitionUpdate) int {
	weight := len(update.DeadLetters) * maxErrorBytes
	for _, list := range update.Outputs {
		weight += len(list.Topic) + len(list.Records) + len(list.Sources)*recordOverheadBytes
	}
	return weight
}

// requestLength returns how many of the first updates fit into one request, and at least one.
func requestLength(updates []*pb.PartitionUpdate) int {
	weight := 0
	for i, update := range updates {
		if weight += outputWeight(update) + len(update.Error) + recordOverheadBytes; i == maxUpdates || i > 0 && weight > maxOutputWeight {
			return i
		}
	}
	return len(updates)
}

// Command kfake serves a fake Kafka cluster on the loopback ports in its arguments, and spoils every other fetch for a while.
// It prints "ready", the name of each fault, and "done".
package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// How often each fault occurs.
const rounds = 3

type partition = kmsg.FetchResponseTopicPartition

// A fault returns a response, or an error that closes the connection.
type fault struct {
	name    string
	respond func(*kmsg.FetchRequest) (kmsg.Response, error)
}

// eachPartition returns no records for any partition, after spoil has changed its part of the response.
func eachPartition(name string, spoil func(p *partition)) fault {
	return fault{name, func(request *kmsg.FetchRequest) (kmsg.Response, error) {
		response := request.ResponseKind().(*kmsg.FetchResponse)
		for _, asked := range request.Topics {
			topic := kmsg.NewFetchResponseTopic()
			topic.Topic, topic.TopicID = asked.Topic, asked.TopicID
			for _, wanted := range asked.Partitions {
				p := kmsg.NewFetchResponseTopicPartition()
				p.Partition, p.HighWatermark, p.LastStableOffset = wanted.Partition, wanted.FetchOffset, wanted.FetchOffset
				spoil(&p)
				topic.Partitions = append(topic.Partitions, p)
			}
			response.Topics = append(response.Topics, topic)
		}
		return response, nil
	}}
}

// noPartition returns a response without partitions, after spoil has changed it.
func noPartition(name string, spoil func(*kmsg.FetchResponse)) fault {
	return fault{name, func(request *kmsg.FetchRequest) (kmsg.Response, error) {
		response := request.ResponseKind().(*kmsg.FetchResponse)
		spoil(response)
		return response, nil
	}}
}

func faults(cluster *kfake.Cluster) []fault {
	all := []fault{
		{"a closed connection", func(*kmsg.FetchRequest) (kmsg.Response, error) { return nil, errors.New("closed") }},
		noPartition("missing partitions", func(*kmsg.FetchResponse) {}),
		noPartition("a throttle", func(r *kmsg.FetchResponse) { r.ThrottleMillis = 300 }),
		noPartition("an error of the request", func(r *kmsg.FetchResponse) { r.ErrorCode = kerr.UnknownServerError.Code }),
		noPartition("new leaders", func(*kmsg.FetchResponse) { go cluster.ShufflePartitionLeaders() }),
		eachPartition("no high watermark", func(p *partition) { p.HighWatermark = -1 }),
		eachPartition("a batch that is cut off", func(p *partition) {
			start := binary.BigEndian.AppendUint64(nil, uint64(p.HighWatermark))
			p.RecordBatches = append(binary.BigEndian.AppendUint32(start, 1000), 0, 0, 0, 0, 2)
		}),
	}
	for _, e := range []*kerr.Error{
		kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, kerr.UnknownTopicID,
		kerr.OffsetOutOfRange, kerr.KafkaStorageError, kerr.TopicAuthorizationFailed,
	} {
		all = append(all, eachPartition(e.Message, func(p *partition) { p.ErrorCode = e.Code }))
	}
	return all
}

func main() {
	var ports []int
	for _, argument := range os.Args[1:] {
		port, err := strconv.Atoi(argument)
		if err != nil {
			log.Fatal(err)
		}
		ports = append(ports, port)
	}
	cluster, err := kfake.NewCluster(kfake.Ports(ports...))
	if err != nil {
		log.Fatal(err)
	}
	all, fetches, served := faults(cluster), 0, 0
	// kfake runs one control function at a time.
	cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		fetches++
		if fetches%2 == 1 || served == rounds*len(all) {
			return nil, nil, false
		}
		next := all[served%len(all)]
		fmt.Println(next.name)
		if served++; served == rounds*len(all) {
			fmt.Println("done")
		}
		response, err := next.respond(request.(*kmsg.FetchRequest))
		return response, err, true
	})
	fmt.Println("ready")
	select {}
}

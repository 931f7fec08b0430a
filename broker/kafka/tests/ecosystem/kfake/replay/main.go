// Command replay prints committed records of partition 0 with franz-go.
//
// Usage: replay BOOTSTRAP TOPIC OFFSET FETCH_BYTES COUNT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return n
}

func main() {
	start := kgo.NewOffset().At(int64(number(os.Args[3])))
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{os.Args[2]: {0: start}}),
		kgo.FetchMaxPartitionBytes(int32(number(os.Args[4]))),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for left := number(os.Args[5]); left > 0; {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		for _, r := range fetches.Records() {
			fmt.Printf("%d %d %s %s\n", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value)
			left--
		}
	}
}

// Publishes key:value lines from standard input as they arrive.
//
//	go run ./publish SERVER TOPIC
package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log"
	"os"
	"slices"
	"time"

	"tidemill.dev/examples/go/connect"
	pb "tidemill.dev/examples/go/gen/tidemillv1"
)

// begin

func publish(ctx context.Context, client pb.MessagesClient, topic string, records []*pb.Record) error {
	request := &pb.PublishRequest{Topic: topic, Records: slices.Clone(records)}
	for {
		response, err := client.Publish(ctx, request)
		if response.GetFailed() == 0 && !connect.Retryable(err) {
			return err // nil on success
		}
		// Resend only the records that failed.
		for i, result := range slices.Backward(response.GetResults()) {
			if result.Error == nil {
				request.Records = slices.Delete(request.Records, i, i+1)
			}
		}
		time.Sleep(time.Second)
	}
}

// end

// readBatch waits for one line, and returns up to 100 that have arrived. It returns none at the end of the input.
func readBatch(input *bufio.Reader) (records []*pb.Record) {
	for len(records) == 0 || len(records) < 100 && hasLine(input) {
		line, err := input.ReadBytes('\n')
		if err != nil && err != io.EOF {
			log.Fatal(err)
		}
		if len(line) == 0 {
			break
		}
		key, value, found := bytes.Cut(bytes.TrimRight(line, "\r\n"), []byte(":"))
		if !found {
			log.Fatalf("expected key:value, got %q", line)
		}
		records = append(records, &pb.Record{Key: key, Value: value})
	}
	return records
}

// hasLine reports whether a whole line can be read without waiting.
func hasLine(input *bufio.Reader) bool {
	buffered, err := input.Peek(input.Buffered())
	return err == nil && bytes.IndexByte(buffered, '\n') >= 0
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: publish SERVER TOPIC")
	}
	conn, err := connect.To(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	client := pb.NewMessagesClient(conn)
	lines := bufio.NewReaderSize(os.Stdin, 1<<20)
	for records := readBatch(lines); len(records) > 0; records = readBatch(lines) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		err := publish(ctx, client, os.Args[2], records)
		cancel()
		if err != nil {
			log.Fatal(err)
		}
	}
}

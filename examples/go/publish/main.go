// Publishes key:value lines from standard input, 100 per request.
//
//	go run ./publish SERVER TOPIC
package main

import (
	"bufio"
	"context"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "tidemill.dev/examples/go/gen/tidemillv1"
)

// begin

func publish(ctx context.Context, client pb.MessagesClient, topic string, records []*pb.Record) error {
	request := &pb.PublishRequest{Topic: topic, Records: slices.Clone(records)}
	for {
		response, err := client.Publish(ctx, request)
		if response.GetFailed() == 0 && status.Code(err) != codes.Unavailable {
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

// readBatch returns up to 100 records, and none at the end of the input.
func readBatch(lines *bufio.Scanner) (records []*pb.Record) {
	for len(records) < 100 && lines.Scan() {
		key, value, found := strings.Cut(lines.Text(), ":")
		if !found {
			log.Fatalf("expected key:value, got %q", lines.Text())
		}
		records = append(records, &pb.Record{Key: []byte(key), Value: []byte(value)})
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
	return records
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: publish SERVER TOPIC")
	}
	conn, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	client := pb.NewMessagesClient(conn)
	lines := bufio.NewScanner(os.Stdin)
	for records := readBatch(lines); len(records) > 0; records = readBatch(lines) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		err := publish(ctx, client, os.Args[2], records)
		cancel()
		if err != nil {
			log.Fatal(err)
		}
	}
}

// Prints a topic's records as key:value lines, as a member of a group.
//
//	go run ./consume SERVER TOPIC GROUP
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"tidemill.dev/examples/go/connect"
	pb "tidemill.dev/examples/go/gen/tidemillv1"
)

// handler processes the records of one response. They are committed when it returns.
type handler func([]*pb.ConsumedRecord)

// begin

func consume(ctx context.Context, client pb.MessagesClient, req *pb.ConsumeRequest, handle handler) error {
	for ; ; time.Sleep(time.Second) {
		streamCtx, leaveGroup := context.WithCancel(ctx)
		stream, err := client.Consume(streamCtx, req)
		for response := new(pb.ConsumeResponse); err == nil; {
			if err = stream.RecvMsg(response); err == nil {
				handle(response.Records)
				_, err = client.Commit(ctx, &pb.CommitRequest{Token: response.Token})
			}
		}
		if leaveGroup(); !connect.Retryable(err) {
			return err
		}
	}
}

// end

func printRecords(records []*pb.ConsumedRecord) {
	for _, record := range records {
		if _, err := fmt.Printf("%s:%s\n", record.Key, record.Value); err != nil {
			log.Fatal(err)
		}
	}
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: consume SERVER TOPIC GROUP")
	}
	conn, err := connect.To(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	request := &pb.ConsumeRequest{Topics: []string{os.Args[2]}, Group: os.Args[3]}
	log.Fatal(consume(context.Background(), pb.NewMessagesClient(conn), request, printRecords))
}

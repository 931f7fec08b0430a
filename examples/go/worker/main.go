// Prints the messages of a queue, and fails on those that are not UTF-8.
//
//	go run ./worker SERVER QUEUE
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"
	"unicode/utf8"

	"tidemill.dev/examples/go/connect"
	pb "tidemill.dev/examples/go/gen/tidemillv1"
)

// begin

func work(ctx context.Context, client pb.QueuesClient, queue string, handle func([]byte) error) error {
	response, err := client.Receive(ctx, &pb.ReceiveRequest{Queue: queue, WaitMs: 20_000})
	for _, message := range response.GetMessages() {
		receipts := []string{message.Receipt}
		if failure := handle(message.Body); failure != nil {
			request := &pb.ReleaseRequest{Queue: queue, Receipts: receipts, Error: failure.Error()}
			_, err = client.Release(ctx, request)
		} else {
			_, err = client.Acknowledge(ctx, &pb.AcknowledgeRequest{Queue: queue, Receipts: receipts})
		}
	}
	return err
}

// end

func printBody(body []byte) error {
	if !utf8.Valid(body) {
		return errors.New("the body is not utf-8")
	}
	_, err := fmt.Printf("%s\n", body)
	return err
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: worker SERVER QUEUE")
	}
	conn, err := connect.To(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for client := pb.NewQueuesClient(conn); ; {
		if err := work(context.Background(), client, os.Args[2], printBody); connect.Retryable(err) {
			time.Sleep(time.Second)
		} else if err != nil {
			log.Fatal(err)
		}
	}
}

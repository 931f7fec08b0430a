// An HTTP service that publishes the body of each request, consumes the topic, and stops in order at SIGTERM.
package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"))
	if err != nil {
		return err
	}
	client, err := tidemill.Connect(tidemill.Config{CloseTimeout: 15 * time.Second})
	if err != nil {
		return err
	}
	server := &http.Server{Handler: publisher(client), ReadHeaderTimeout: 10 * time.Second}
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	failed := make(chan error, 2)
	go func() { failed <- server.Serve(listener) }()
	go func() {
		billing := tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing", WaitForCreation: true}
		failed <- client.Consume(stopping, billing, func(_ context.Context, order tidemill.ConsumedRecord) error {
			log.Printf("billing %q", order.Value)
			return nil
		})
	}()
	log.Printf("listening on %s", listener.Addr())
	select {
	case <-stopping.Done():
	case err = <-failed:
	}

	// The server stops first, because its requests still publish. Both limits together fit into a pod's 30 seconds.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, server.Shutdown(ctx), client.Close())
}

func publisher(client *tidemill.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		order, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if _, err := client.Publish(r.Context(), "orders", tidemill.Record{Value: order}); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}

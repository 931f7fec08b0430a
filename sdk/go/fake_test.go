package tidemill

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// script is a server for what a real broker does rarely or only after minutes. It has a function for each method's full name.
type script map[string]func(grpc.ServerStream) error

func respondWith(response any) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error { return stream.SendMsg(response) }
}

var confirm = respondWith(&pb.PublishResponse{Results: []*pb.PublishResult{{}}, Publisher: &pb.Publisher{}})

// serve returns the address, and a function that stops the server. Methods that the script lacks get an empty response.
func (s script) serve(t *testing.T, address string, options ...grpc.ServerOption) (string, func()) {
	server := grpc.NewServer(append(options, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); s[method] != nil {
			return s[method](stream)
		}
		return stream.SendMsg(&pb.CommitResponse{})
	}))...)
	listener := must(net.Listen("tcp", address))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String(), server.Stop
}

// refusal is a status with Tidemill's details, which is retryable if its code is Unavailable.
func refusal(code codes.Code, reason, subcode string, delay time.Duration) error {
	info := &errdetails.ErrorInfo{Domain: "tidemill", Reason: reason, Metadata: map[string]string{"subcode": subcode}}
	s := must(status.New(code, "refused: "+subcode).WithDetails(info))
	if code == codes.Unavailable {
		s = must(s.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(delay)}))
	}
	return s.Err()
}

// logLines receives the lines of a logger.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// open returns a client that is closed after the test, and its warnings.
func open(t *testing.T, config Config) (*Client, logLines) {
	warnings := make(logLines, 10_000)
	config.Logger, config.IgnoreEnvironment = slog.New(slog.NewTextHandler(warnings, nil)), true
	client := must(Connect(config))
	// The test's context has ended by then, so this waits for nothing, and a test that cares has checked the error.
	t.Cleanup(func() { _ = client.Shutdown(t.Context()) })
	return client, warnings
}

func untilCancelled(stream grpc.ServerStream) error {
	<-stream.Context().Done()
	return context.Cause(stream.Context())
}

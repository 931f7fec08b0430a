package tidemill

import (
	"context"
	"log/slog"
	"net"
	"reflect"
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

var confirm = respondWith(&pb.PublishBatchResponse{Runs: []*pb.PublishedRun{{Count: 1}}, Publisher: &pb.Publisher{}})

// serve returns the address, and a function that stops the server.
// Methods that the script lacks get an empty response.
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

// connect serves the script, and returns a client for it and its warnings.
func (s script) connect(t *testing.T, config Config) (*Client, logLines) {
	config.Server, _ = s.serve(t, "127.0.0.1:0", grpc.MaxRecvMsgSize(2*maxRecordBytes))
	return open(t, config)
}

// next receives a value. Its limit only turns a hang into a failure.
func next[T any](t *testing.T, values <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-values:
	case <-time.After(time.Minute):
		t.Fatalf("no %T has arrived", value)
	}
	return value
}

func expectEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// call is a unary call that waits for the test to respond.
type call[Request any] struct {
	request *Request
	respond chan any // Takes the response, or an error.
}

// calls passes each call of a method to the test.
type calls[Request any] chan call[Request]

func (c calls[Request]) serve(stream grpc.ServerStream) error {
	own := call[Request]{new(Request), make(chan any, 1)}
	if err := stream.RecvMsg(own.request); err != nil {
		return err
	}
	c <- own
	select {
	case response := <-own.respond:
		if err, failed := response.(error); failed {
			return err
		}
		return stream.SendMsg(response)
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
}

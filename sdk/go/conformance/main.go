// Command conformance is the Go program of the conformance suite. sdk/conformance/README.md describes its roles.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

type arguments struct {
	Role, Topic, Queue, Pattern, Group, From, To, Traceparent string

	Topics                     []string
	Partition                  *uint32
	Partitions                 uint32
	Settings                   map[string]string
	Skip, Retry, Reject        bool
	Concurrency, Records, Size int
	DeliveryTimeoutMs          int64   `json:"delivery_timeout_ms"`
	HandlerMs                  int64   `json:"handler_ms"`
	LeaseMs                    int64   `json:"lease_ms"`
	FailValue                  *string `json:"fail_value"`
	FailTimes                  *int    `json:"fail_times"`
	TransactionalID            string  `json:"transactional_id"`
	CloseTimeoutMs             *int64  `json:"close_timeout_ms"`
	FloodQueue                 string  `json:"flood_queue"`
	WaitForCreation            bool    `json:"wait_for_creation"`
	KeepExisting               bool    `json:"keep_existing"`

	Name, Instance, Phase   string
	Prefetch, Limit, Warmup int
	Commands, Latest        bool
	Paused                  []uint32
	Offset                  *int64
	BatchSize               int     `json:"batch_size"`
	BatchWaitMs             *int64  `json:"batch_wait_ms"`
	DeadLetterTopic         string  `json:"dead_letter_topic"`
	GiveUpAfterMs           int64   `json:"give_up_after_ms"`
	MaxAttempts             int     `json:"max_attempts"`
	AtMostOnce              bool    `json:"at_most_once"`
	ReportStarts            bool    `json:"report_starts"`
	ReportCounters          bool    `json:"report_counters"`
	FailText                *string `json:"fail_text"`
	SinceMs                 *int64  `json:"since_ms"`
	UntilEnd                bool    `json:"until_end"`

	CancelOnLoss bool    `json:"cancel_on_loss"`
	SlowValue    *string `json:"slow_value"`
	SlowMs       int64   `json:"slow_ms"`
	FailFile     string  `json:"fail_file"`
	CrashValue   *string `json:"crash_value"`

	Starts             []*int64
	Atomic, Unobserved bool
	ForwardTo          string  `json:"forward_to"`
	GrowValue          *string `json:"grow_value"`
	GrowSize           int     `json:"grow_size"`
	UntilMs            *int64  `json:"until_ms"`
	ReportCaughtUp     bool    `json:"report_caught_up"`
}

type fields map[string]any

var roles = map[string]func(context.Context, *tidemill.Client, *arguments) error{
	"publish": publish, "consume": consume, "work": work, "transform": transform,
	"create": create, "errors": convertErrors, "read": read, "bench": bench, "bench_work": benchWork,
}

func main() {
	var args arguments
	if len(os.Args) != 2 || json.Unmarshal([]byte(os.Args[1]), &args) != nil || roles[args.Role] == nil {
		log.Fatal("usage: run JSON, where JSON is an object with a known role")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	emit("ready")
	client, err := tidemill.Connect(tidemill.Config{DeliveryTimeout: milliseconds(args.DeliveryTimeoutMs)})
	if err == nil {
		err = roles[args.Role](ctx, client, &args)
		if closeErr := closeClient(client, &args); args.CloseTimeoutMs != nil || args.Unobserved {
			emit("closed", fields{"ok": closeErr == nil})
		} else {
			err = errors.Join(err, closeErr)
		}
	}
	if err != nil {
		emit("error", errorFields(err))
		log.Fatal(err)
	}
	if n := client.Counters(); args.ReportCounters {
		emit("counters", fields{
			"published": n.Published, "publish_failures": n.PublishFailures, "handled": n.Handled,
			"handler_failures": n.HandlerFailures, "dead_letters": n.DeadLetters, "reconnects": n.Reconnects,
		})
	}
}

// closeClient leaves out the failures of single records, which have their own events.
func closeClient(client *tidemill.Client, args *arguments) error {
	ctx := context.Background()
	if args.CloseTimeoutMs != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, milliseconds(*args.CloseTimeoutMs))
		defer cancel()
	}
	err := client.Shutdown(ctx)
	reachedLimit := errors.Is(err, tidemill.ErrClosed) && errors.Is(err, context.DeadlineExceeded)
	if !reachedLimit && !args.Unobserved && (errors.Is(err, tidemill.ErrNotWritten) || errors.Is(err, tidemill.ErrOutcomeUnknown)) {
		return nil
	}
	return err
}

func create(ctx context.Context, client *tidemill.Client, args *arguments) (err error) {
	if args.Queue != "" {
		config := tidemill.QueueConfig{Partitions: args.Partitions, Settings: args.Settings, KeepExisting: args.KeepExisting}
		err = client.CreateQueue(ctx, args.Queue, config)
	} else {
		config := tidemill.TopicConfig{Partitions: args.Partitions, Settings: args.Settings, KeepExisting: args.KeepExisting}
		err = client.CreateTopic(ctx, args.Topic, config)
	}
	if err == nil {
		emit("created")
	}
	return err
}

func padded(value []byte, size int) []byte {
	return append(value, bytes.Repeat([]byte(" "), max(size-len(value), 0))...)
}

func milliseconds(count int64) time.Duration { return time.Duration(count) * time.Millisecond }

var output sync.Mutex

func emit(event string, parts ...fields) {
	line := fields{"event": event}
	for _, part := range parts {
		maps.Copy(line, part)
	}
	output.Lock()
	defer output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func errorFields(err error) fields {
	e, ok := errors.AsType[*tidemill.Error](err)
	if !ok {
		e = &tidemill.Error{Code: fmt.Sprint(err)}
	}
	return fields{"code": e.Code, "subcode": e.Subcode, "retryable": e.Retryable}
}

func valueFields(key, value []byte, headers tidemill.Headers) fields {
	text, _, _ := bytes.Cut(value, []byte(" "))
	result := fields{"key": nil, "value": string(text), "size": len(value), "traceparent": nil}
	if key != nil {
		result["key"] = string(key)
	}
	if traceparent := headers.Traceparent(); traceparent != "" {
		result["traceparent"] = traceparent
	}
	return result
}

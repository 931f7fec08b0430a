package tidemill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// These errors wrap the cause of a failure. Test for them with [errors.Is].
var (
	// ErrNotWritten means that a record was not stored and never will be, so publishing it again adds no duplicate.
	ErrNotWritten = errors.New("not written")
	// ErrOutcomeUnknown means that a record may have been stored.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrLeaseLost is the [context.Cause] of a worker's handler whose message may now be with another worker.
	ErrLeaseLost = errors.New("lease lost")
	// ErrPartitionLost is the [context.Cause] of a consumer's handler that [ConsumeConfig.CancelOnLoss] has cancelled.
	ErrPartitionLost = errors.New("partition lost")
	// ErrClosed means that [Client.Close] or [Client.Shutdown] has been called.
	ErrClosed = errors.New("the client is closed")
)

// Error is a failure that the cluster, the connection or the library's validation reports.
type Error struct {
	Code       string        // A code from Tidemill's error reference, such as "UNKNOWN_TOPIC".
	Subcode    string        // Narrows the code, such as "QUEUE_FULL". Empty if there is none.
	Message    string        // What failed and why.
	Retryable  bool          // Whether the same request can succeed later.
	RetryAfter time.Duration // The delay that the broker asks for.

	cause     error
	transport bool // No broker described the failure.
}

// Error returns the message and the code.
func (e *Error) Error() string {
	if strings.Contains(e.Message, e.Code) {
		return e.Message
	}
	return fmt.Sprintf("%s (%s)", e.Message, e.Code)
}

// Unwrap returns the gRPC status or the context's error that caused the failure, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// Is compares codes, and subcodes if the target has one: errors.Is(err, &tidemill.Error{Code: "UNKNOWN_TOPIC"}).
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code && (t.Subcode == "" || t.Subcode == e.Subcode)
}

// FromGRPC converts the error of a generated stub to an [*Error]. It returns nil for nil.
func FromGRPC(err error) error {
	if err == nil {
		return nil
	}
	return convert(err)
}

const upgradeAdvice = "upgrade the brokers to this library's release"

// unsupported is the failure for something that the broker has not confirmed.
func unsupported(ability string) *Error {
	return &Error{Code: "UNSUPPORTED", Message: "the broker cannot " + ability + ": " + upgradeAdvice}
}

// The statuses that keep their meaning without Tidemill's details.
var plainStatuses = map[codes.Code]string{
	codes.InvalidArgument:  "INVALID_ARGUMENT",
	codes.Unimplemented:    "UNSUPPORTED",
	codes.Unauthenticated:  "UNAUTHENTICATED",
	codes.PermissionDenied: "PERMISSION_DENIED",
	codes.OutOfRange:       "MESSAGE_TOO_LARGE", // The broker's gRPC layer refuses an oversized request this way.
	codes.DataLoss:         "DATA_LOSS",
}

func convert(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	s := status.Convert(err)
	e := &Error{Message: s.Message(), cause: err}
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			if detail.Domain == "tidemill" {
				e.Code, e.Subcode = detail.Reason, detail.Metadata["subcode"]
			}
		case *errdetails.RetryInfo:
			e.Retryable, e.RetryAfter = true, detail.RetryDelay.AsDuration()
		}
	}
	if s.Code() == codes.Unimplemented && e.Code == "" {
		e.Message = cmp.Or(e.Message, "the broker does not know this method") + ": " + upgradeAdvice
	}
	switch {
	case e.Code != "":
		e.Retryable = e.Retryable || s.Code() == codes.Unavailable
	case plainStatuses[s.Code()] != "":
		e.Code = plainStatuses[s.Code()]
	case s.Code() == codes.ResourceExhausted && strings.Contains(e.Message, "larger than max"):
		e.Code = "MESSAGE_TOO_LARGE"
	case s.Code() == codes.Internal && strings.HasPrefix(e.Message, "grpc: error while marshaling"):
		e.Code = "INVALID_ARGUMENT"
	case s.Code() == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded):
		e.Code, e.Retryable, e.transport = "DEADLINE_EXCEEDED", true, true
	default:
		e.Code, e.Retryable, e.transport = "NOT_READY", true, true
	}
	return e
}

// itemError converts the failure of one item of a response.
func itemError(e *pb.Error) *Error {
	return &Error{
		Code: e.GetCode(), Subcode: e.GetSubcode(), Message: e.GetMessage(),
		Retryable: e.GetRetryable(), RetryAfter: time.Duration(e.GetRetryAfterMs()) * time.Millisecond,
	}
}

func invalid(format string, args ...any) *Error {
	return &Error{Code: "INVALID_ARGUMENT", Message: fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) *Error {
	return &Error{Code: "MESSAGE_TOO_LARGE", Message: fmt.Sprintf(format, args...)}
}

// checkCount validates a field for which 0 selects the default.
func checkCount(field string, value, limit int) error {
	if value < 0 || value > limit {
		return invalid("invalid %s %d: use 1 to %d, or 0 for the default", field, value, limit)
	}
	return nil
}

// leavesDoubt reports whether a write that failed this way may have been stored.
func (e *Error) leavesDoubt() bool {
	return e.transport || hasCode(e, "OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "AUTHENTICATION_EXPIRED", "INTERNAL")
}

func hasCode(err error, wanted ...string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && slices.Contains(wanted, e.Code)
}

func isRetryable(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Retryable
}

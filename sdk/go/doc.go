// Package tidemill is the Go client of Tidemill. It publishes to topics, consumes them in groups, and works on queues.
//
// Create one [Client] with [Connect] and share it between goroutines. It retries what can be retried, without writing
// duplicates. Failures of the cluster are an [*Error], which [errors.As] finds in every error that wraps one.
// The package [tidemill.dev/sdk/go/tidemillv1] has the stubs for all other requests.
package tidemill

// Version is the version of this library.
const Version = "0.7.0"

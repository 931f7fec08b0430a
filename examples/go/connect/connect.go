// Package connect has what the examples share: the connection, and the rule for retries.
package connect

import (
	"log"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// gRPC's default of 4 MiB is too small: a record can have 8 MiB, or 64 MiB if its producer compressed it.
const maxResponseBytes = 65 << 20

// To returns a plaintext connection to a broker. It connects at the first request.
func To(server string) (*grpc.ClientConn, error) {
	return grpc.NewClient(server,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)))
}

// Retryable reports whether err is UNAVAILABLE, and logs it if so.
func Retryable(err error) bool {
	if status.Code(err) != codes.Unavailable {
		return false
	}
	log.Print("retrying: ", status.Convert(err).Message())
	return true
}

package tidemill

import (
	"context"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

const (
	// A record can have 64 MiB if its producer compressed it.
	maxResponseBytes = 65 << 20
	// gRPC's default of 32 KiB costs a system call for every few records.
	socketBufferBytes = 256 << 10
	// The broker's window for a consumer. gRPC would start at 64 KiB, and send pings to find out how far to grow.
	flowWindowBytes = 16 << 20
	maxTokenBytes   = 64 << 10
	pingInterval    = 10 * time.Second
)

func dial(config Config, rotation *rotation) (*grpc.ClientConn, error) {
	addresses, err := config.addresses()
	if err != nil {
		return nil, err
	}
	// The dialer looks the names up for each connection, so it follows changes in DNS.
	servers := manual.NewBuilderWithScheme("tidemill")
	servers.InitialState(resolver.State{Addresses: addresses})
	transport := insecure.NewCredentials()
	if config.usesTLS() {
		files, err := newTLSFiles(config)
		if err != nil {
			return nil, err
		}
		transport = files
		if config.CertFile != "" {
			// A connection keeps the certificate that it began with.
			rotation.onRefusal = func() {
				if _, newCertificate := files.reload(); newCertificate {
					reconnect(servers, addresses)
				}
			}
		}
	}
	options := []grpc.DialOption{
		grpc.WithResolvers(servers),
		grpc.WithNoProxy(),
		grpc.WithTransportCredentials(transport),
		grpc.WithUserAgent("tidemill-go/" + Version),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		grpc.WithReadBufferSize(socketBufferBytes),
		grpc.WithWriteBufferSize(socketBufferBytes),
		grpc.WithStaticStreamWindowSize(flowWindowBytes),
		grpc.WithStaticConnWindowSize(flowWindowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: pingInterval, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{
			// With its jitter, the delay stays below 5 seconds.
			Backoff:           grpcbackoff.Config{BaseDelay: 2 * minBackoff, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 4 * time.Second},
			MinConnectTimeout: 2 * pingInterval,
		}),
	}
	if !config.IgnoreEnvironment {
		options = append(options, grpc.WithContextDialer(dialWithProxy))
	}
	// Waiting cannot cure a token that is given as a value.
	if config.Token == "" && (config.TokenFile != "" || config.CertFile != "") {
		options = append(options, grpc.WithUnaryInterceptor(rotation.interceptCall), grpc.WithStreamInterceptor(rotation.interceptStream))
	}
	if config.Token != "" || config.TokenFile != "" {
		token, err := newBearer(config)
		if err != nil {
			return nil, err
		}
		options = append(options, grpc.WithPerRPCCredentials(token))
	}
	return grpc.NewClient("tidemill:///"+addresses[0].Addr, options...)
}

// reconnect replaces the connection, and lets the calls on the old one finish.
func reconnect(servers *manual.Resolver, addresses []resolver.Address) {
	// gRPC keeps a connection while its address is unchanged, and attributes are part of an address.
	addresses = slices.Clone(addresses)
	for i := range addresses {
		addresses[i].Attributes = attributes.New("generation", new(int))
	}
	servers.UpdateState(resolver.State{Addresses: addresses})
}

// bearer adds the token to each request.
type bearer struct {
	file string
	log  *slog.Logger

	mu    sync.Mutex
	token string
}

func newBearer(config Config) (*bearer, error) {
	b := &bearer{file: config.TokenFile, log: config.Logger}
	switch {
	case config.TokenFile == "":
		return b, b.set(config.Token)
	case config.Token == "":
		return b, b.reload()
	default:
		return nil, invalid("set a token or a token file, not both")
	}
}

func (b *bearer) set(token string) error {
	token = strings.TrimSpace(token)
	if token == "" || len(token) > maxTokenBytes || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return invalid("invalid token: it must have 1 to %d printable ASCII characters without spaces", maxTokenBytes)
	}
	b.token = token
	return nil
}

func (b *bearer) reload() error {
	file, err := os.Open(b.file)
	if err != nil {
		return invalid("cannot open the token file: %v", err)
	}
	defer file.Close()
	token, err := io.ReadAll(io.LimitReader(file, 2*maxTokenBytes))
	if err != nil {
		return invalid("cannot read the token file: %v", err)
	}
	return b.set(string(token))
}

// GetRequestMetadata reads the file for each request, which costs little next to the request itself.
func (b *bearer) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.file != "" {
		if err := b.reload(); err != nil {
			b.log.WarnContext(ctx, "using the previous token", "file", b.file, "error", err)
		}
	}
	return map[string]string{"authorization": "Bearer " + b.token}, nil
}

func (*bearer) RequireTransportSecurity() bool { return true }

package tidemill

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/resolver"
)

// Config has the settings of a [Client]. An empty field takes the environment variable in its comment, or its default.
// The files TIDEMILL_SERVER, TIDEMILL_CA and TIDEMILL_TOKEN in /var/run/secrets/tidemill take precedence over the variables.
// An https:// server, a CA, a certificate or a token turns TLS on. All files may be replaced while the client runs.
type Config struct {
	// Server is host:port with an optional http:// or https://, or several of them separated by commas.
	// TIDEMILL_SERVER; the default is 127.0.0.1:7450.
	Server string
	// CAFile has the PEM certificates that verify the brokers. TIDEMILL_CA_FILE, or the text in TIDEMILL_CA;
	// the default is those of the system.
	CAFile string
	// Token is a user's token. TIDEMILL_TOKEN.
	Token string
	// TokenFile has a token. TIDEMILL_TOKEN_FILE.
	TokenFile string
	// CertFile and KeyFile are a PEM client certificate and its key. TIDEMILL_CERT_FILE and TIDEMILL_KEY_FILE.
	CertFile, KeyFile string
	// TLSServerName is the name that the brokers' certificates must have. TIDEMILL_TLS_SERVER_NAME; the default is the host.
	TLSServerName string
	// IgnoreEnvironment makes the client use neither the variables, including https_proxy, nor a pod's mounted files.
	IgnoreEnvironment bool

	// DeliveryTimeout limits how long a record waits for its turn, and then how long it is retried. The default is 2 minutes.
	DeliveryTimeout time.Duration
	// CloseTimeout limits how long [Client.Close] waits for handlers and records. The default is no limit.
	CloseTimeout time.Duration
	// Traceparent returns the W3C trace context for a record that has none, or "". It gets the context of the publishing call.
	Traceparent func(context.Context) string
	// Tracer runs each write in a span, and supplies the record's trace context before Traceparent does.
	Tracer Tracer
	// Logger receives warnings about retries, gaps and failed handlers. The default is [slog.Default].
	Logger *slog.Logger

	ca string // PEM text, which applies only without CAFile.
}

// A pod mounts a User's Secret, or else its CA and token, in these directories.
const (
	secretDirectory = "/var/run/secrets/tidemill"
	podDirectory    = "/var/run/tidemill"
)

// withSecret fills the empty fields from the files of a mounted Secret.
func (c Config) withSecret(directory string) (Config, error) {
	mounted := func(name string) string {
		path := filepath.Join(directory, name)
		if info, err := os.Stat(path); err != nil || info.Size() == 0 {
			return ""
		}
		return path
	}
	c.CAFile = cmp.Or(c.CAFile, mounted("TIDEMILL_CA"))
	if c.Token == "" {
		c.TokenFile = cmp.Or(c.TokenFile, mounted("TIDEMILL_TOKEN"))
	}
	if file := mounted("TIDEMILL_SERVER"); file != "" && c.Server == "" {
		server, err := os.ReadFile(file)
		if err != nil {
			return c, invalid("cannot read the server's address: %v", err)
		}
		c.Server = strings.TrimSpace(string(server))
	}
	return c, nil
}

// withEnvironment fills the empty fields from the variables, and from the files in directory.
func (c Config) withEnvironment(directory string) Config {
	c.Server = cmp.Or(c.Server, os.Getenv("TIDEMILL_SERVER"))
	c.CAFile = cmp.Or(c.CAFile, os.Getenv("TIDEMILL_CA_FILE"))
	c.ca = os.Getenv("TIDEMILL_CA")
	c.TLSServerName = cmp.Or(c.TLSServerName, os.Getenv("TIDEMILL_TLS_SERVER_NAME"))
	if c.Token == "" && c.TokenFile == "" {
		c.Token, c.TokenFile = os.Getenv("TIDEMILL_TOKEN"), os.Getenv("TIDEMILL_TOKEN_FILE")
	}
	if c.CertFile == "" && c.KeyFile == "" {
		c.CertFile, c.KeyFile = os.Getenv("TIDEMILL_CERT_FILE"), os.Getenv("TIDEMILL_KEY_FILE")
	}
	if strings.Contains(c.Server, "https://") {
		if c.ca == "" {
			c.CAFile = cmp.Or(c.CAFile, ifExists(filepath.Join(directory, "ca.crt")))
		}
		if c.Token == "" {
			c.TokenFile = cmp.Or(c.TokenFile, ifExists(filepath.Join(directory, "token")))
		}
	}
	return c
}

func ifExists(path string) string {
	if _, err := os.Stat(path); os.IsNotExist(err) {
		return ""
	}
	return path
}

func (c Config) usesTLS() bool {
	return strings.Contains(c.Server, "https://") || cmp.Or(c.ca, c.CAFile, c.CertFile, c.KeyFile, c.Token, c.TokenFile) != ""
}

func (c Config) addresses() ([]resolver.Address, error) {
	var addresses []resolver.Address
	for server := range strings.SplitSeq(cmp.Or(c.Server, "127.0.0.1:7450"), ",") {
		address := strings.TrimSuffix(strings.TrimSpace(server), "/")
		address = strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://")
		host, port, splitErr := net.SplitHostPort(address)
		if number, err := strconv.ParseUint(port, 10, 16); splitErr != nil || err != nil || number == 0 || host == "" {
			return nil, invalid("invalid server %q: use host:port, with an optional http:// or https://", server)
		}
		addresses = append(addresses, resolver.Address{Addr: address, ServerName: cmp.Or(c.TLSServerName, address)})
	}
	return addresses, nil
}

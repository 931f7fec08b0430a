package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	tidemill "tidemill.dev/sdk/go"
	"tidemill.dev/sdk/go/tidemilltest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestARequestThatBeganBeforeSIGTERMIsPublished(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	program := filepath.Join(t.TempDir(), "server")
	if output, err := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	cluster := tidemilltest.Start(t)
	server := exec.CommandContext(ctx, program)
	server.Env = append(os.Environ(), "LISTEN=127.0.0.1:0", "TIDEMILL_SERVER="+cluster.Config.Server)
	stderr, err := server.StderrPipe()
	check(t, err)
	check(t, server.Start())
	lines, logged := bufio.NewScanner(stderr), ""
	// await returns the rest of the line that has the text.
	await := func(text string) string {
		for !strings.Contains(logged, text) {
			if !lines.Scan() {
				t.Fatalf("the server did not log %q:\n%s", text, logged)
			}
			logged += lines.Text() + "\n"
		}
		_, rest, _ := strings.Cut(logged, text)
		rest, _, _ = strings.Cut(rest, "\n")
		return rest
	}
	address := await("listening on ")
	await("waiting for")
	check(t, cluster.Client.CreateTopic(ctx, "orders", tidemill.TopicConfig{}))
	response, err := http.Post("http://"+address, "text/plain", strings.NewReader("book"))
	check(t, err)
	check(t, response.Body.Close())
	if response.StatusCode != http.StatusOK {
		t.Fatalf("the first request got %s", response.Status)
	}
	await(`billing "book"`)

	// The interim response shows that the handler runs, and a refused connection shows that the server is stopping.
	conn, err := net.Dial("tcp", address)
	check(t, err)
	defer conn.Close()
	responses := bufio.NewReader(conn)
	exchange := func(text string, want int) {
		_, err := io.WriteString(conn, text)
		check(t, err)
		if response, err := http.ReadResponse(responses, nil); err != nil || response.StatusCode != want {
			t.Fatalf("the second request got %v, %v", response, err)
		}
	}
	exchange("POST / HTTP/1.1\r\nHost: shop\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n", http.StatusContinue)
	check(t, server.Process.Signal(syscall.SIGTERM))
	for probe, err := net.Dial("tcp", address); err == nil; probe, err = net.Dial("tcp", address) {
		check(t, probe.Close())
	}
	exchange("pen", http.StatusOK)
	rest, err := io.ReadAll(stderr)
	check(t, err)
	if err := server.Wait(); err != nil {
		t.Fatalf("%v:\n%s%s", err, logged, rest)
	}
}

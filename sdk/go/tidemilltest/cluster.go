// Package tidemilltest runs a real Tidemill cluster for a test.
package tidemilltest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

// The limit only turns a hang into an error.
const waitLimit = 3 * time.Minute

var readyLine = regexp.MustCompile(`tidemill serves on (\S+) `)

// Cluster is a running `tidemill up`.
type Cluster struct {
	Client  *tidemill.Client // Connected to the cluster, and closed when the test ends.
	Config  tidemill.Config  // Connects further clients.
	DataDir string
}

// Start runs a cluster with one bookie on free loopback ports, and removes it and its data when the test ends.
// The program is TIDEMILL_BIN, or else `tidemill` on the PATH. The flags are added to `tidemill up`.
// With --secure, the client is the administrator.
func Start(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	directory := t.TempDir()
	cluster := &Cluster{DataDir: filepath.Join(directory, "data"), Config: tidemill.Config{IgnoreEnvironment: true}}
	args := append([]string{"up", "--data-dir", cluster.DataDir}, flags...)
	for name, value := range map[string]string{
		"--listen": "127.0.0.1:0", "--http": "127.0.0.1:0", "--bookies": "1",
		"--kafka": "off", "--sqs": "off", "--amqp": "off", "--schema-registry": "off",
	} {
		if !slices.ContainsFunc(flags, func(flag string) bool { return flag == name || strings.HasPrefix(flag, name+"=") }) {
			args = append(args, name, value)
		}
	}
	cluster.Config.Server = launch(t, args, filepath.Join(directory, "log"))
	if slices.Contains(flags, "--secure") {
		cluster.Config.CAFile = filepath.Join(cluster.DataDir, "tls", "ca.crt")
		cluster.Config.TokenFile = filepath.Join(cluster.DataDir, "admin.token")
	}
	var err error
	if cluster.Client, err = tidemill.Connect(cluster.Config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Client.Close(); err != nil {
			t.Logf("closing the Tidemill client: %v", err)
		}
	})
	return cluster
}

// launch starts the program, and returns its address once it serves.
func launch(t testing.TB, args []string, logPath string) string {
	t.Helper()
	log, err := os.Create(logPath)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(cmp.Or(os.Getenv("TIDEMILL_BIN"), "tidemill"), args...)
	// The developer's variables are meant for another cluster.
	command.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "TIDEMILL_") })
	command.Stderr = log
	if err := command.Start(); err != nil {
		t.Fatalf("cannot start Tidemill; put it on the PATH or set TIDEMILL_BIN: %v", err)
	}
	exited := make(chan error, 1)
	go func() {
		exited <- command.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		// Both signals fail only if the process has already exited.
		_ = command.Process.Signal(syscall.SIGTERM)
		defer time.AfterFunc(waitLimit, func() { _ = command.Process.Kill() }).Stop()
		if err := <-exited; err != nil {
			t.Errorf("tidemill up ended with %v:\n%s", err, read(t, logPath))
		}
	})
	for limit := time.After(waitLimit); ; {
		if match := readyLine.FindSubmatch(read(t, logPath)); match != nil {
			return string(match[1])
		}
		select {
		case err := <-exited:
			t.Fatalf("tidemill up ended with %v:\n%s", err, read(t, logPath))
		case <-limit:
			t.Fatalf("Tidemill did not start within %v:\n%s", waitLimit, read(t, logPath))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func read(t testing.TB, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Package pawltest starts a real pawld for a test. It runs the program named by the environment
// variable PAWLD, or else pawld from the PATH. The server ignores PAWL_* and ETCD_* variables.
package pawltest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"pawl.invalid/pawl"
)

// A Server is an empty single-member cluster, with its data in a temporary directory.
type Server struct {
	Client   *pawl.Client // is connected to the server
	Endpoint string       // is "http://127.0.0.1:PORT"

	dir     string
	process *os.Process
	exited  chan struct{}
}

// Start returns a server that is ready, and stops it at the end of the test.
// The flags are passed to pawld. The log of pawld is shown if the test fails.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	s, err := New(flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("pawld log:\n%s", s.log())
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// New is like [Start], for TestMain. The caller must close the server.
func New(flags ...string) (*Server, error) {
	for {
		s := &Server{exited: make(chan struct{})}
		err := s.start(flags)
		if err == nil {
			return s, nil
		}
		log := s.log()
		err = errors.Join(err, s.Close())
		// Another process may take the free port before pawld does.
		isPortTaken := bytes.Contains(log, []byte("already in use")) && bytes.Contains(log, []byte(s.address()))
		if !isPortTaken {
			return nil, fmt.Errorf("pawltest: %w\n%s", err, log)
		}
	}
}

func (s *Server) address() string { return s.Endpoint[len("http://"):] }

func (s *Server) start(flags []string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	s.Endpoint = "http://" + listener.Addr().String()
	listener.Close()
	if s.dir, err = os.MkdirTemp("", "pawltest"); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()

	cmd := exec.Command(cmp.Or(os.Getenv("PAWLD"), "pawld"), append([]string{
		"--data-dir", filepath.Join(s.dir, "data"),
		"--listen-client-urls", s.Endpoint,
		"--listen-peer-urls", "http://127.0.0.1:0",
	}, flags...)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "PAWL_") || strings.HasPrefix(entry, "ETCD_")
	})
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, attributes()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The kernel kills pawld when this thread ends.
		defer close(s.exited)
		started <- cmd.Start()
		_ = cmd.Wait() // The log has the reason.
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("%w (install pawld, or set PAWLD to its path)", err)
	}
	s.process = cmd.Process

	// Only the log can show that the port belongs to this pawld, and not to another one.
	// Every 1.x version logs this line.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for !bytes.Contains(s.log(), []byte("ready to serve client requests")) {
		select {
		case <-s.exited:
			return errors.New("pawld exited during startup")
		case <-ctx.Done():
			return errors.New("pawld did not start within one minute")
		case <-time.After(5 * time.Millisecond):
		}
	}
	if s.Client, err = pawl.Connect(pawl.Config{Endpoints: []string{s.Endpoint}}); err != nil {
		return err
	}
	for {
		if _, err = s.Client.Get(ctx, "ready"); !errors.Is(err, pawl.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
	}
}

func (s *Server) log() []byte {
	if s.dir == "" {
		return nil
	}
	text, _ := os.ReadFile(filepath.Join(s.dir, "log")) // It is missing if the start failed early.
	return text
}

// Close closes the client, stops pawld and removes its data.
func (s *Server) Close() (err error) {
	if s.Client != nil {
		err = s.Client.Close()
	}
	if s.process != nil {
		_ = s.process.Kill() // It fails only if pawld has exited.
		<-s.exited
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

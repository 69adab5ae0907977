package pawl

import (
	"maps"
	"net"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A step is what a stub does with one call.
type step func(grpc.ServerStream) error

// A script has the steps for the calls of each method, in order. The last step is repeated.
type script map[string][]step

func respond(out any) step { return func(s grpc.ServerStream) error { return s.SendMsg(out) } }

// emit sends messages, and keeps the call open.
func emit(messages ...any) step {
	return func(s grpc.ServerStream) error {
		for _, out := range messages {
			if err := s.SendMsg(out); err != nil {
				return err
			}
		}
		<-s.Context().Done()
		return s.Context().Err()
	}
}

func reject(code codes.Code, name string) step {
	return func(s grpc.ServerStream) error {
		s.SetTrailer(metadata.Pairs("pawl-error", name, "pawl-outcome", outcomeNotApplied))
		return status.Error(code, name)
	}
}

func grantAsRequested(s grpc.ServerStream) error {
	in := &pb.LeaseGrantRequest{}
	if err := s.RecvMsg(in); err != nil {
		return err
	}
	return s.SendMsg(&pb.LeaseGrantResponse{ID: in.ID, TTL: in.TTL})
}

var (
	forbid   = reject(codes.PermissionDenied, "PERMISSION_DENIED")
	unserved = reject(codes.Unavailable, "NO_LEADER")
	acquired = respond(&acquireResponse{Token: 7, Acquired: true})
)

// A stub is a member that follows a script, and a client of that member.
type stub struct {
	*Client
	mu    sync.Mutex
	calls map[string]int
}

// newStub starts a stub. Unless the script says otherwise, every lock is free.
func newStub(t *testing.T, timeout time.Duration, own script) *stub {
	steps := script{
		"Check":       {reject(codes.Unimplemented, "")},
		"LeaseGrant":  {grantAsRequested},
		"LeaseRevoke": {respond(&pb.LeaseRevokeResponse{})},
		"Acquire":     {acquired},
		"Subscribe":   {emit()},
		"Open":        {respond(&openResponse{Lease: 1, TTL: 600, Session: "s"})},
	}
	maps.Copy(steps, own)
	m := &stub{calls: map[string]int{}}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(s)
		method = path.Base(method)
		m.mu.Lock()
		n := min(m.calls[method], len(steps[method])-1)
		m.calls[method]++
		m.mu.Unlock()
		if n < 0 {
			t.Errorf("unexpected call of %s", method)
			return forbid(s)
		}
		return steps[method][n](s)
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	wantKind(t, err, nil)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	m.Client = (&fake{endpoints: []string{listener.Addr().String()}}).connect(t, Config{Timeout: timeout})
	return m
}

func (m *stub) wantCalls(t *testing.T, method string, want int) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if got := m.calls[method]; got != want {
		t.Errorf("%s was called %d times, want %d", method, got, want)
	}
}

// onceQueued calls f with the client's mutex held, as soon as Acquire has returned a key.
func (m *stub) onceQueued(t *testing.T, f func(*lease)) {
	for isQueued := false; !isQueued && sleep(t.Context(), time.Millisecond); {
		m.leases.mu.Lock()
		all := slices.Collect(maps.Values(m.leases.byID))
		if isQueued = len(all) == 1 && all[0].isQueued(); isQueued {
			f(all[0])
		}
		m.leases.mu.Unlock()
	}
}

package pawl

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A reply is what a fake member does with a put. The zero value is a success.
type reply struct {
	code          codes.Code
	name, outcome string
}

var (
	success   = reply{}
	hang      = reply{name: "hang"}
	die       = reply{name: "die"} // The member responds to nothing until it is revived.
	timedOut  = reply{codes.Unavailable, "TIMEOUT", outcomeUnknown}
	noLeader  = reply{codes.Unavailable, "NO_LEADER", outcomeNotApplied}
	denied    = reply{codes.PermissionDenied, "PERMISSION_DENIED", outcomeNotApplied}
	noSession = reply{codes.FailedPrecondition, "SESSION_ENDED", outcomeNotApplied}
	noSpace   = reply{codes.ResourceExhausted, "NO_SPACE", outcomeNotApplied}
)

// A fake is a cluster of two members that responds to puts from a script, and
// repeats its last reply.
type fake struct {
	endpoints []string
	open      reply
	revive    chan struct{}

	mu       sync.Mutex
	script   []reply
	sessions int
	dead     string
	first    string   // the member that got the first put, called "a"; the other one is "b"
	puts     []string // for each attempt: member, session and sequence
	calls    []fakeCall
}

type fakeCall struct {
	method string
	md     metadata.MD
}

func newFake(t *testing.T, script ...reply) *fake {
	f := &fake{script: script, revive: make(chan struct{})}
	for range 2 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		member := listener.Addr().String()
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error { return f.serve(member, s) }))
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		f.endpoints = append(f.endpoints, listener.Addr().String())
	}
	return f
}

func (f *fake) serve(member string, s grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(s)
	md, _ := metadata.FromIncomingContext(s.Context())
	var r reply
	var out any = &pb.PutResponse{}
	f.mu.Lock()
	f.calls = append(f.calls, fakeCall{method, md})
	if strings.HasSuffix(method, "/LeaseGrant") {
		out = &pb.LeaseGrantResponse{ID: 100, TTL: 600}
	} else if strings.HasSuffix(method, "/Open") {
		f.sessions++
		r, out = f.open, &openResponse{Lease: int64(f.sessions), TTL: 600, Session: strings.Repeat("s", f.sessions)}
	} else if strings.HasSuffix(method, "/Put") {
		r = f.script[min(len(f.puts), len(f.script)-1)]
		name := "b"
		if f.first = cmp.Or(f.first, member); member == f.first {
			name = "a"
		}
		f.puts = append(f.puts, strings.Join(slices.Concat([]string{name}, md["pawl-session"], md["pawl-sequence"]), "/"))
	}
	if r == die {
		f.dead = member
	}
	isDead := f.dead == member
	f.mu.Unlock()
	if isDead {
		select {
		case <-f.revive:
		case <-s.Context().Done():
		}
	}
	switch r {
	case success, die:
		return s.SendMsg(out)
	case hang:
		<-s.Context().Done()
		return s.Context().Err()
	}
	if r.outcome != "" {
		retry := "false"
		if r == timedOut || r == noLeader || r.name == "NEW_BUSY" {
			retry = "true"
		}
		s.SetTrailer(metadata.Pairs("pawl-error", r.name, "pawl-retry", retry, "pawl-outcome", r.outcome))
	}
	return status.Error(r.code, "a text")
}

func (f *fake) connect(t *testing.T, cfg Config) *Client {
	cfg.Endpoints = f.endpoints
	c, err := Connect(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func (f *fake) wantPuts(t *testing.T, want string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := strings.Join(f.puts, " "); got != want {
		t.Errorf("the attempts were %q, want %q", got, want)
	}
}

// longTimeout returns a context that ends after a minute. It has no deadline, which would shorten
// the attempts.
func longTimeout(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(time.Minute, cancel)
	return ctx
}

// wantKind checks that err is of the wanted kind, and of no kind that contradicts it.
func wantKind(t *testing.T, err, want error) {
	t.Helper()
	for _, k := range []error{want, ErrNotApplied, ErrMaybeApplied, ErrResultLost, ErrDenied} {
		if errors.Is(err, k) != errors.Is(want, k) {
			t.Fatalf("got the error %v, want %v", err, want)
		}
	}
}

func TestOutcomeOfAWrite(t *testing.T) {
	const once, twice = "a/s/64", "a/s/64 b/s/64"
	for name, test := range map[string]struct {
		open   reply
		script []reply
		want   error
		puts   string
	}{
		"lost response":        {success, []reply{timedOut, success}, nil, twice},
		"rejection":            {success, []reply{denied}, ErrDenied, once},
		"two rejections":       {success, []reply{noLeader, denied}, ErrDenied, twice},
		"rejection in doubt":   {success, []reply{timedOut, denied}, ErrMaybeApplied, twice},
		"doubt from a proxy":   {success, []reply{{codes.Unavailable, "reset", ""}, denied}, ErrMaybeApplied, twice},
		"recorded failure":     {success, []reply{timedOut, {codes.FailedPrecondition, "FENCED", outcomeFailed}}, ErrFenced, twice},
		"lost result":          {success, []reply{timedOut, {codes.AlreadyExists, "gone", outcomeApplied}}, ErrResultLost, twice},
		"lost result of Else":  {success, []reply{timedOut, {codes.FailedPrecondition, "gone", outcomeComparisonFailed}}, ErrComparisonFailed, twice},
		"future name, retry":   {success, []reply{{codes.FailedPrecondition, "NEW_BUSY", outcomeNotApplied}, success}, nil, twice},
		"future name":          {success, []reply{{codes.Unavailable, "NEW_REJECTION", outcomeNotApplied}}, ErrNotApplied, once},
		"future outcome":       {success, []reply{{codes.FailedPrecondition, "new", "new"}}, ErrMaybeApplied, once},
		"session ended":        {success, []reply{noSession, success}, nil, "a/s/64 a/ss/64"},
		"session ended, doubt": {success, []reply{timedOut, noSession, success}, ErrMaybeApplied, twice},
		"other cluster":        {success, []reply{{codes.FailedPrecondition, "CLUSTER_ID_MISMATCH", outcomeNotApplied}}, ErrClusterIDMismatch, once},
		"etcd":                 {reply{codes.Unimplemented, "unknown service", ""}, []reply{success}, ErrUnsupported, ""},
		"404 of a proxy":       {success, []reply{{codes.Unimplemented, "404", ""}, success}, nil, twice},
		"403 of a proxy":       {success, []reply{{codes.PermissionDenied, "403", ""}, success}, nil, twice},
		"full":                 {noSpace, []reply{noLeader, success}, nil, "a b"},
		"full, doubt":          {noSpace, []reply{timedOut, success}, ErrMaybeApplied, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t, test.script...)
			f.open = test.open
			_, err := f.connect(t, Config{Timeout: time.Minute}).Put(t.Context(), "k", "v")
			wantKind(t, err, test.want)
			f.wantPuts(t, test.puts)
		})
	}
}

func TestOnlyAMemberEndsAHandleOfAClientThatHasReachedIt(t *testing.T) {
	const acquire = "/pawl.v1.Lock/Acquire"
	c, notFound := idleClient(t), status.Error(codes.Unimplemented, "404")
	wrongPassword := classify(rpctypes.ErrGRPCAuthFailed, nil).err
	want := func(expected ...bool) {
		t.Helper()
		got := []bool{
			c.classify(pb.KV_Range_FullMethodName, notFound, nil).mayRetry,
			c.isTransient(wrongPassword),
			c.checkResponse(nil, &pb.RangeResponse{}) != nil,
			c.classify(acquire, notFound, nil).mayRetry,
			c.classify(acquire, rpctypes.ErrGRPCPermissionDenied, nil).mayRetry,
		}
		if !slices.Equal(got, expected) {
			t.Errorf("got %v, want %v", got, expected)
		}
	}
	want(false, false, false, false, false)
	c.clusterID.Store(1) // It may be etcd.
	want(true, true, true, false, false)
	c.isPawl.Store(true)
	want(true, true, true, true, false)
}

func TestAHungMemberCostsOneAttempt(t *testing.T) {
	t.Parallel()
	for _, usesEtcd := range []bool{false, true} {
		f := newFake(t, hang, success)
		cfg := Config{Timeout: 4 * time.Second}
		if usesEtcd {
			cfg.Etcd = f.etcd(t)
		}
		c := f.connect(t, cfg)
		for range 3 {
			_, err := c.Put(t.Context(), "k", "v")
			wantKind(t, err, nil)
		}
		f.wantPuts(t, "a/s/64 b/s/64 b/s/128 b/s/192")
	}
}

func (f *fake) etcd(t *testing.T) *clientv3.Client {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: f.endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { etcd.Close() })
	return etcd
}

// clientv3 retries a request by itself after DEADLINE_EXCEEDED.
func TestARetryOfClientv3LeavesDoubt(t *testing.T) {
	f := newFake(t, reply{codes.DeadlineExceeded, "slow", outcomeUnknown}, denied)
	_, err := f.connect(t, Config{Etcd: f.etcd(t), Timeout: time.Minute}).Put(t.Context(), "k", "v")
	wantKind(t, err, ErrMaybeApplied)
	f.wantPuts(t, "a/s/64 a/s/64")
}

func TestAWriteThatWasNeverSent(t *testing.T) {
	f := &fake{endpoints: []string{"unix://" + t.TempDir() + "/none"}}
	c := f.connect(t, Config{Timeout: 100 * time.Millisecond})
	_, err := call[pb.PutResponse](t.Context(), c, request{method: "/pawl.v1.KV/Put", in: &pb.PutRequest{}, isWrite: true})
	wantKind(t, err, ErrUnavailable)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = c.Put(ctx, "k", "v")
	if wantKind(t, err, ErrNotApplied); !errors.Is(err, context.Canceled) {
		t.Errorf("%v does not match context.Canceled", err)
	}
}

// After a pause of the process, no timer has run yet, and a late response may arrive.
func TestALeaseExpiresPermanentlyByTheClock(t *testing.T) {
	l := &lease{client: (&fake{}).connect(t, Config{}), ttl: time.Hour, renewedAt: now() - time.Hour, isTimed: true}
	l.ctx, l.end = context.WithCancelCause(t.Context())
	l.extend(now(), now())
	wantKind(t, l.err(), ErrLockLost)
}

// methodsWith returns the methods that were called with the given metadata.
func (f *fake) methodsWith(name, value string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var methods []string
	for _, c := range f.calls {
		if slices.Equal(c.md[name], []string{value}) {
			methods = append(methods, c.method)
		}
	}
	return strings.Join(methods, " ")
}

func TestOnlyTheLeaseOfAPutIsSingleUse(t *testing.T) {
	f := newFake(t, success)
	c := f.connect(t, Config{})
	_, err := c.PutWithTTL(t.Context(), "k", "v", time.Hour)
	wantKind(t, err, nil)
	_, err = c.grant(t.Context(), time.Hour, 0) // as for a lock or a registered key
	wantKind(t, err, nil)
	if got := f.methodsWith("pawl-single-use", "true"); got != pb.Lease_LeaseGrant_FullMethodName {
		t.Errorf("the marked calls were %q", got)
	}
}

// If a proxy drops the token, only pawl's own method rejects the write.
func TestAFencedWriteUsesPawlsMethodEvenInAFullCluster(t *testing.T) {
	for _, open := range []reply{success, noSpace} {
		f := newFake(t, success)
		f.open = open
		w, _ := f.connect(t, Config{}).Fenced("job/1", 7)
		_, err := w.Put(t.Context(), "k", "v")
		wantKind(t, err, nil)
		for name, value := range map[string]string{"pawl-fence-key-bin": "job/1", "pawl-fence-token": "7"} {
			if got := f.methodsWith(name, value); got != "/pawl.v1.KV/Put" {
				t.Errorf("the calls with %s were %q", name, got)
			}
		}
	}
}

func TestOnlyARejectedTokenEndsALock(t *testing.T) {
	for name, want := range map[string]error{"FENCED": errRejected, "GUARDED": nil} {
		c := newFake(t, reply{codes.FailedPrecondition, name, outcomeFailed}).connect(t, Config{})
		lock := heldLock(idleClient(t))
		lock.client = c
		_, err := lock.Put(t.Context(), "k", "v")
		wantKind(t, err, ErrFenced)
		if cause := context.Cause(lock.Context()); cause != want {
			t.Errorf("after %s, the lock has ended with %v", name, cause)
		}
	}
}

// pawl's own method rejects a write that has neither a token nor a sequence number.
func TestAnUnfencedWriteUsesEtcdsMethodInAFullCluster(t *testing.T) {
	f := newFake(t, success)
	f.open = noSpace
	c := f.connect(t, Config{})
	_, err := c.Put(t.Context(), "k", "v")
	wantKind(t, err, nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.ContainsFunc(f.calls, func(c fakeCall) bool { return c.method == pb.KV_Put_FullMethodName }) {
		t.Errorf("the calls were %v", f.calls)
	}
}

func TestAWriteWaitsForAFreeSlotUntilItsDeadline(t *testing.T) {
	c := newFake(t, success).connect(t, Config{Timeout: 20 * time.Millisecond})
	for range slotCount {
		c.slots.take(t.Context())
	}
	_, err := c.Put(t.Context(), "k", "v")
	if wantKind(t, err, ErrUnavailable); len(c.slots.busy) != slotCount {
		t.Error("the write has freed the slot of another")
	}
}

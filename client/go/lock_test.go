package pawl

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var waiting = respond(&acquireResponse{Token: 7})

func TestOutcomeOfALockRequest(t *testing.T) {
	lost, full := reject(codes.FailedPrecondition, "LOCK_LOST"), reject(codes.ResourceExhausted, "NO_SPACE")
	wait, try, briefly := Timeout(time.Hour), Timeout(0), Timeout(20*time.Millisecond)
	for name, test := range map[string]struct {
		option LockOption
		script script
		want   error
		grants int
	}{
		"lease ID in use":     {wait, script{"LeaseGrant": {reject(codes.FailedPrecondition, "LEASE_EXIST"), grantAsRequested}}, nil, 2},
		"lease denied":        {wait, script{"LeaseGrant": {forbid}}, ErrDenied, 1},
		"lock denied":         {wait, script{"Acquire": {forbid}}, ErrDenied, 1},
		"stream denied":       {wait, script{"Acquire": {waiting}, "Subscribe": {forbid}}, ErrDenied, 1},
		"position lost":       {wait, script{"Acquire": {lost, acquired}}, nil, 2},
		"position lost, try":  {try, script{"Acquire": {lost, acquired}}, ErrNotAcquired, 1},
		"full for a while":    {wait, script{"Acquire": {full, acquired}}, nil, 1},
		"full until timeout":  {briefly, script{"Acquire": {full}}, ErrNotAcquired, 1},
		"full, try":           {try, script{"Acquire": {full, acquired}}, ErrNotApplied, 1},
		"held until timeout":  {briefly, script{"Acquire": {waiting}}, ErrNotAcquired, 1},
		"no TTL":              {TTL(0), nil, ErrNotApplied, 0},
		"negative lock-delay": {Delay(-1), nil, ErrNotApplied, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newStub(t, time.Minute, test.script)
			err := m.WithLock(t.Context(), "job", func(context.Context, *Lock) error { return nil }, TTL(time.Hour), test.option)
			if wantKind(t, err, test.want); errors.Is(err, ErrNotAcquired) != (test.want == ErrNotAcquired) {
				t.Errorf("the error is %v", err)
			}
			m.wantCalls(t, "LeaseGrant", test.grants)
		})
	}
}

func TestATryLockJoinsNoQueueAndAWaiterKeepsNoCallOpen(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Hour} {
		m := newStub(t, time.Minute, script{"Acquire": {func(s grpc.ServerStream) error {
			in := &acquireRequest{}
			if err := s.RecvMsg(in); err != nil || in.TryOnly != (timeout == 0) || in.QueueOnly == in.TryOnly {
				t.Errorf("with the timeout %v, try_only is %t and queue_only is %t", timeout, in.TryOnly, in.QueueOnly)
			}
			return forbid(s)
		}}})
		_, err := m.Lock(t.Context(), "job", Timeout(timeout))
		wantKind(t, err, ErrDenied)
	}
}

func TestAWaiterWithoutReportsAsksAgainAndNeverChangesItsToken(t *testing.T) {
	for token, leases := range map[int64]int{7: 1, 8: 2} {
		m := newStub(t, time.Minute, script{"Acquire": {waiting, respond(&acquireResponse{Token: token, Acquired: true})}})
		go m.onceQueued(t, func(l *lease) {
			l.keyState.queuedAt, m.leases.lastMessageAt = now()-time.Hour, now()-time.Hour
			l.changed.raise()
		})
		wantKind(t, m.WithLock(t.Context(), "job", func(context.Context, *Lock) error { return nil }, TTL(time.Hour)), nil)
		m.Close()
		m.wantCalls(t, "LeaseGrant", leases)
		m.wantCalls(t, "LeaseRevoke", 1)
	}
}

func TestAWaiterOutlastsAFailedStream(t *testing.T) {
	header, queued, leases := &pb.ResponseHeader{ClusterId: 1}, make(chan struct{}), make(chan int64, 1)
	afterQueueing := func(next step) step { return func(s grpc.ServerStream) error { <-queued; return next(s) } }
	deniedAfterList := func(s grpc.ServerStream) error {
		s.SendMsg(&subscribeResponse{Header: header, ListedRevision: 1})
		return forbid(s)
	}
	grant := func(s grpc.ServerStream) error {
		return emit(&subscribeResponse{Header: header, Reports: []*lockReport{{Lease: <-leases, Token: 7, Holds: true}}})(s)
	}
	m := newStub(t, time.Minute, script{"Acquire": {waiting}, "Subscribe": {
		afterQueueing(unserved), reject(codes.InvalidArgument, "NEW"), deniedAfterList, reject(codes.Unauthenticated, "INVALID_AUTH_TOKEN"), grant,
	}, "LeaseRevoke": {respond(&pb.LeaseRevokeResponse{Header: header})}})
	go m.onceQueued(t, func(l *lease) { leases <- l.id; close(queued) })
	wantKind(t, m.WithLock(t.Context(), "job", func(context.Context, *Lock) error { return nil }, TTL(time.Hour)), nil)
	m.wantCalls(t, "LeaseGrant", 1)
}

func TestADeniedStreamFailsOnlyWaiters(t *testing.T) {
	c := idleClient(t)
	holder, waiter, unqueued := heldLock(c), idleLease(c, 1, 0), idleLease(c, 2, 0)
	waiter.queued(&acquireResponse{Token: 8})
	unqueued.queued(&acquireResponse{}) // a TryLock that has failed
	c.leases.failWaiters(ErrDenied)
	if holder.err() != nil || waiter.err() != ErrDenied || unqueued.err() != nil {
		t.Errorf("the errors are %v, %v and %v", holder.err(), waiter.err(), unqueued.err())
	}
}

func TestAGrantThatAwaitsARenewalOutlastsTheTimeout(t *testing.T) {
	c := idleClient(t)
	w := waiter{client: c, lease: idleLease(c, 0, 50*time.Minute)}
	w.lease.queued(&acquireResponse{Token: 7, Acquired: true})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := w.awaitGrant(ctx)
	wantKind(t, err, ErrUnavailable)
}

func TestCloseEndsAWait(t *testing.T) {
	m := newStub(t, time.Minute, script{"Acquire": {waiting}})
	go m.onceQueued(t, func(*lease) { go m.Close() })
	_, err := m.Lock(t.Context(), "job", TTL(time.Hour))
	wantKind(t, err, ErrClosed)
	m.wantCalls(t, "LeaseRevoke", 1)
	wantKind(t, m.Lead(t.Context(), "job", "", nil), ErrClosed)
}

func TestALeaseThatIsGrantedAfterTheEndOfItsClientIsNotKept(t *testing.T) {
	for cause, want := range map[error]error{ErrClosed: ErrReleased, ErrClusterIDMismatch: ErrLockLost} {
		m := newStub(t, time.Minute, nil)
		m.terminate(cause)
		if late := m.keep(1, time.Hour, now(), false); !errors.Is(context.Cause(late.ctx), want) || len(m.leases.byID) != 0 {
			t.Errorf("after %v, the lease has ended with %v", cause, context.Cause(late.ctx))
		}
	}
}

func TestALossHasTheReasonOfItsReport(t *testing.T) {
	for reason, want := range map[string]string{"": errKeyGone.Error(), "it hangs": "pawl: lock lost: it hangs"} {
		c := idleClient(t)
		lock := heldLock(c)
		c.leases.receive(&subscribeResponse{Reports: []*lockReport{{Token: 7, Ended: true, Reason: []byte(reason)}}})
		if err := lock.run(t.Context(), nil); err == nil || err.Error() != want { // The function is not called.
			t.Errorf("the error is %v, want %s", err, want)
		}
	}
}

// The key of an unconfirmed lock may still exist, so a revocation would admit the next holder.
func TestALostLockIsRevokedOnlyAfterItsReleaseAndWithoutADelay(t *testing.T) {
	for name, test := range map[string]struct {
		delay      time.Duration
		isReleased bool
		revokes    int
	}{
		"released": {0, true, 1}, "closed": {0, false, 0}, "lock-delay": {time.Hour, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newStub(t, time.Minute, nil)
			lock, err := m.Lock(t.Context(), "job", TTL(time.Hour), Delay(test.delay))
			wantKind(t, err, nil)
			lock.lease.end(errUnconfirmed)
			time.Sleep(20 * time.Millisecond) // An early revocation would be sent now, which shows in no event.
			m.wantCalls(t, "LeaseRevoke", 0)
			if test.isReleased {
				done, cancel := context.WithCancel(t.Context())
				cancel()
				wantKind(t, lock.Release(done), nil) // It waits for nothing.
			}
			m.Close()
			<-lock.lease.done
			m.wantCalls(t, "LeaseRevoke", test.revokes)
			lock.Release(t.Context())
		})
	}
}

func TestALostWaiterIsRevokedDespiteItsDelay(t *testing.T) {
	m := newStub(t, time.Minute, nil)
	l, err := m.grant(t.Context(), time.Hour, time.Hour)
	wantKind(t, err, nil)
	l.end(errKeyGone)
	<-l.done
	m.wantCalls(t, "LeaseRevoke", 1)
}

func TestOutcomeOfARenewal(t *testing.T) {
	ttls := func(ttls ...int64) step { return respond(&renewResponse{TTLs: ttls}) }
	for name, test := range map[string]struct {
		step      step
		isRenewed bool
		want      error
	}{
		"renewed": {ttls(1), true, nil}, "gone": {ttls(0), false, errLeaseGone},
		"unknown": {ttls(-1), false, nil}, "missing": {ttls(), false, nil}, "failed": {unserved, false, nil},
	} {
		l := idleLease(idleClient(t), 0, 30*time.Minute)
		before := l.renewedAt
		l.client.timeout = time.Minute
		newStub(t, time.Minute, script{"Renew": {test.step}}).renew([]*lease{l})
		if isRenewed := l.renewedAt > before; isRenewed != test.isRenewed || l.err() != test.want {
			t.Errorf("%s: renewed is %t, and the error is %v", name, isRenewed, l.err())
		}
	}
}

func TestTheRenewalLoopWakesWhenALockRunsOut(t *testing.T) {
	const soon = 500 * time.Millisecond
	for name, age := range map[string]func(*lease){
		"lease":        func(l *lease) { l.renewedAt = now() - l.ttl + soon },
		"confirmation": func(l *lease) { l.keyState.queuedAt = now() - l.ttl - l.client.idleTimeout() + soon },
	} {
		c := idleClient(t)
		lock := heldLock(c)
		c.leases.lastMessageAt = now() - 2*time.Hour
		age(lock.lease)
		if _, wakeAt := c.leases.plan(); wakeAt-now() > soon && lock.IsHeld() {
			t.Errorf("the loop sleeps past the end of the %s", name)
		}
	}
}

func TestAnExpiredLeaseWakesItsOwnerAndAnEndedOneIsNotRenewed(t *testing.T) {
	c := idleClient(t)
	expired, ended := idleLease(c, 1, 2*time.Hour), idleLease(c, 2, 30*time.Minute)
	expired.changed = newSignal()
	ended.end(errUnconfirmed)
	if due, _ := c.leases.plan(); len(due) != 1 || due[0] != expired || len(expired.changed) != 1 {
		t.Errorf("%d leases are due, and %d signals were raised", len(due), len(expired.changed))
	}
}

func TestOutcomeOfARelease(t *testing.T) {
	for name, test := range map[string]struct {
		step    step
		timeout time.Duration
		want    error
	}{
		"expired":  {reject(codes.NotFound, "LEASE_NOT_FOUND"), time.Minute, nil},
		"denied":   {forbid, time.Minute, ErrDenied},
		"unserved": {unserved, 50 * time.Millisecond, ErrMaybeApplied},
	} {
		t.Run(name, func(t *testing.T) {
			wantKind(t, newStub(t, test.timeout, script{"LeaseRevoke": {test.step}}).revoke(1), test.want)
		})
	}
}

func TestAQueuedReleaseOutlastsTheTimeoutWhileOthersSucceed(t *testing.T) {
	m := newStub(t, time.Second, nil)
	for range inFlightMax {
		m.leases.revoking.take(t.Context())
	}
	time.AfterFunc(m.timeout, func() {
		m.leases.revokedAt.Store(int64(now()))
		m.leases.revoking.release()
	})
	wantKind(t, m.revoke(1), nil)
}

func TestAWriteOfALockThatIsLostMeanwhile(t *testing.T) {
	inDoubt := func(grpc.ServerStream) error { return status.Error(codes.Unavailable, "the connection is reset") }
	for name, test := range map[string]struct {
		method string
		step   step
		want   error
		puts   int
	}{
		"no session":  {"Open", forbid, ErrFenced, 0},
		"not applied": {"Put", unserved, ErrFenced, 1},
		"in doubt":    {"Put", inDoubt, nil, 2}, // Only the retry can tell the outcome.
	} {
		t.Run(name, func(t *testing.T) {
			lock, applied := heldLock(idleClient(t)), respond(&pb.PutResponse{})
			steps := script{"Put": {applied}}
			steps[test.method] = []step{func(s grpc.ServerStream) error { lock.lease.end(errKeyGone); return test.step(s) }, applied}
			m := newStub(t, time.Minute, steps)
			lock.client = m.Client
			_, err := lock.Put(t.Context(), "k", "v")
			wantKind(t, err, test.want)
			m.wantCalls(t, "Put", test.puts)
		})
	}
}

func TestAWriteTriesAtMostTwoSessions(t *testing.T) {
	ended := reject(codes.FailedPrecondition, "SESSION_ENDED")
	for puts, steps := range map[int]script{
		2: {"Put": {ended}},
		1: {"Put": {ended}, "Open": {reject(codes.ResourceExhausted, "NO_SPACE")}},
	} {
		m := newStub(t, time.Minute, steps)
		_, err := m.Put(t.Context(), "k", "v")
		wantKind(t, err, ErrNotApplied)
		m.wantCalls(t, "Put", puts)
	}
}

func TestALeaderCannotProclaimAReservedValue(t *testing.T) {
	lock := heldLock(idleClient(t))
	lock.isLeadership = true
	if err := lock.Proclaim(t.Context(), reservedPrefix+"shared"); !strings.Contains(err.Error(), "must not begin with") {
		t.Errorf("the error is %v", err)
	}
}

func TestAReportForAnotherLeaseIsIgnored(t *testing.T) {
	c := idleClient(t)
	lock, registration := heldLock(c), idleLease(c, 1, 0)
	registration.keyState = nil
	c.leases.receive(&subscribeResponse{Reports: []*lockReport{{Lease: 1, Token: 7, Ended: true}, {Lease: 2, Token: 7, Ended: true}}})
	wantKind(t, errors.Join(lock.err(), registration.err()), nil)
}

func TestANewLeaseWakesTheRenewalLoopIfItIsDueFirst(t *testing.T) {
	c := idleClient(t)
	c.leases.wake, c.leases.wakeAt = newSignal(), now()+time.Hour
	if c.keep(1, time.Minute, now(), false); len(c.leases.wake) != 1 {
		t.Error("the loop sleeps past the first renewal")
	}
}

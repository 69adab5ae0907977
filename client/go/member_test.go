package pawl

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Without the health check, an attempt would take 20 minutes.
func TestAnUnresponsiveMemberIsLeftWithAllLanes(t *testing.T) {
	t.Parallel()
	for _, usesEtcd := range []bool{false, true} {
		f := newFake(t, die, success)
		cfg := Config{Timeout: time.Hour}
		if usesEtcd {
			cfg.Etcd = f.etcd(t)
		}
		c := f.connect(t, cfg)
		calls, err := c.links.take(t.Context(), classCalls, time.Minute)
		wantKind(t, err, nil)
		_, err = c.Put(longTimeout(t), "k", "v")
		wantKind(t, err, nil)
		f.wantPuts(t, "a/s/64 b/s/64")
		if calls.liveCtx.Err() == nil {
			t.Error("the other attempts at the unresponsive member go on")
		}
	}
}

func TestAWriteWithoutASequenceStaysAtAnUnresponsiveMember(t *testing.T) {
	t.Parallel()
	f := newFake(t, die)
	f.open = noSpace
	c := f.connect(t, Config{Timeout: time.Hour})
	l, err := c.links.take(t.Context(), classCalls, time.Minute)
	wantKind(t, err, nil)
	go func() {
		<-l.liveCtx.Done()
		time.Sleep(100 * time.Millisecond) // The write would end now, which shows in no event.
		close(f.revive)
	}()
	_, err = c.Put(longTimeout(t), "k", "v")
	wantKind(t, err, nil)
	f.wantPuts(t, "a")
}

// brokenLink returns a link on which each call fails without a response, after onDial has run.
func brokenLink(t *testing.T, m *member, onDial func()) *link {
	t.Helper()
	dial := func(context.Context, string) (net.Conn, error) {
		onDial()
		return nil, errors.New("the connection is reset")
	}
	conn, err := grpc.NewClient("passthrough:///broken", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	wantKind(t, err, nil)
	t.Cleanup(func() { conn.Close() })
	return &link{ClientConn: conn, member: m}
}

func TestAFailedHealthCheckIsNoAnswer(t *testing.T) {
	t.Parallel()
	ls, m := &links{ctx: t.Context()}, &member{}
	start := now()
	ls.checkHealth(brokenLink(t, m, func() {}), healthCheckTimeoutMin)
	if took := now() - start; took < healthCheckTimeoutMin {
		t.Errorf("the next health check may follow after %v", took)
	}
	if !m.isUnresponsive.Load() {
		t.Error("the member is not marked as unresponsive")
	}
	if m.heardAt.Load() != 0 || m.busyHealthChecks != 0 || m.slowestHealthCheck != 0 {
		t.Error("the failure counts as an answer")
	}
}

func TestAnArrivalDuringAFailedHealthCheckKeepsTheMember(t *testing.T) {
	t.Parallel()
	ls, m := &links{ctx: t.Context()}, &member{}
	ls.checkHealth(brokenLink(t, m, m.recordArrival), time.Hour)
	if m.isUnresponsive.Load() {
		t.Error("the member is unresponsive")
	}
}

func TestHealthChecksAdaptToABusyOrDistantMember(t *testing.T) {
	const ms = time.Millisecond
	ls, m := &links{}, &member{}
	want := func(delay, timeout time.Duration) {
		t.Helper()
		if got := m.healthCheckAt() - time.Duration(m.heardAt.Load()); got != delay || m.healthCheckTimeout() != timeout {
			t.Fatalf("the delay is %v and the timeout is %v, want %v and %v", got, m.healthCheckTimeout(), delay, timeout)
		}
	}
	m.measure(200 * ms)
	want(400*ms, 400*ms)
	m.measure(ms)
	m.measure(time.Second)
	want(150*ms, 250*ms)
	ls.recordAnswer(m, ms)
	want(300*ms, 250*ms)
	ls.recordAnswer(m, time.Second)
	want(600*ms, 2*time.Second)
	m.slowestAt -= 2 * healthCheckMemory
	want(600*ms, 250*ms)
}

func TestUnresponsiveCandidatesAreTriedLast(t *testing.T) {
	order := roundRobin([]bool{false, true, false}, 1, func(isUnresponsive bool) bool { return isUnresponsive })
	if !slices.Equal(order, []int{2, 0, 1}) {
		t.Errorf("the order is %v", order)
	}
}

func TestTheHealthCheckDelayHasALimitAndShrinksAgainAtADistantMember(t *testing.T) {
	ls, m := &links{}, &member{roundTrip: time.Hour, isMonitored: true}
	for range 100 {
		ls.recordAnswer(m, time.Hour)
	}
	if delay := m.healthCheckAt() - time.Duration(m.heardAt.Load()); delay != 32*time.Hour {
		t.Errorf("the delay is %v", delay)
	}
	done := ls.expect(&link{member: m})
	time.Sleep(healthCheckDelayMin) // This response would be slow for a near member.
	done(true)
	if m.busyHealthChecks != 0 {
		t.Error("a response within the round trip does not count as prompt")
	}
}

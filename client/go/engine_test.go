package pawl

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/connectivity"
)

// idleLease adds a lease of one hour to a client without an engine.
func idleLease(c *Client, id int64, age time.Duration) *lease {
	l := &lease{client: c, id: id, ttl: time.Hour, renewedAt: now() - age, keyState: &keyState{reports: map[int64]*lockReport{}}}
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	c.leases.byID[id] = l
	return l
}

func idleClient(t *testing.T) *Client {
	return &Client{ctx: t.Context(), leases: leases{byID: map[int64]*lease{}}}
}

// heldLock returns a lock with the token 7, of a client without an engine.
func heldLock(c *Client) *Lock {
	l := idleLease(c, 0, 0)
	l.queued(&acquireResponse{Key: []byte("job/0"), Token: 7, Acquired: true})
	lock, _ := l.hold()
	return lock
}

func TestAListEndsAHeldLockAtOnceUnlessItIsOlder(t *testing.T) {
	for listed, want := range map[int64]error{6: nil, 7: errKeyGone} {
		c := idleClient(t)
		lock := heldLock(c)
		c.leases.receive(&subscribeResponse{ListedRevision: listed})
		if cause := context.Cause(lock.Context()); cause != want {
			t.Errorf("after a list at revision %d, the lock has ended with %v", listed, cause)
		}
	}
}

func TestReportsAndResponsesAgreeInEachOrder(t *testing.T) {
	for name, test := range map[string]struct {
		acquired    bool
		report      lockReport
		listed      int64
		age         time.Duration
		holds, ends bool
	}{
		"grant":                 {report: lockReport{Token: 7, Holds: true}, holds: true},
		"old grant":             {report: lockReport{Token: 7, Holds: true}, age: 50 * time.Minute},
		"grant of a duplicate":  {report: lockReport{Token: 8, Holds: true}},
		"member that lags":      {acquired: true, report: lockReport{Token: 7}, listed: 7, holds: true},
		"end":                   {acquired: true, report: lockReport{Token: 7, Ended: true}, ends: true},
		"missing from the list": {acquired: true, listed: 7, ends: true},
		"newer than the list":   {acquired: true, listed: 6, holds: true},
	} {
		for first := range 2 {
			c := idleClient(t)
			l := idleLease(c, 0, test.age)
			steps := []func(){
				func() { l.queued(&acquireResponse{Token: 7, Acquired: test.acquired}) },
				func() {
					c.leases.receive(&subscribeResponse{Reports: []*lockReport{&test.report}, ListedRevision: test.listed})
				},
			}
			steps[first]()
			steps[1-first]()
			if lock, _ := l.hold(); (lock != nil) != test.holds || (l.err() != nil) != test.ends {
				t.Errorf("%s, order %d: the lock is %v, and the error is %v", name, first, lock, l.err())
			}
		}
	}
}

func TestALockNeedsConfirmationOfItsKey(t *testing.T) {
	for _, listed := range []int64{0, 6} {
		c := idleClient(t)
		l := idleLease(c, 0, 0)
		l.queued(&acquireResponse{Token: 7, Acquired: true})
		l.hold()
		l.keyState.queuedAt, c.leases.lastMessageAt = now()-2*time.Hour, now()-2*time.Hour
		c.leases.receive(&subscribeResponse{ListedRevision: listed})
		if isLost := l.err() == errUnconfirmed; isLost != (listed == 0) {
			t.Errorf("with the list at revision %d, the error is %v", listed, l.err())
		}
	}
}

func TestRenewalsGather(t *testing.T) {
	c := idleClient(t)
	wantDue := func(want ...*lease) {
		t.Helper()
		if due, _ := c.leases.plan(); !slices.Equal(due, want) {
			t.Fatalf("got %v, want %v", due, want)
		}
	}
	idleLease(c, 1, time.Minute)
	early := idleLease(c, 2, 11*time.Minute)
	wantDue()
	wantDue(idleLease(c, 3, 21*time.Minute), early)
	wantDue()
}

func TestAShortTTLDoesNotLimitTheNextAttemptOfALongOne(t *testing.T) {
	c := idleClient(t)
	c.timeout = 5 * time.Second
	short, long := idleLease(c, 1, time.Second), idleLease(c, 2, time.Second)
	short.ttl = time.Second
	if n := len(batches([]*lease{short, long})); n != 1 {
		t.Errorf("the first attempt needs %d calls", n)
	}
	short.retryAt, long.retryAt = now(), now()
	if n := len(batches([]*lease{short, long})); n != 2 {
		t.Errorf("the second attempt has %d calls", n)
	}
}

func TestARejectedWatchDoesNotInterruptTheOthers(t *testing.T) {
	c := idleClient(t)
	c.usesEtcd, c.timeout = true, time.Hour
	old := &watchStream{watches: &c.watches, byID: map[int64]*watch{1: {batches: make(chan batch)}}, hasRejected: true, cancel: func() {}}
	c.watches.stream = old
	c.links.searches[classWatches] = &search{} // It never ends.
	if w := c.addWatch(span{}, 0); w.stream == old || len(old.byID) != 1 {
		t.Error("the new watch has the old token, or has ended the old watch")
	}
}

func TestALargeMessageOfAWatchIsNotIdleTime(t *testing.T) {
	for class, want := range map[trafficClass]time.Duration{classWatches: 4 * time.Second, classLeases: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			l, start, done := &link{}, time.Now(), make(chan struct{})
			go func() {
				defer close(done)
				for range 4 {
					time.Sleep(700 * time.Millisecond)
					l.received.Add(progressBytes)
				}
			}()
			(&Client{timeout: time.Second}).awaitIdleTimeout(t.Context(), class, l, newSignal())
			if got := time.Since(start); got != want {
				t.Errorf("a stream of the class %d has failed after %v, want %v", class, got, want)
			}
			<-done
		})
	}
}

func TestProgressSkipsAWatchThatIsNotCreated(t *testing.T) {
	w := &watch{batches: make(chan batch, batchesMax)}
	s := &watchStream{watches: &watches{}, byID: map[int64]*watch{2: w}, created: 1}
	s.receive(&pb.WatchResponse{WatchId: -1, Header: &pb.ResponseHeader{Revision: 9}})
	if len(w.batches) != 0 {
		t.Error("the watch has moved past changes that it has not received")
	}
}

func TestATimeoutClosesIdleLinksButNoAttempt(t *testing.T) {
	f := newFake(t)
	f.endpoints = f.endpoints[:1]
	ls := &f.connect(t, Config{}).links
	take := func(class trafficClass) *link {
		l, err := ls.take(t.Context(), class, time.Minute)
		wantKind(t, err, nil)
		return l
	}
	idle, busy := take(classCalls), take(classLeases)
	ls.release(idle)
	ls.failOver(classLeases, busy, true)
	if take(classCalls) == idle || take(classLeases) == busy || busy.GetState() != connectivity.Ready {
		t.Fatal("a link is used again, or was closed during an attempt")
	}
	ls.release(busy)
	idle.WaitForStateChange(t.Context(), connectivity.Ready)
	busy.WaitForStateChange(t.Context(), connectivity.Ready)
}

// The leader hangs, and another member rejects until the election is over.
func TestARejectionIsRetriedBesideAnUnresponsiveEndpoint(t *testing.T) {
	hasRejected := false
	_, err := race([]int{0, 1}, 0, func(i int) (*link, error) {
		switch {
		case i == 0:
			sleep(t.Context(), time.Minute)
		case hasRejected:
			return &link{}, nil
		default:
			hasRejected = true
		}
		return nil, ErrUnavailable
	})
	wantKind(t, err, nil)
}

func TestARenewedCAIsFoundAfterChdir(t *testing.T) {
	dir := t.TempDir()
	renew := func() tls.Certificate {
		public, private, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{DNSNames: []string{"pawl_1"}, NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		wantKind(t, err, nil)
		wantKind(t, os.WriteFile(dir+"/ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600), nil)
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	}
	renew()
	t.Chdir(dir)
	files, err := Config{CA: "ca.crt"}.tls()
	wantKind(t, err, nil)
	t.Chdir("/")

	near, far := net.Pipe()
	defer near.Close()
	go tls.Server(far, &tls.Config{Certificates: []tls.Certificate{renew()}, NextProtos: []string{"h2"}}).Handshake()
	_, _, err = files.Clone().ClientHandshake(t.Context(), "pawl_1:2379", near)
	wantKind(t, err, nil)
}

func TestCopiesOfAnUnusedClientChooseDifferentBlocks(t *testing.T) {
	c, err := Connect(Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	copied := leases{block: c.leases.block, counter: c.leases.counter}
	// Copies of a process can get the same random numbers.
	cryptotest.SetGlobalRandom(t, 1)
	id := c.leases.nextID()
	cryptotest.SetGlobalRandom(t, 1)
	if id>>counterBits == copied.nextID()>>counterBits {
		t.Errorf("both copies use the block of lease %x", id)
	}
}

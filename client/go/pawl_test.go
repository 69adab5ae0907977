package pawl_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"

	"pawl.invalid/pawl"
	"pawl.invalid/pawl/pawltest"
)

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func matches(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("the error %q does not match %q", err, target)
		}
	}
}

func connect(t *testing.T, cfg pawl.Config) *pawl.Client {
	c := must(pawl.Connect(cfg))
	t.Cleanup(func() { c.Close() })
	return c
}

func connectEtcd(t *testing.T, s *pawltest.Server, user string) *clientv3.Client {
	etcd := must(clientv3.New(clientv3.Config{Endpoints: []string{s.Endpoint}, Username: user, Password: user, Logger: zap.NewNop()}))
	t.Cleanup(func() { etcd.Close() })
	return etcd
}

// awaitQueue waits until the queue of a lock has n keys, and returns them.
func awaitQueue(t *testing.T, name string, n int) []pawl.KeyValue {
	for ; ; time.Sleep(time.Millisecond) {
		if keys := keysOf(client.GetPrefix(t.Context(), name+"/")); len(keys) == n {
			return keys
		}
	}
}

func TestKeys(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	equal(t, must(client.Get(ctx, "keys/a")), nil)
	revision := must(client.Put(ctx, "keys/a", "\x00\xff"))
	equal(t, *must(client.Get(ctx, "keys/a")), pawl.KeyValue{Key: "keys/a", Value: "\x00\xff", CreateRevision: revision, ModRevision: revision, Version: 1})
	equal(t, must(client.Delete(ctx, "keys/a")), 1)
	equal(t, must(client.Delete(ctx, "keys/a")), 0)
	changes := must(client.History(ctx, "keys/a"))
	equal(t, len(changes), 2)
	equal(t, changes[0].Deleted, true)
	equal(t, changes[1].Value, "\x00\xff")

	rejection := errors.New("no")
	_, err := client.Update(ctx, "keys/a", func(string, bool) (string, error) { return "x", rejection })
	equal(t, err, rejection)
	equal(t, must(client.Get(ctx, "keys/a")), nil)
	_, err = client.Put(ctx, "", "x")
	matches(t, err, pawl.ErrNotApplied)
}

func TestUpdateAfterAnotherWriter(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{})
	for _, rejected := range []string{"", "own"} {
		must(c.Update(ctx, "stale", func(string, bool) (string, error) { return "own", nil }))
		must(client.Put(ctx, "stale", "other"))
		value, err := c.Update(ctx, "stale", func(old string, _ bool) (string, error) {
			if old == rejected {
				return "", errors.New("refused a value that the key no longer has")
			}
			return old + "!", nil
		})
		equal(t, err, nil)
		equal(t, value, "other!")
	}
}

func keysOf(kvs []pawl.KeyValue, _ int64, err error) []pawl.KeyValue { return must(kvs, err) }

func TestPagesHaveOneRevisionUntilItIsCompacted(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), pawltest.Start(t)
	var ops []clientv3.Op
	for i := range 100 {
		ops = append(ops, clientv3.OpPut(fmt.Sprintf("k%03d", i), ""))
	}
	revision := must(s.Client.Txn(ctx).Then(ops...).Commit()).Header.Revision
	all, at, err := s.Client.GetPrefix(ctx, "k")
	equal(t, must(at, err), revision)
	for range s.Client.GetPages(ctx, "k") {
		break // The runtime panics if the iterator goes on.
	}
	next, stop := iter.Pull2(s.Client.GetPages(ctx, "k"))
	defer stop()
	next()

	var paged []pawl.KeyValue
	for page, err := range s.Client.GetPages(ctx, "k") {
		equal(t, must(page, err).Revision, revision)
		paged = append(paged, page.KVs...)
		must(s.Client.DeletePrefix(ctx, "k"))
	}
	equal(t, len(paged) == 100 && slices.Equal(paged, all), true)

	etcd := must(clientv3.NewFromURL(s.Endpoint))
	defer etcd.Close()
	must(etcd.Compact(ctx, revision+1))
	_, err, _ = next()
	equal(t, errors.Is(err, pawl.ErrCompacted), true)
}

func TestKeyWithATTLExpires(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	lock := must(client.Lock(ctx, "ttl-lock"))
	must(client.PutWithTTL(ctx, "ttl/long", "", time.Hour))
	revision := must(lock.PutWithTTL(ctx, "ttl/short", "", time.Millisecond))
	for event, err := range client.Changes(ctx, "ttl/", revision) {
		equal(t, must(event, err).Key == "ttl/short" && event.Deleted, true)
		break
	}
	_, err := client.PutWithTTL(ctx, "ttl/none", "", 0)
	equal(t, errors.Is(err, pawl.ErrNotApplied), true)
	must(0, lock.Release(ctx))
	_, err = lock.PutWithTTL(ctx, "ttl/late", "", time.Hour)
	equal(t, errors.Is(err, pawl.ErrFenced), true)
	equal(t, len(keysOf(client.GetPrefix(ctx, "ttl/"))), 1)
}

// The test is not parallel, because it measures the allocations of the whole process.
func TestChangeOfAViewNeitherCopiesNorAltersItsKeys(t *testing.T) {
	ctx, c := t.Context(), pawltest.Start(t).Client
	for i := range 200 {
		var ops []clientv3.Op
		for j := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprint("k", 100*i+j), "old"))
		}
		must(c.Txn(ctx).Then(ops...).Commit())
	}
	view := must(c.View(ctx, "k"))
	first := view.Snapshot()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range 20 {
		must(view.Wait(ctx, must(c.Put(ctx, fmt.Sprint("k", i), "new"))-1))
	}
	runtime.ReadMemStats(&after)
	if perChange := (after.TotalAlloc - before.TotalAlloc) / 20; perChange > 10*20_000 {
		t.Errorf("a change allocates %d bytes", perChange)
	}
	for _, value := range first.All() {
		equal(t, value, "old")
	}
}

func TestPages(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for i := range 110 {
		ops := []clientv3.Op{clientv3.OpPut("paged", fmt.Sprint(i))}
		for j := range 10 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("pages/%03d%d", i, j), ""))
		}
		must(client.Txn(ctx).Then(ops...).Commit())
	}
	equal(t, len(must(client.History(ctx, "paged"))), 110)
	equal(t, len(keysOf(client.GetPrefix(ctx, "pages/"))), 1100)
	equal(t, must(client.DeletePrefix(ctx, "pages/")), 1100)
}

func TestMoreWritersThanSlots(t *testing.T) {
	t.Parallel()
	c := connect(t, pawl.Config{Timeout: time.Minute})
	var writers sync.WaitGroup
	for i := range 200 {
		writers.Go(func() {
			must(c.Update(t.Context(), fmt.Sprint("writers/", i%20), func(old string, _ bool) (string, error) { return old + "x", nil }))
		})
	}
	writers.Wait()
	for _, kv := range awaitQueue(t, "writers", 20) {
		equal(t, len(kv.Value), 10)
	}
}

func TestModes(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{})
	for name, mode := range map[string]pawl.LockOption{"shared": pawl.Shared(), "permits": pawl.Permits(2)} {
		first, second := must(c.TryLock(ctx, name, mode)), must(c.TryLock(ctx, name, mode))
		defer first.Release(ctx)
		defer second.Release(ctx)
		equal(t, second.HolderToken(), first.Token())
		_, err := c.TryLock(ctx, name)
		matches(t, err, pawl.ErrNotAcquired)
		_, err = second.Put(ctx, "by/"+name, "")
		equal(t, errors.Is(err, pawl.ErrFenced), name == "shared")
		equal(t, second.IsHeld(), true)
	}
	_, err := c.TryLock(ctx, "permits", pawl.Permits(2))
	matches(t, err, pawl.ErrNotAcquired)
}

func TestAWaitThatEndsLeavesTheQueue(t *testing.T) {
	t.Parallel()
	holder := must(client.Lock(t.Context(), "wait"))
	defer holder.Release(t.Context())
	_, err := client.Lock(t.Context(), "wait", pawl.Timeout(20*time.Millisecond))
	matches(t, err, pawl.ErrNotAcquired, pawl.ErrNotApplied)
	awaitQueue(t, "wait", 1)

	ctx, cancel := context.WithCancel(t.Context())
	go func() { awaitQueue(t, "wait", 2); cancel() }()
	_, err = client.Lock(ctx, "wait", pawl.TTL(time.Hour))
	matches(t, err, pawl.ErrNotAcquired, context.Canceled)
	awaitQueue(t, "wait", 1)
}

func TestAWaiterQueuesAgainAfterItsKeyIsDeleted(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Minute})
	holder := must(c.Lock(ctx, "again", pawl.TTL(time.Hour)))
	granted := make(chan *pawl.Lock)
	go func() { granted <- must(client.Lock(ctx, "again")) }()
	for _, kv := range awaitQueue(t, "again", 2) {
		if kv.Key != holder.Key() {
			must(client.Delete(ctx, kv.Key))
		}
	}
	awaitQueue(t, "again", 2)
	equal(t, holder.Release(ctx), nil)
	equal(t, c.Close(), nil)
	equal(t, (<-granted).Release(ctx), nil)
	_, err := c.Get(ctx, "k")
	matches(t, err, pawl.ErrClosed)
}

func TestWithLockReportsALoss(t *testing.T) {
	t.Parallel()
	err := client.WithLock(t.Context(), "loss", func(ctx context.Context, lock *pawl.Lock) error {
		must(client.Delete(t.Context(), lock.Key()))
		_, err := lock.Put(t.Context(), "after-loss", "")
		matches(t, err, pawl.ErrFenced, pawl.ErrNotApplied)
		equal(t, lock.IsHeld(), false)
		<-ctx.Done()
		matches(t, context.Cause(ctx), pawl.ErrLockLost)
		return nil
	})
	matches(t, err, pawl.ErrLockLost)
	equal(t, must(client.Get(t.Context(), "after-loss")), nil)
}

func TestLeadCampaignsAgain(t *testing.T) {
	t.Parallel()
	next, stop := iter.Pull2(client.Observe(t.Context(), "lead"))
	defer stop()
	observed := func() *pawl.Leader { leader, err, _ := next(); return must(leader, err) }
	equal(t, observed(), nil)

	runs, done := 0, errors.New("done")
	equal(t, client.Lead(t.Context(), "lead", "me", func(ctx context.Context, lock *pawl.Lock) error {
		equal(t, *observed(), pawl.Leader{Value: "me", Key: lock.Key(), Token: lock.Token()})
		if runs++; runs == 2 {
			return done
		}
		must(client.Delete(t.Context(), lock.Key()))
		<-ctx.Done()
		equal(t, observed(), nil)
		return ctx.Err()
	}), done)
	equal(t, observed(), nil)
}

func TestAViewEnds(t *testing.T) {
	t.Parallel()
	c := connect(t, pawl.Config{})
	for _, end := range []func(*pawl.View){(*pawl.View).Close, func(*pawl.View) { c.Close() }} {
		view := must(c.View(t.Context(), "ends/"))
		var last error
		for _, last = range view.Changes(t.Context()) {
			end(view)
		}
		matches(t, last, pawl.ErrClosed)
		equal(t, view.IsCurrent(), false)
	}
}

func TestUsers(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), pawltest.Start(t, "--bcrypt-cost", "4")
	endpoints := []string{s.Endpoint}
	own := connect(t, pawl.Config{Endpoints: endpoints, User: "root:root"})
	must(own.Put(ctx, "k", "without users"))
	admin := enableUsers(t, s, "root")

	for _, c := range []*pawl.Client{own, connect(t, pawl.Config{Etcd: connectEtcd(t, s, "root")})} {
		must(admin.UserChangePassword(ctx, "root", "root")) // ends all logins
		view, lock := must(c.View(ctx, "k")), must(c.Lock(ctx, "lock"))
		must(admin.UserChangePassword(ctx, "root", "root"))
		second := must(c.View(ctx, "k")) // The stream has an old token.
		revision := must(lock.Put(ctx, "k", "v"))
		must(view.Wait(ctx, revision-1))
		must(second.Wait(ctx, revision-1))
		equal(t, lock.Release(ctx), nil)
	}
	for _, user := range []string{"", "root:wrong"} {
		_, err := connect(t, pawl.Config{Endpoints: endpoints, User: user}).Put(ctx, "k", "v")
		matches(t, err, pawl.ErrDenied)
	}
}

func TestANamespaceIsRejected(t *testing.T) {
	etcd := connectEtcd(t, server, "")
	etcd.KV = namespace.NewKV(etcd.KV, "app/")
	_, err := pawl.Connect(pawl.Config{Etcd: etcd})
	equal(t, strings.Contains(fmt.Sprint(err), "wrapped KV"), true)
}

func TestASlowLoopMissesNoChangeAndDelaysNoView(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Minute})
	view := must(c.View(ctx, "slow/"))
	next, stop := iter.Pull2(c.Changes(ctx, "slow/", must(c.Put(ctx, "slow/k", ""))-1))
	defer stop()
	next()
	var revisions []int64
	for i := range 8 { // more than a watch keeps
		revisions = append(revisions, must(c.Put(ctx, "slow/k", strings.Repeat("v", 1<<20))))
		must(view.Wait(ctx, revisions[i]-1))
	}
	for _, revision := range revisions {
		event, err, _ := next()
		equal(t, must(event, err).Revision, revision)
	}
}

func TestOnlyALeaderProclaims(t *testing.T) {
	t.Parallel()
	proclaim := func(ctx context.Context, lock *pawl.Lock) error { return lock.Proclaim(ctx, "new") }
	matches(t, client.WithLock(t.Context(), "proclaim", proclaim), pawl.ErrNotApplied)
	equal(t, client.Lead(t.Context(), "proclaim", "old", proclaim), nil)
}

func TestAListenerMayPanicOrCloseTheClient(t *testing.T) {
	t.Parallel()
	c := connect(t, pawl.Config{Endpoints: []string{"127.0.0.1:1"}, Timeout: 100 * time.Millisecond})
	_, err := c.Get(t.Context(), "k")
	matches(t, err, pawl.ErrUnavailable)
	got := make(chan bool)
	c.OnConnection(func(bool) { panic("on purpose") })
	c.OnConnection(func(isReachable bool) { c.Close(); got <- isReachable })
	equal(t, <-got, false)
}

func TestUnixSocketIsFoundAfterChdir(t *testing.T) {
	s := pawltest.Start(t)
	t.Chdir(t.TempDir())
	listener := must(net.Listen("unix", "pawl#1"))
	defer listener.Close()
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far := must(net.Dial("tcp", strings.TrimPrefix(s.Endpoint, "http://")))
			go io.Copy(near, far)
			go io.Copy(far, near)
		}
	}()
	t.Setenv("PAWLCTL_INSECURE_TRANSPORT", "false") // Only unixs:// uses TLS.
	c := connect(t, pawl.Config{Endpoints: []string{"unix://pawl#1"}})
	t.Chdir("/")
	_, err := c.Get(t.Context(), "k")
	equal(t, err, nil)
}

func TestCloseReleasesALockAfterItsFunction(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Hour})
	closed := make(chan error, 1)
	equal(t, c.Lead(ctx, "closing", "me", func(work context.Context, _ *pawl.Lock) error {
		must(c.Register(ctx, "closing-idle/a", "", time.Hour))
		go func() { closed <- c.Close() }()
		<-work.Done()
		awaitQueue(t, "closing-idle", 0)
		_, err := client.TryLock(ctx, "closing")
		matches(t, err, pawl.ErrNotAcquired)
		equal(t, len(closed), 0)
		return nil
	}, pawl.TTL(time.Hour)), nil)
	equal(t, <-closed, nil)
	equal(t, must(client.Holder(ctx, "closing")), nil)
}

func TestReleaseInsideAFunctionIsImmediate(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Hour})
	equal(t, c.WithLock(ctx, "early", func(_ context.Context, lock *pawl.Lock) error {
		equal(t, lock.Release(ctx), nil)
		equal(t, must(client.Holder(ctx, "early")), nil)
		return nil
	}, pawl.TTL(time.Hour)), nil)
}

func TestUpdateKeepsTheLease(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{})
	must(client.Register(ctx, "ephemeral", "", time.Hour))
	lease := must(c.Get(ctx, "ephemeral")).Lease
	for range 2 { // The second Update skips its read.
		must(c.Update(ctx, "ephemeral", func(old string, _ bool) (string, error) { return old + "x", nil }))
	}
	equal(t, must(c.Get(ctx, "ephemeral")).Lease, lease)
}

func TestOnlyDeleteAllDeletesAllKeys(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Endpoints: []string{pawltest.Start(t).Endpoint}})
	must(c.Put(ctx, "k", ""))
	_, err := c.DeletePrefix(ctx, "")
	matches(t, err, pawl.ErrNotApplied)
	all := clientv3.OpDelete("", clientv3.WithPrefix())
	for _, txn := range []clientv3.Txn{c.Txn(ctx).Then(all), c.Txn(ctx).Else(clientv3.OpTxn(nil, []clientv3.Op{all}, nil))} {
		_, err = txn.Commit()
		matches(t, err, pawl.ErrNotApplied)
	}
	must(c.Txn(ctx).Then(clientv3.OpDelete("\x00"), clientv3.OpDelete("z", clientv3.WithFromKey())).Commit())
	equal(t, must(c.DeleteAll(ctx)), 1)
}

func TestTheLargestDurationsDoNotOverflow(t *testing.T) {
	t.Parallel()
	const forever, largestTTL = time.Duration(math.MaxInt64), 9e9 * time.Second
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: forever})
	for name, use := range map[string]func(time.Duration) error{
		"put":          func(d time.Duration) error { _, err := c.PutWithTTL(ctx, "largest", "", d); return err },
		"registration": func(d time.Duration) error { _, err := c.Register(ctx, "largest", "", d); return err },
		"lock":         func(d time.Duration) error { _, err := c.Lock(ctx, "largest", pawl.TTL(d)); return err },
		"delay":        func(d time.Duration) error { _, err := c.Lock(ctx, "largest", pawl.Delay(d)); return err },
	} {
		if err := use(forever); !errors.Is(err, rpctypes.ErrLeaseTTLTooLarge) {
			t.Errorf("the %s has returned %v", name, err)
		}
	}
	view := must(c.View(ctx, "largest"))
	equal(t, c.WithLock(ctx, "largest-lock", func(ctx context.Context, lock *pawl.Lock) error {
		must(view.Wait(ctx, must(lock.PutWithTTL(ctx, "largest", "", largestTTL))-1))
		equal(t, lock.IsHeld() && view.IsCurrent(), true)
		return nil
	}, pawl.TTL(largestTTL), pawl.Timeout(forever)), nil)
	equal(t, isHeld(t, "largest-lock"), false)
}

func TestAGivenTokenFencesEachKindOfWrite(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{})
	lock := must(client.Lock(ctx, "given"))
	w := must(c.Fenced(lock.Key(), lock.Token()))
	writes := func(w pawl.Writer) (errs []error) {
		add := func(_ any, err error) { errs = append(errs, err) }
		add(w.Delete(ctx, "given-data/a"))
		add(w.DeletePrefix(ctx, "given-data/"))
		add(w.Put(ctx, "given-data/a", ""))
		add(w.PutWithTTL(ctx, "given-data/b", "", time.Hour))
		add(w.Txn(ctx).Then(clientv3.OpPut("given-data/c", "")).Commit())
		add(w.Update(ctx, "given-data/d", func(string, bool) (string, error) { return "", nil }))
		return errs
	}
	equal(t, errors.Join(writes(w)...), nil)
	before := keysOf(c.GetPrefix(ctx, "given-data/"))
	equal(t, len(before), 4)
	rejected := writes(must(c.Fenced(lock.Key(), lock.Token()+1)))
	equal(t, lock.Release(ctx), nil)
	for _, err := range slices.Concat(rejected, writes(w), writes(lock)) {
		matches(t, err, pawl.ErrFenced)
	}
	equal(t, slices.Equal(keysOf(c.GetPrefix(ctx, "given-data/")), before), true)

	must(c.Fenced("k", 1))
	for key, token := range map[string]int64{"": 1, "zero": 0, "negative": -1} {
		_, err := c.Fenced(key, token)
		matches(t, err, pawl.ErrNotApplied)
	}
}

package pawl_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"runtime/pprof"
	"testing"
	"time"

	"pawl.invalid/pawl"
)

// The tests that are not parallel count goroutines, descriptors or collections of the process.

// until waits for a condition that has no event.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for start := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(start) > 30*time.Second {
			pprof.Lookup("goroutine").WriteTo(t.Output(), 1)
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// isHeld asks the cluster whether a lock has a holder.
func isHeld(t *testing.T, name string) bool { return must(client.Holder(t.Context(), name)) != nil }

// outlast returns after the cluster has expired a new lease with the given TTL.
func outlast(t *testing.T, ttl time.Duration) {
	key := "outlast/" + t.Name() + "/"
	for _, err := range client.Changes(t.Context(), key, must(client.PutWithTTL(t.Context(), key, "", ttl))) {
		equal(t, err, nil)
		return
	}
}

func forcedCollections() uint64 {
	sample := []metrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func TestCloseWaitsForRelease(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Hour})
	lock := must(c.Lock(ctx, "waits", pawl.TTL(time.Hour), pawl.Delay(time.Hour)))
	must(c.Register(ctx, "waits-service/a", "", time.Hour))
	closed := make(chan error, 1)
	go func() { closed <- c.Close() }()
	<-lock.Context().Done()
	awaitQueue(t, "waits-service", 0)

	equal(t, context.Cause(lock.Context()), pawl.ErrReleased)
	equal(t, lock.IsHeld(), false)
	_, err := lock.Put(ctx, "k", "")
	matches(t, err, pawl.ErrFenced)
	_, err = c.TryLock(ctx, "waits-other")
	matches(t, err, pawl.ErrClosed)
	equal(t, isHeld(t, "waits"), true)
	equal(t, len(closed), 0)

	equal(t, lock.Release(ctx), nil)
	equal(t, <-closed, nil)
	equal(t, isHeld(t, "waits"), false)
}

func TestALockOutlastsCloseUntilItIsReleased(t *testing.T) {
	logged := pawl.CaptureLog(t)
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Second})
	equal(t, c.WithLock(ctx, "outlasts-function", func(context.Context, *pawl.Lock) error {
		lock := must(c.Lock(ctx, "outlasts-close", pawl.TTL(2*time.Second)))
		c.Close()
		c.Close()
		equal(t, logged.Count("ERROR"), 2)
		equal(t, logged.Count("name=outlasts-function"), 1)
		equal(t, logged.Count("name=outlasts-close"), 1)
		outlast(t, 5*time.Second) // longer than a confirmation of the key and one more TTL
		equal(t, isHeld(t, "outlasts-close") && isHeld(t, "outlasts-function"), true)
		equal(t, lock.Release(ctx), nil)
		equal(t, isHeld(t, "outlasts-close"), false)
		return nil
	}, pawl.TTL(2*time.Second)), nil)
	equal(t, isHeld(t, "outlasts-function"), false)
}

func TestALossEndsTheWaitOfClose(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{Timeout: time.Hour})
	closed := make(chan error)
	matches(t, c.WithLock(ctx, "lost-closing", func(work context.Context, lock *pawl.Lock) error {
		go func() { closed <- c.Close() }()
		<-work.Done()
		must(client.Delete(ctx, lock.Key()))
		return <-closed
	}, pawl.TTL(time.Hour)), pawl.ErrLockLost)
}

func TestEachWayToUseALockIsAReference(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // as in an idle process
	c := connect(t, pawl.Config{Timeout: time.Second})
	kept := map[string]any{}
	for name, keep := range map[string]func(*pawl.Lock) any{
		"lock":    func(l *pawl.Lock) any { return l },
		"context": func(l *pawl.Lock) any { return l.Context() },
		"method":  func(l *pawl.Lock) any { return l.Put },
		"txn":     func(l *pawl.Lock) any { return l.Txn(t.Context()) },
		"derived": func(l *pawl.Lock) any {
			_, cancel := context.WithTimeout(l.Context(), time.Hour)
			return cancel
		},
	} {
		kept[name] = keep(must(c.Lock(t.Context(), "reference/"+name, pawl.TTL(time.Hour))))
	}
	must(c.Lock(t.Context(), "reference/none", pawl.TTL(time.Hour)))
	c.Close()
	awaitQueue(t, "reference/none", 0)
	for name := range kept {
		if !isHeld(t, "reference/"+name) {
			t.Errorf("a lock was released although the program has kept its %s", name)
		}
	}
	clear(kept)
	awaitQueue(t, "reference", 0)
}

func TestAnOpenClientKeepsALockWithoutAReference(t *testing.T) {
	t.Parallel()
	c := connect(t, pawl.Config{Timeout: time.Hour})
	collected := make(chan struct{})
	runtime.AddCleanup(must(c.Lock(t.Context(), "forgotten", pawl.TTL(time.Hour))), func(int) { close(collected) }, 0)
	until(t, "the lock is collected", func() bool {
		runtime.GC()
		select {
		case <-collected:
			return true
		default:
			return false
		}
	})
	_, err := client.Lock(t.Context(), "forgotten", pawl.Timeout(100*time.Millisecond))
	matches(t, err, pawl.ErrNotAcquired)
	c.Close()
	equal(t, isHeld(t, "forgotten"), false)
}

func TestAWorkerMayReleaseItsLocksByClosingItsClients(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	logged := pawl.CaptureLog(t)
	descriptors := func() int { return len(must(os.ReadDir("/dev/fd"))) }
	for range 1000 { // Among many timers, the runtime is slow to remove stopped ones.
		defer time.AfterFunc(time.Hour, func() {}).Stop()
	}
	job := func(i int) {
		c := must(pawl.Connect(pawl.Config{Timeout: time.Minute}))
		defer c.Close()
		lock := must(c.TryLock(t.Context(), "per-job", pawl.TTL(time.Hour)))
		context.AfterFunc(lock.Context(), func() {})
		must(c.View(lock.Context(), "per-job-config/"))
		must(lock.Put(lock.Context(), "per-job-result", fmt.Sprint(i)))
	}
	goroutines, files, start := runtime.NumGoroutine(), descriptors(), time.Now()
	const jobs = 30
	for i := range jobs {
		job(i)
	}
	t.Log("a job took", time.Since(start)/jobs)
	equal(t, logged.Count("ERROR"), 0)
	// The tests' shared client may have opened a connection, but a leak would grow with each job.
	until(t, "the goroutines have ended", func() bool { return runtime.NumGoroutine() < goroutines+jobs/2 })
	until(t, "the connections are closed", func() bool { return descriptors() < files+jobs/2 })
}

func TestCollectionsAreRequestedOnlyForAHeldLockAndAtGrowingIntervals(t *testing.T) {
	c, before := connect(t, pawl.Config{Timeout: time.Second}), forcedCollections()
	equal(t, c.WithLock(t.Context(), "collections", func(context.Context, *pawl.Lock) error { return nil }), nil)
	must(c.Register(t.Context(), "collections-service", "", 0))
	c.Close()
	equal(t, forcedCollections(), before)

	c = connect(t, pawl.Config{Timeout: time.Second})
	lock := must(c.Lock(t.Context(), "collections"))
	defer lock.Release(t.Context())
	c.Close()
	if n := forcedCollections() - before; n > 10 {
		t.Errorf("Close has requested %d collections", n)
	}
}

package pawl_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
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

func TestCloseNeitherRequestsNorDependsOnACollection(t *testing.T) {
	logged, before := pawl.CaptureLog(t), forcedCollections()
	c := connect(t, pawl.Config{Timeout: time.Second})
	key := must(c.Lock(t.Context(), "no-variable", pawl.TTL(time.Hour))).Key()
	defer client.Delete(t.Context(), key)
	c.Close()
	equal(t, forcedCollections(), before)
	equal(t, logged.Count("name=no-variable"), 1)
	runtime.GC()
	_, err := client.Lock(t.Context(), "no-variable", pawl.Timeout(500*time.Millisecond))
	matches(t, err, pawl.ErrNotAcquired)
}

func TestAWorkerWithAClientForEachJobLeaksNothing(t *testing.T) {
	logged := pawl.CaptureLog(t)
	descriptors := func() int { return len(must(os.ReadDir("/dev/fd"))) }
	job := func(i int) {
		c := must(pawl.Connect(pawl.Config{Timeout: time.Minute}))
		defer c.Close()
		lock := must(c.TryLock(t.Context(), "per-job", pawl.TTL(time.Hour)))
		defer lock.Release(t.Context())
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

package pawl_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"pawl.invalid/pawl"
	"pawl.invalid/pawl/pawltest"
)

// All locks are requested, renewed and released at the same time, with the default options.
func TestSimultaneousLocks(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), pawltest.Start(t).Client
	locks := make([]*pawl.Lock, 5000)
	forAll := func(step string, f func(int) error) {
		start, errs := time.Now(), make(chan error, len(locks))
		var group sync.WaitGroup
		for i := range locks {
			group.Go(func() {
				if err := f(i); err != nil {
					errs <- err
				}
			})
		}
		group.Wait()
		t.Log(step, "took", time.Since(start))
		if n := len(errs); n > 0 {
			t.Fatalf("%s failed for %d locks, first with: %v", step, n, <-errs)
		}
	}
	forAll("Lock", func(i int) (err error) {
		locks[i], err = c.Lock(ctx, fmt.Sprint("many/", i))
		return err
	})
	time.Sleep(11 * time.Second) // The TTL passes; nothing must happen.
	forAll("holding", func(i int) error { return context.Cause(locks[i].Context()) })
	forAll("Release", func(i int) error { return locks[i].Release(ctx) })
	equal(t, len(keysOf(c.GetPrefix(ctx, "many/"))), 0)
}

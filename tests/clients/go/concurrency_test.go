package clientgo

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/ordering"
)

func newSession(t *testing.T, c *clientv3.Client, ttl int) *concurrency.Session {
	t.Helper()
	s, err := concurrency.NewSession(c, concurrency.WithTTL(ttl))
	must(t, err)
	return s
}

// together runs f n times at once and returns the first error.
func together(n int, f func(i int) error) (first error) {
	errs := make(chan error, n)
	for i := range n {
		go func() { errs <- f(i) }()
	}
	for range n {
		if err := <-errs; err != nil && first == nil {
			first = err
		}
	}
	return first
}

func number(r *clientv3.GetResponse) int {
	if len(r.Kvs) == 0 {
		return 0
	}
	n, _ := strconv.Atoi(string(r.Kvs[0].Value))
	return n
}

// The mutex decides at the client, so pawl cannot reject the second case. See
// docs/internals/lock-protocol.md.
func TestMutexWaitsForASharedKeyUnlessItIsOfItsOwnLease(t *testing.T) {
	ctx, c, p := withClient(t)
	reader, writer := newSession(t, c, 60), newSession(t, c, 60)
	_, err := c.Put(ctx, fmt.Sprintf("%slock/%x", p, reader.Lease()), "pawl-lock: shared",
		clientv3.WithLease(reader.Lease()))
	must(t, err)
	fails(t, "another lease", concurrency.NewMutex(writer, p+"lock").TryLock(ctx), concurrency.ErrLocked)
	must(t, concurrency.NewMutex(reader, p+"lock").TryLock(ctx))
}

// Read, add one, write: without the mutex, some of it would be lost.
func TestMutexExcludes(t *testing.T) {
	ctx, c, p := withClient(t)
	must(t, together(8, func(int) error {
		s, err := concurrency.NewSession(c)
		if err != nil {
			return err
		}
		defer s.Close()
		m := concurrency.NewMutex(s, p+"lock")
		for range 10 {
			if err := m.Lock(ctx); err != nil {
				return err
			}
			r, err := c.Get(ctx, p+"n")
			if err != nil {
				return err
			}
			txn, err := c.Txn(ctx).If(m.IsOwner()).
				Then(clientv3.OpPut(p+"n", strconv.Itoa(number(r)+1))).Commit()
			if err != nil || !txn.Succeeded {
				return fmt.Errorf("not the owner: %w", err)
			}
			if err := m.Unlock(ctx); err != nil {
				return err
			}
		}
		return nil
	}))
	r, err := c.Get(ctx, p+"n")
	must(t, err)
	equal(t, "sum", number(r), 80)
}

func TestMutexGoesToTheNext(t *testing.T) {
	ctx, c, p := withClient(t)
	one, two := newSession(t, c, 60), newSession(t, c, 60)
	defer two.Close()
	first, second := concurrency.NewMutex(one, p), concurrency.NewMutex(two, p)
	must(t, first.TryLock(ctx))
	fails(t, "try", second.TryLock(ctx), concurrency.ErrLocked)
	done := make(chan error)
	go func() { done <- second.Lock(ctx) }()
	must(t, one.Close()) // revokes the lease
	must(t, receive(t, "lock", done))
	// etcd answers this one from any member's own state, which can be stale.
	r, err := c.Txn(ctx).If(first.IsOwner()).Commit()
	must(t, err)
	equal(t, "the first is owner", r.Succeeded, false)
}

func TestElection(t *testing.T) {
	ctx, c, p := withClient(t)
	one, two := newSession(t, c, 60), newSession(t, c, 60)
	defer two.Close()
	first, second := concurrency.NewElection(one, p), concurrency.NewElection(two, p)
	_, err := first.Leader(ctx)
	fails(t, "without candidates", err, concurrency.ErrElectionNoLeader)
	observed := concurrency.NewElection(one, p).Observe(ctx)
	leads := func(want string) {
		t.Helper()
		for string(receive(t, want, observed).Kvs[0].Value) != want {
		}
	}

	must(t, first.Campaign(ctx, "one"))
	leads("one")
	must(t, first.Proclaim(ctx, "one again"))
	leads("one again")
	done := make(chan error)
	go func() { done <- second.Campaign(ctx, "two") }()
	resumed := concurrency.ResumeElection(one, p, first.Key(), first.Rev())
	must(t, resumed.Resign(ctx))
	must(t, receive(t, "the second candidate", done))
	leads("two")
	r, err := first.Leader(ctx)
	must(t, err)
	equal(t, "leader", string(r.Kvs[0].Value), "two")
	fails(t, "proclaim after resign", first.Proclaim(ctx, "x"), concurrency.ErrElectionNotLeader)
}

// Transfers between accounts keep the total. The client has one endpoint: of
// several, one can lack the revision of the first read, and the client ends such a
// transaction with ErrFutureRev, also with etcd.
func TestSTM(t *testing.T) {
	ctx, _, p := withClient(t)
	c := newClient(t, members()[0])
	for i := range 5 {
		put(ctx, t, c, p+strconv.Itoa(i), "100")
	}
	for name, level := range map[string]concurrency.Isolation{
		"serializable snapshot": concurrency.SerializableSnapshot,
		"serializable":          concurrency.Serializable,
		"repeatable reads":      concurrency.RepeatableReads,
	} {
		t.Run(name, func(t *testing.T) {
			must(t, together(8, func(i int) error {
				for j := range 10 {
					from, to := p+strconv.Itoa((i+j)%5), p+strconv.Itoa((i+2*j+1)%5)
					_, err := concurrency.NewSTM(c, func(s concurrency.STM) error {
						a, _ := strconv.Atoi(s.Get(from))
						s.Put(from, strconv.Itoa(a-j))
						b, _ := strconv.Atoi(s.Get(to))
						s.Put(to, strconv.Itoa(b+j))
						return nil
					}, concurrency.WithIsolation(level), concurrency.WithAbortContext(ctx))
					if err != nil {
						return err
					}
				}
				return nil
			}))
			r, err := c.Get(ctx, p, clientv3.WithPrefix())
			must(t, err)
			sum := 0
			for _, kv := range r.Kvs {
				n, _ := strconv.Atoi(string(kv.Value))
				sum += n
			}
			equal(t, "total", sum, 500)
		})
	}
}

func TestNamespace(t *testing.T) {
	ctx, c, p := withClient(t)
	kv, watcher := namespace.NewKV(c.KV, p), namespace.NewWatcher(c.Watcher, p)
	first := put(ctx, t, kv, "a", "1")
	_, err := kv.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "1")).
		Then(clientv3.OpPut("b", "2")).Commit()
	must(t, err)
	r, err := kv.Get(ctx, "", clientv3.WithFromKey())
	must(t, err)
	equal(t, "keys without the prefix", string(r.Kvs[0].Key)+string(r.Kvs[1].Key), "ab")
	r, err = c.Get(ctx, p+"b")
	must(t, err)
	equal(t, "with the prefix", r.Count, int64(1))
	equal(t, "events", events(t, watcher.Watch(ctx, "", clientv3.WithFromKey(),
		clientv3.WithRev(first)), 2), []string{"PUT a=1", "PUT b=2"})
}

// A leasing client reads from its cache, until another one writes.
func TestLeasing(t *testing.T) {
	ctx, c, p := withClient(t)
	one, closeOne, err := leasing.NewKV(c, p+"leases/")
	must(t, err)
	defer closeOne()
	two, closeTwo, err := leasing.NewKV(newClient(t, c.Endpoints()...), p+"leases/")
	must(t, err)
	defer closeTwo()
	for i := 1; i <= 20; i++ {
		put(ctx, t, two, p+"k", strconv.Itoa(i))
		for range 3 {
			r, err := one.Get(ctx, p+"k")
			must(t, err)
			equal(t, "value", number(r), i)
		}
	}
	_, err = two.Delete(ctx, p+"k")
	must(t, err)
	r, err := one.Get(ctx, p+"k")
	must(t, err)
	equal(t, "after the deletion", len(r.Kvs), 0)
	txn, err := one.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(p+"k"), "=", 0)).
		Then(clientv3.OpPut(p+"k", "21")).Commit()
	must(t, err)
	equal(t, "txn", txn.Succeeded, true)
	r, err = two.Get(ctx, p+"k")
	must(t, err)
	equal(t, "after the txn", number(r), 21)
}

// Serializable reads of an ordering client never go back, at whichever member.
func TestOrdering(t *testing.T) {
	ctx, c, p := withClient(t)
	kv := ordering.NewKV(c.KV, ordering.NewOrderViolationSwitchEndpointClosure(c))
	for i := 1; i <= 50; i++ {
		put(ctx, t, c, p, strconv.Itoa(i))
		r, err := kv.Get(ctx, p)
		must(t, err)
		equal(t, "linearizable", number(r), i)
		r, err = kv.Get(ctx, p, clientv3.WithSerializable())
		must(t, err)
		equal(t, "serializable, after a newer one", number(r), i)
	}
}

func TestMirror(t *testing.T) {
	ctx, c, p := withClient(t)
	for i := range 2500 { // the syncer reads 1000 at a time
		put(ctx, t, c, fmt.Sprintf("%s%04d", p, i), "v")
	}
	syncer := mirror.NewSyncer(c, p, 0)
	base, errs := syncer.SyncBase(ctx)
	n := 0
	for r := range base {
		n += len(r.Kvs)
	}
	must(t, <-errs)
	equal(t, "keys", n, 2500)
	updates := syncer.SyncUpdates(ctx)
	put(ctx, t, c, p+"new", "1")
	equal(t, "update", events(t, updates, 1), []string{"PUT new=1"})
}

func TestServiceEndpoints(t *testing.T) {
	ctx, c, p := withClient(t)
	m, err := endpoints.NewManager(c, p+"service")
	must(t, err)
	w, err := m.NewWatchChannel(ctx)
	must(t, err)
	must(t, m.AddEndpoint(ctx, p+"service/1", endpoints.Endpoint{Addr: "127.0.0.1:1"}))
	equal(t, "address", receive(t, "endpoint", w)[0].Endpoint.Addr, "127.0.0.1:1")
	must(t, m.DeleteEndpoint(ctx, p+"service/1"))
	equal(t, "update", receive(t, "endpoint", w)[0].Op, endpoints.Delete)
}

func TestRecipes(t *testing.T) {
	ctx, c, p := withClient(t)
	t.Run("a queue gives each element once", func(t *testing.T) {
		q := recipe.NewQueue(c, p+"queue")
		var lock sync.Mutex
		seen := map[string]int{}
		must(t, together(8, func(i int) error {
			for j := range 20 {
				if i < 4 {
					if err := q.Enqueue(fmt.Sprint(i, j)); err != nil {
						return err
					}
					continue
				}
				v, err := q.Dequeue()
				if err != nil {
					return err
				}
				lock.Lock()
				seen[v]++
				lock.Unlock()
			}
			return nil
		}))
		equal(t, "elements", len(seen), 80)
	})
	t.Run("a double barrier opens when all have come", func(t *testing.T) {
		must(t, together(4, func(int) error {
			s, err := concurrency.NewSession(c, concurrency.WithContext(ctx))
			if err != nil {
				return err
			}
			defer s.Close()
			b := recipe.NewDoubleBarrier(s, p+"barrier", 4)
			if err := b.Enter(); err != nil {
				return err
			}
			return b.Leave()
		}))
	})
	t.Run("a writer excludes readers", func(t *testing.T) {
		one, two := newSession(t, c, 60), newSession(t, c, 60)
		defer one.Close()
		defer two.Close()
		writer, reader := recipe.NewRWMutex(one, p+"rw"), recipe.NewRWMutex(two, p+"rw")
		must(t, writer.Lock())
		order := make(chan string, 2)
		done := make(chan error)
		go func() {
			err := reader.RLock()
			order <- "reader"
			done <- err
		}()
		waits := func() bool {
			r, err := c.Get(context.Background(), p+"rw/read", clientv3.WithPrefix())
			return err == nil && len(r.Kvs) == 1
		}
		for !waits() {
		}
		order <- "writer"
		must(t, writer.Unlock())
		must(t, receive(t, "reader", done))
		equal(t, "first", <-order, "writer")
	})
}

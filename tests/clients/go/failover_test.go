package clientgo

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const writers = 4

// A writer puts a new value each time, so that a value identifies its put.
type writer struct {
	acknowledged map[string]int64 // revisions
	n            atomic.Int64
	errors       int
}

func (w *writer) run(ctx context.Context, c *clientv3.Client, key string) {
	for i := 0; ctx.Err() == nil; i++ {
		value := fmt.Sprint(key, i)
		r, err := c.Put(ctx, key, value)
		if err != nil { // its outcome is unknown
			w.errors++
			time.Sleep(10 * time.Millisecond)
			continue
		}
		w.acknowledged[value] = r.Header.Revision
		w.n.Add(1)
	}
}

// Three leaders are killed one after the other, while a client writes, watches,
// holds a mutex, and leads.
func TestKilledLeaders(t *testing.T) {
	ctx, c, p := withClient(t)
	first := put(ctx, t, c, p+"first", "")
	watch := c.Watch(clientv3.WithRequireLeader(ctx), p+"k", clientv3.WithPrefix(),
		clientv3.WithRev(first), clientv3.WithPrevKV())
	session := newSession(t, c, 10)
	defer session.Close()
	mutex := concurrency.NewMutex(session, p+"lock")
	must(t, mutex.Lock(ctx))
	election := concurrency.NewElection(session, p+"election")
	must(t, election.Campaign(ctx, "one"))
	held, err := c.Get(ctx, mutex.Key())
	must(t, err)

	writing, stop := context.WithCancel(ctx)
	defer stop()
	var all sync.WaitGroup
	var w [writers]writer
	for i := range w {
		w[i].acknowledged = map[string]int64{}
		all.Go(func() {
			w[i].run(writing, c, fmt.Sprint(p, "k", i))
		})
	}
	// goOn waits until each writer had n more acknowledgements.
	goOn := func(n int64) {
		for i := range w {
			for before := w[i].n.Load(); w[i].n.Load() < before+n; {
				must(t, ctx.Err())
				time.Sleep(time.Millisecond)
			}
		}
	}
	goOn(20)
	for range 3 {
		killed := cluster(t, "kill-leader")
		goOn(20)
		cluster(t, "restart")
		fmt.Fprintln(os.Stderr, "killed and restarted", killed)
		goOn(20)
	}
	stop()
	all.Wait()
	end := put(ctx, t, c, p+"k-end", "")

	// What the watch saw, until it saw the last put.
	var seen []*clientv3.Event
	for len(seen) == 0 || seen[len(seen)-1].Kv.ModRevision < end {
		r := receive(t, "events", watch)
		if r.Err() != nil {
			t.Fatalf("the watch ended: %v", r.Err())
		}
		seen = append(seen, r.Events...)
	}

	t.Run("a watch sees each version of a key once and in order", func(t *testing.T) {
		newest := map[string]*mvccpb.KeyValue{}
		revision := int64(0)
		for _, e := range seen {
			before := newest[string(e.Kv.Key)]
			version := int64(1)
			if before != nil {
				version = before.Version + 1
				equal(t, "previous value", string(e.PrevKv.Value), string(before.Value))
			}
			equal(t, "version of "+string(e.Kv.Key), e.Kv.Version, version)
			if e.Kv.ModRevision <= revision {
				t.Fatalf("revision %d after %d", e.Kv.ModRevision, revision)
			}
			revision = e.Kv.ModRevision
			newest[string(e.Kv.Key)] = e.Kv
		}
		r, err := c.Get(ctx, p+"k", clientv3.WithPrefix())
		must(t, err)
		for _, kv := range r.Kvs {
			equal(t, "newest version of "+string(kv.Key), newest[string(kv.Key)].Version, kv.Version)
		}
	})
	t.Run("acknowledged puts have their revision", func(t *testing.T) {
		revisions := map[string]int64{}
		for _, e := range seen {
			if _, twice := revisions[string(e.Kv.Value)]; twice {
				t.Fatalf("%s was put twice", e.Kv.Value)
			}
			revisions[string(e.Kv.Value)] = e.Kv.ModRevision
		}
		for i := range w {
			for value, revision := range w[i].acknowledged {
				equal(t, value, revisions[value], revision)
			}
			fmt.Fprintf(os.Stderr, "writer %d: %d acknowledged, %d errors\n",
				i, len(w[i].acknowledged), w[i].errors)
		}
	})
	t.Run("the session's lease, its mutex and its leadership stay", func(t *testing.T) {
		select {
		case <-session.Done():
			t.Fatal("the session ended")
		default:
		}
		r, err := c.Get(ctx, mutex.Key())
		must(t, err)
		equal(t, "the mutex", r.Kvs[0].CreateRevision, held.Kvs[0].CreateRevision)
		must(t, election.Proclaim(ctx, "still one"))
	})
}

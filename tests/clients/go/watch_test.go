package clientgo

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// events returns the next n events of a watch, as "PUT key=value".
func events(t *testing.T, w clientv3.WatchChan, n int) (seen []string) {
	t.Helper()
	for len(seen) < n {
		r := receive(t, fmt.Sprintf("after %v", seen), w)
		must(t, r.Err())
		for _, e := range r.Events {
			key := string(e.Kv.Key)
			text := e.Type.String() + " " + key[strings.LastIndexByte(key, '/')+1:]
			if len(e.Kv.Value) > 0 {
				text += "=" + string(e.Kv.Value)
			}
			if e.PrevKv != nil {
				text += " before " + string(e.PrevKv.Value)
			}
			seen = append(seen, text)
		}
	}
	return seen
}

func TestWatch(t *testing.T) {
	ctx, c, p := withClient(t)
	first := put(ctx, t, c, p+"a", "1")
	put(ctx, t, c, p+"b", "2")
	put(ctx, t, c, p+"a", "3")
	_, err := c.Delete(ctx, p+"a")
	must(t, err)
	all := clientv3.WithPrefix()

	t.Run("from the past", func(t *testing.T) {
		equal(t, "events", events(t, c.Watch(ctx, p, all, clientv3.WithRev(first)), 4),
			[]string{"PUT a=1", "PUT b=2", "PUT a=3", "DELETE a"})
	})
	t.Run("with previous values", func(t *testing.T) {
		equal(t, "events", events(t, c.Watch(ctx, p, all, clientv3.WithRev(first+2),
			clientv3.WithPrevKV()), 2),
			[]string{"PUT a=3 before 1", "DELETE a before 3"})
	})
	t.Run("deletes only", func(t *testing.T) {
		equal(t, "events", events(t, c.Watch(ctx, p, all, clientv3.WithRev(first),
			clientv3.WithFilterPut()), 1), []string{"DELETE a"})
	})
	t.Run("created, then what is new", func(t *testing.T) {
		w := c.Watch(ctx, p+"new", clientv3.WithCreatedNotify())
		equal(t, "created", receive(t, "created", w).Created, true)
		put(ctx, t, c, p+"new", "5")
		equal(t, "events", events(t, w, 1), []string{"PUT new=5"})
	})
	t.Run("a requested progress notification comes after all events", func(t *testing.T) {
		w := c.Watch(ctx, p, all, clientv3.WithRev(first))
		last := int64(0)
		progress := time.NewTicker(100 * time.Millisecond)
		defer progress.Stop()
		for {
			select {
			case r := <-w:
				must(t, r.Err())
				for _, e := range r.Events {
					last = e.Kv.ModRevision
				}
				if r.IsProgressNotify() {
					if last < first+4 || r.Header.Revision < last {
						t.Fatalf("progress %d after the event %d", r.Header.Revision, last)
					}
					return
				}
			case <-progress.C:
				must(t, c.RequestProgress(ctx))
			case <-ctx.Done():
				t.Fatal("no progress notification")
			}
		}
	})
}

// A revision with 4 MB of events comes in fragments, which the client joins.
func TestWatchFragments(t *testing.T) {
	ctx, c, p := withClient(t)
	value := strings.Repeat("v", 14000)
	var ops []clientv3.Op
	for i := range 100 {
		ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s%02d", p, i), value))
	}
	var first int64
	for i := range 3 {
		r, err := c.Txn(ctx).Then(ops...).Commit()
		must(t, err)
		if i == 0 {
			first = r.Header.Revision
		}
	}
	w := c.Watch(ctx, p, clientv3.WithPrefix(), clientv3.WithRev(first),
		clientv3.WithFragment(), clientv3.WithPrevKV())
	n := map[int64]int{}
	for total := 0; total < 300; {
		r := receive(t, "events", w)
		must(t, r.Err())
		for _, e := range r.Events {
			n[e.Kv.ModRevision]++
			total++
		}
	}
	equal(t, "events for each revision", n, map[int64]int{first: 100, first + 1: 100, first + 2: 100})
}

// Watches of one client share a stream.
func TestThousandWatches(t *testing.T) {
	ctx, c, p := withClient(t)
	first := put(ctx, t, c, p+"first", "")
	var watches []clientv3.WatchChan
	for i := range 1000 {
		watches = append(watches, c.Watch(ctx, fmt.Sprintf("%s%d", p, i),
			clientv3.WithRev(first)))
	}
	for i := range watches {
		put(ctx, t, c, fmt.Sprintf("%s%d", p, i), "v")
	}
	for i, w := range watches {
		equal(t, "event", events(t, w, 1), []string{fmt.Sprintf("PUT %d=v", i)})
	}
}

func TestLease(t *testing.T) {
	ctx, c, p := withClient(t)
	w := c.Watch(ctx, p, clientv3.WithPrefix())

	t.Run("revoked, its keys are deleted", func(t *testing.T) {
		l, err := c.Grant(ctx, 100)
		must(t, err)
		_, err = c.Put(ctx, p+"a", "1", clientv3.WithLease(l.ID))
		must(t, err)
		ttl, err := c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		must(t, err)
		equal(t, "keys", len(ttl.Keys), 1)
		equal(t, "granted", ttl.GrantedTTL, int64(100))
		_, err = c.Revoke(ctx, l.ID)
		must(t, err)
		equal(t, "events", events(t, w, 2), []string{"PUT a=1", "DELETE a"})
	})
	t.Run("expired, its keys are deleted", func(t *testing.T) {
		l, err := c.Grant(ctx, 1)
		must(t, err)
		granted := time.Now()
		_, err = c.Put(ctx, p+"b", "1", clientv3.WithLease(l.ID))
		must(t, err)
		equal(t, "events", events(t, w, 2), []string{"PUT b=1", "DELETE b"})
		if early := time.Second - time.Since(granted); early > 100*time.Millisecond {
			t.Errorf("expired %v early", early)
		}
		_, err = c.KeepAliveOnce(ctx, l.ID)
		fails(t, "keepalive of an expired lease", err, rpctypes.ErrLeaseNotFound)
	})
	t.Run("kept alive, it stays", func(t *testing.T) {
		l, err := c.Grant(ctx, 2)
		must(t, err)
		renewals, err := c.KeepAlive(ctx, l.ID)
		must(t, err)
		for start := time.Now(); time.Since(start) < 5*time.Second; {
			equal(t, "time to live", receive(t, "renewal", renewals).TTL, int64(2))
		}
		_, err = c.Revoke(ctx, l.ID)
		must(t, err)
		for range renewals { // until the client closes it
		}
	})
}

// The watching client makes no other call, because that would renew its token.
func TestWatchLogsInAgain(t *testing.T) {
	if os.Getenv("PAWL_CERTS") == "" {
		t.Skip("this cluster has no users")
	}
	continues := func(t *testing.T, interrupt func()) {
		ctx := withDeadline(t)
		app := newClientOf(t, "app", "app", members()...)
		w := app.Watch(ctx, "/app/login", clientv3.WithCreatedNotify())
		equal(t, "created", receive(t, "created", w).Created, true)
		interrupt()
		put(ctx, t, newClient(t, members()...), "/app/login", "after")
		equal(t, "events", events(t, w, 1), []string{"PUT login=after"})
	}
	t.Run("after its password is set to the same value", func(t *testing.T) {
		continues(t, func() {
			ctx, root, _ := withClient(t)
			_, err := root.UserChangePassword(ctx, "app", "app")
			must(t, err)
		})
	})
	t.Run("after a restart with an expired token", func(t *testing.T) {
		cluster(t, "shorten-tokens")
		continues(t, func() { cluster(t, "expire-tokens") })
	})
}

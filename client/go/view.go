package pawl

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"
)

// A Snapshot holds the keys under a prefix at one revision. It is immutable.
type Snapshot struct {
	revision int64
	keys     *keyTree
	replaced chan struct{} // is closed when the view has a newer snapshot
}

// Revision returns the revision of the snapshot.
func (s *Snapshot) Revision() int64 { return s.revision }

// Get returns the value of a key, and whether it exists. The key includes the prefix.
func (s *Snapshot) Get(key string) (value string, exists bool) {
	kv, exists := s.keys.Get(key)
	return kv.Value, exists
}

// Len returns the number of keys.
func (s *Snapshot) Len() int { return s.keys.Len() }

// All yields the keys and their values, sorted by key.
func (s *Snapshot) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		s.keys.Scan(func(key string, kv KeyValue) bool { return yield(key, kv.Value) })
	}
}

// A View is a local copy of the keys under a prefix, which stays up to date even after a lost
// connection or a compaction. It never shows part of a transaction, and never goes back to an
// older revision. While the cluster is unavailable, it keeps its last snapshot, but
// [View.IsCurrent] returns false.
type View struct {
	client   *Client
	cursor   *cursor
	snapshot atomic.Pointer[Snapshot]
	ctx      context.Context
	end      context.CancelCauseFunc
}

// View reads the keys that begin with prefix, and watches them until the view or the client is
// closed. ctx applies only to the initial read.
func (c *Client) View(ctx context.Context, prefix string) (*View, error) {
	m := newMirror(prefixSpan(prefix))
	if err := c.load(ctx, m); err != nil {
		return nil, err
	}
	v := &View{client: c, cursor: &m.cursor}
	v.ctx, v.end = context.WithCancelCause(c.ctx)
	publish := func(more bool) bool {
		if more {
			return true
		}
		old := v.snapshot.Swap(&Snapshot{m.revision, m.keys.Copy(), make(chan struct{})})
		if old != nil {
			close(old.replaced)
		}
		return true
	}
	publish(false)
	m.confirm(time.Now())
	go func() {
		v.end(c.maintain(v.ctx, m, publish))
		if v.Err() != ErrClosed && c.ctx.Err() == nil {
			slog.Error("pawl: view stopped updating after a permanent error", "prefix", prefix, "error", v.Err())
		}
	}()
	return v, nil
}

// Snapshot returns the newest snapshot. It sends no request.
func (v *View) Snapshot() *Snapshot { return v.snapshot.Load() }

// IsCurrent reports whether the view has caught up with the member that serves it. It becomes
// false when the connection breaks or is idle for [Config.Timeout], and permanently false when
// the view terminates: see [View.Err].
func (v *View) IsCurrent() bool { return v.StaleSince().IsZero() }

// StaleSince returns when the view was last known to be current, or the zero
// time if it is current.
func (v *View) StaleSince() time.Time {
	f := v.cursor.freshness.Load()
	isIdle := time.Since(f.confirmedAt) > v.client.idleTimeout()
	if f.hasFailed || isIdle || v.Err() != nil {
		return f.confirmedAt
	}
	return time.Time{}
}

// Wait returns the latest snapshot as soon as its revision is higher than after. It fails if
// ctx is done or the view terminates first.
func (v *View) Wait(ctx context.Context, after int64) (*Snapshot, error) {
	for {
		s := v.Snapshot()
		if s.revision > after {
			return s, nil
		}
		select {
		case <-s.replaced:
		case <-v.ctx.Done():
			return nil, v.Err()
		case <-ctx.Done():
			return nil, reason(ctx)
		}
	}
}

// Changes yields the current snapshot, and then the latest one after each change. A slow
// consumer skips snapshots. The last element is the error from [View.Wait].
func (v *View) Changes(ctx context.Context) iter.Seq2[*Snapshot, error] {
	return func(yield func(*Snapshot, error) bool) {
		s, err := v.Wait(ctx, 0)
		for yield(s, err) && err == nil {
			s, err = v.Wait(ctx, s.revision)
		}
	}
}

// Err returns nil while the view is active. After it has terminated, Err returns the reason,
// such as [ErrClosed], [ErrDenied] or [ErrClusterIDMismatch].
func (v *View) Err() error { return context.Cause(v.ctx) }

// Close stops the view. Its last snapshot remains available.
func (v *View) Close() { v.end(ErrClosed) }

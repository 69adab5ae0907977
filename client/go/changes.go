package pawl

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// An Event is a put or a delete. The events of one transaction have the same revision.
type Event struct {
	Key, Value string
	Revision   int64
	Deleted    bool
}

// Changes yields every change to the keys that begin with prefix, exactly once and in order,
// starting after the given revision. It keeps retrying while the cluster is unavailable, and a
// slow consumer delays nothing else. The last element is an error, which is [ErrCompacted] if
// the next change has been compacted.
func (c *Client) Changes(ctx context.Context, prefix string, after int64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		cur := &cursor{span: prefixSpan(prefix), revision: max(after, 0)}
		err := c.advance(ctx, cur, func(events []*mvccpb.Event) bool {
			for _, e := range events {
				kv := keyValue(e.Kv)
				event := Event{kv.Key, kv.Value, kv.ModRevision, e.Type == mvccpb.Event_DELETE}
				if event.Revision > after && !yield(event, nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(Event{}, because(ErrNotApplied, err))
		}
	}
}

// A cursor is a position in the change history of a key range.
type cursor struct {
	span
	revision  int64 // All changes up to this revision have been consumed.
	target    int64 // the cluster's latest known revision; 0 until a read has found it
	freshness atomic.Pointer[freshness]
}

type freshness struct {
	confirmedAt time.Time // when the cursor was last known to be current
	hasFailed   bool      // The cursor's watch has failed since then.
}

func (cur *cursor) confirm(at time.Time) { cur.freshness.Store(&freshness{confirmedAt: at}) }

func (cur *cursor) fail() {
	if f := cur.freshness.Load(); f != nil {
		cur.freshness.Store(&freshness{f.confirmedAt, true})
	}
}

// advance passes whole revisions to consume, until consume returns false. It fails if ctx is
// done, the client terminates, a read is rejected permanently, or no watch can deliver the next
// change.
//
// Each failed watch is followed by a read. The read goes through the retry loop in call, which
// logs in again if necessary, and returns a named error that shows whether the failure is
// permanent.
func (c *Client) advance(ctx context.Context, cur *cursor, consume func([]*mvccpb.Event) bool) error {
	endedAt := int64(-1) // the position at which a member last cancelled the watch
	for failures := 0; ; failures++ {
		if cur.target == 0 {
			if err := c.persist(ctx, func() error { return c.findTarget(ctx, cur) }); err != nil {
				return err
			}
		}
		before := cur.revision
		err := c.watchOnce(ctx, cur, consume)
		if err == errAddAgain {
			continue
		}
		cur.fail()
		cur.target = 0
		hasEndedAgain := errors.Is(err, errWatchEnded) && endedAt == cur.revision
		switch {
		case err == nil, errors.Is(err, ErrCompacted), hasEndedAgain:
			return err
		case errors.Is(err, errWatchEnded): // The read shows whether a permission is missing.
			endedAt = cur.revision
		case cur.revision > before:
			failures = 0
		}
		sleep(ctx, c.backoffAfter(err, failures, c.timeout/3))
	}
}

// findTarget reads one key, to learn the revision of the cluster.
func (c *Client) findTarget(ctx context.Context, cur *cursor) error {
	out, err := c.read(ctx, &pb.RangeRequest{Key: cur.key, RangeEnd: cur.end, Limit: 1, KeysOnly: true})
	if err == nil {
		cur.target = out.Header.GetRevision()
		// A watch that starts at a future revision would stop the heartbeats of the whole
		// stream.
		cur.revision = min(cur.revision, cur.target)
	}
	return err
}

// watchOnce runs one watch and returns why it ended, or nil if consume returned false.
func (c *Client) watchOnce(ctx context.Context, cur *cursor, consume func([]*mvccpb.Event) bool) error {
	w := c.addWatch(cur.span, cur.revision)
	defer w.close()
	defer context.AfterFunc(ctx, w.close)()
	for b := range w.batches {
		w.bytes.Add(-b.bytes)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if b.isCreated {
			cur.target = max(cur.target, b.revision)
		} else {
			if !consume(b.events) {
				return nil
			}
			cur.revision = max(cur.revision, b.revision)
		}
		if cur.revision >= cur.target {
			cur.confirm(b.at)
		}
	}
	return w.err
}

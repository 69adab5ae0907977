package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A mirror is a local copy of a key range at one revision. Each view, observer and registration
// has one.
type mirror struct {
	cursor
	keys     *keyTree  // nil if the range must be read
	election *election // nil unless the mirror belongs to an observer
}

// A keyTree is copied in constant time. The copies share their nodes until they change.
type keyTree = btree.Map[string, KeyValue]

func newMirror(s span) *mirror { return &mirror{span: s} }

// onChange is called after a mirror has been read, and after each revision. If more is true,
// the next revision follows immediately. It returns whether to continue.
type onChange func(more bool) bool

func (c *Client) load(ctx context.Context, m *mirror) error {
	kvs, revision, err := c.readAll(ctx, m.span)
	if err != nil {
		return err
	}
	m.keys, m.revision, m.target = new(keyTree), revision, revision
	for _, kv := range kvs {
		m.keys.Load(kv.Key, kv)
	}
	if m.election != nil {
		m.election.reset(kvs)
	}
	return nil
}

// apply applies whole revisions. It returns false as soon as changed does.
func (m *mirror) apply(events []*mvccpb.Event, changed onChange) bool {
	for i, event := range events {
		m.applyEvent(event)
		more := i+1 < len(events)
		isInsideRevision := more && events[i+1].Kv.ModRevision == event.Kv.ModRevision
		if isInsideRevision {
			continue
		}
		m.revision = event.Kv.ModRevision
		if !changed(more) {
			return false
		}
	}
	return true
}

func (m *mirror) applyEvent(event *mvccpb.Event) {
	var before, after KeyValue // Each is zero if the key does not exist.
	if event.Type == mvccpb.Event_DELETE {
		before, _ = m.keys.Delete(string(event.Kv.Key))
	} else {
		after = keyValue(event.Kv)
		before, _ = m.keys.Set(after.Key, after)
	}
	if m.election != nil {
		m.election.replace(before, after)
	}
}

// maintain keeps m up to date until changed returns false. It fails if ctx is done, the client
// terminates, or a read is rejected permanently.
func (c *Client) maintain(ctx context.Context, m *mirror, changed onChange) error {
	for {
		if m.keys == nil {
			if err := c.persist(ctx, func() error { return c.load(ctx, m) }); err != nil {
				return err
			}
			if !changed(false) {
				return nil
			}
			m.confirm(time.Now())
		}
		err := c.advance(ctx, &m.cursor, func(events []*mvccpb.Event) bool { return m.apply(events, changed) })
		hasMissedChanges := errors.Is(err, ErrCompacted) || errors.Is(err, errWatchEnded)
		if !hasMissedChanges {
			return err
		}
		m.keys = nil
		sleep(ctx, 50*time.Millisecond)
	}
}

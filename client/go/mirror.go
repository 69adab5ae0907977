package pawl

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A mirror is a local copy of a key range at one revision. Each view, observer and registration
// has one.
type mirror struct {
	cursor
	keys map[string]KeyValue // nil if the range must be read
}

func newMirror(s span) *mirror { return &mirror{cursor: cursor{span: s}} }

// onChange is called after a mirror has been read, and after each revision. If more is true,
// the next revision follows immediately. It returns whether to continue.
type onChange func(more bool) bool

func (c *Client) load(ctx context.Context, m *mirror) error {
	kvs, revision, err := c.readAll(ctx, m.span)
	if err != nil {
		return err
	}
	m.keys, m.revision, m.target = make(map[string]KeyValue, len(kvs)), revision, revision
	for _, kv := range kvs {
		m.keys[kv.Key] = kv
	}
	return nil
}

// apply applies whole revisions. It returns false as soon as changed does.
func (m *mirror) apply(events []*mvccpb.Event, changed onChange) bool {
	for i, event := range events {
		if event.Type == mvccpb.Event_DELETE {
			delete(m.keys, string(event.Kv.Key))
		} else {
			m.keys[string(event.Kv.Key)] = keyValue(event.Kv)
		}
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

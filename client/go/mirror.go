package pawl

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A mirror is a copy of a span at a revision. Views, observers and registrations have one.
type mirror struct {
	cursor
	keys map[string]KeyValue // nil: the span must be read
}

func newMirror(s span) *mirror { return &mirror{cursor: cursor{span: s}} }

// onChange is called after a mirror was read, and after each revision. With
// more, the next revision follows at once. It returns whether to go on.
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

// maintain keeps m up to date until changed returns false, or with an error until
// ctx or the client ends or a read is refused permanently.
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

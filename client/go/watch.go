package pawl

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/metadata"
)

// A mirror is a copy of a span at a revision. Views, observers and locks have one.
type mirror struct {
	span
	keys     map[string]KeyValue
	revision int64 // 0: the span must be read
}

// onChange is called after a mirror was read, and after each revision with its
// events. With more, the next revision follows at once. It returns whether to go on.
type onChange func(events []*mvccpb.Event, more bool) bool

func (c *Client) load(ctx context.Context, m *mirror) error {
	kvs, revision, err := c.readAll(ctx, m.span)
	if err != nil {
		return err
	}
	m.keys, m.revision = make(map[string]KeyValue, len(kvs)), revision
	for _, kv := range kvs {
		m.keys[kv.Key] = kv
	}
	return nil
}

// apply applies whole revisions. It returns false as soon as changed does.
func (m *mirror) apply(events []*mvccpb.Event, changed onChange) bool {
	begin := 0
	for i, event := range events {
		if event.Type == mvccpb.Event_DELETE {
			delete(m.keys, string(event.Kv.Key))
		} else {
			m.keys[string(event.Kv.Key)] = keyValue(event.Kv)
		}
		more := i+1 < len(events)
		if more && events[i+1].Kv.ModRevision == event.Kv.ModRevision {
			continue
		}
		m.revision = event.Kv.ModRevision
		if !changed(events[begin:i+1], more) {
			return false
		}
		begin = i + 1
	}
	return true
}

// follow keeps m up to date until changed returns false, or with an error until
// ctx or the client ends or a read is refused.
//
// Each failed watch is followed by a read. So the retry loop in call finds a member,
// logs in again, and decides which errors are final.
func (c *Client) follow(parent context.Context, m *mirror, changed onChange) error {
	ctx, cancel := joined(parent, c.ctx)
	defer cancel()
	for failures := 0; ; failures++ {
		var err error
		if m.revision == 0 {
			if err = c.load(ctx, m); err == nil && !changed(nil, false) {
				return nil
			}
		} else if failures > 0 {
			_, err = c.read(ctx, &pb.RangeRequest{Key: m.key, RangeEnd: m.end, CountOnly: true})
		}
		if err == nil {
			start := time.Now()
			if !c.watch(ctx, m, changed) {
				return nil
			}
			if time.Since(start) > c.timeout {
				failures = 0
			}
		}
		switch {
		case c.ctx.Err() != nil:
			return context.Cause(c.ctx)
		case parent.Err() != nil:
			return reason(parent)
		case err != nil && !errors.Is(err, ErrUnavailable):
			return err
		case err != nil:
			slog.Warn("pawl: no member serves a watch, so its keys may be old", "revision", m.revision, "error", err)
		}
		sleep(ctx, c.backoff(failures, c.timeout/3))
	}
}

// watch applies the changes that one stream brings, until that fails. It
// returns false if changed does.
func (c *Client) watch(parent context.Context, m *mirror, changed onChange) bool {
	l, err := c.link()
	if err != nil {
		return true
	}
	// The member sends a message in each interval, so silence shows that it hangs.
	interval := max(c.timeout/3, 100*time.Millisecond)
	md := c.metadata(c.token.value.Load(), "hasleader", "true", "pawl-progress-ms", strconv.FormatInt(interval.Milliseconds(), 10))
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(parent, md))
	defer cancel()
	silence := time.AfterFunc(3*interval, cancel)
	defer silence.Stop()

	stream, err := pb.NewWatchClient(l).Watch(ctx, anySize)
	if err == nil {
		// If Send fails, Recv returns the reason.
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: m.key, RangeEnd: m.end, StartRevision: m.revision + 1, ProgressNotify: true,
		}}})
	}
	for err == nil {
		var out *pb.WatchResponse
		if out, err = stream.Recv(); err != nil {
			break
		}
		silence.Stop() // The time that changed takes does not count.
		switch {
		case c.checkCluster(out) != nil:
			return true
		case out.Canceled:
			if !out.Created { // The next events are compacted, or too large for a watch.
				m.revision = 0
			}
			return true
		case !out.Created && len(out.Events) == 0:
			m.revision = max(m.revision, out.Header.GetRevision())
		case !m.apply(out.Events, changed):
			return false
		}
		silence.Reset(3 * interval)
	}
	if parent.Err() == nil && classify(err, nil).mayRetry {
		c.leave(l, ctx.Err() != nil)
	}
	return true
}

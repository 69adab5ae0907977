package pawl

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// idleStream gives a client without an engine a watch stream, to which the test sends messages.
func idleStream(c *Client) *watchStream {
	c.watches.stream = &watchStream{watches: &c.watches, byID: map[int64]*watch{}, cancel: func() {}, wake: newSignal()}
	return c.watches.stream
}

// watchMessage returns a message for watch 1 from a member at revision 10.
func watchMessage(revisions ...int64) *pb.WatchResponse {
	out := &pb.WatchResponse{WatchId: 1, Header: &pb.ResponseHeader{Revision: 10}}
	for _, revision := range revisions {
		out.Events = append(out.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: revision}})
	}
	return out
}

func TestAStreamThatBreaksLeavesTheCursorAtItsLastEvent(t *testing.T) {
	created, progress := watchMessage(), watchMessage()
	created.Created, progress.WatchId = true, allWatches
	for name, test := range map[string]struct {
		messages  []*pb.WatchResponse
		consumed  []int64
		revision  int64
		isCurrent bool
	}{
		"created":     {[]*pb.WatchResponse{created}, nil, 2, false},
		"catching up": {[]*pb.WatchResponse{created, watchMessage(3, 5)}, []int64{3, 5}, 5, false},
		"caught up":   {[]*pb.WatchResponse{created, watchMessage(3), watchMessage(10)}, []int64{3, 10}, 10, true},
		"progress":    {[]*pb.WatchResponse{created, progress}, nil, 10, true},
	} {
		c, cur := idleClient(t), &cursor{revision: 2, target: 2}
		s := idleStream(c)
		go func() {
			s.wake.wait(t.Context()) // The watch was added.
			for _, out := range test.messages {
				s.receive(out)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.removeAll(ErrUnavailable)
		}()
		var consumed []int64
		wantKind(t, c.watchOnce(t.Context(), cur, func(events []*mvccpb.Event) bool {
			for _, e := range events {
				consumed = append(consumed, e.Kv.ModRevision)
			}
			return true
		}), ErrUnavailable)
		isCurrent := cur.freshness.Load() != nil
		if !slices.Equal(consumed, test.consumed) || cur.revision != test.revision || isCurrent != test.isCurrent {
			t.Errorf("%s: consumed %v, the position is %d, and current is %t", name, consumed, cur.revision, isCurrent)
		}
	}
}

func TestTheBacklogOfAWatchIsLimitedInMessagesAndBytes(t *testing.T) {
	for size, want := range map[int]int{0: batchesMax, batchBytesMax / 2: 2} {
		c := idleClient(t)
		s, out := idleStream(c), watchMessage(3)
		w := c.addWatch(span{}, 2)
		out.Events[0].Kv.Value = make([]byte, size)
		for range want + 1 {
			s.receive(out)
		}
		if len(w.batches) != want || w.err != errAddAgain {
			t.Errorf("with values of %d bytes, the watch has %d messages and the error %v", size, len(w.batches), w.err)
		}
	}
}

func TestAViewIsCurrentUntilItsWatchFailsOrIsIdle(t *testing.T) {
	for f, want := range map[freshness]bool{
		{time.Now(), false}:                     true,
		{time.Now(), true}:                      false,
		{time.Now().Add(-2 * time.Hour), false}: false,
	} {
		v := &View{client: &Client{timeout: time.Hour}, cursor: &cursor{}, ctx: t.Context()}
		if v.cursor.freshness.Store(&f); v.IsCurrent() != want {
			t.Errorf("with %v, the view is stale since %v", f, v.StaleSince())
		}
	}
}

package pawl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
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

var (
	watchCreated   = &pb.WatchResponse{WatchId: 1, Created: true}
	watchCancelled = &pb.WatchResponse{WatchId: 1, Canceled: true}
	watchCompacted = &pb.WatchResponse{WatchId: 1, Canceled: true, CompactRevision: 9}
)

func readAt(revision int64) step {
	return respond(&pb.RangeResponse{Header: &pb.ResponseHeader{Revision: revision}})
}

func TestAFeedResumesUnlessItWouldMissAChange(t *testing.T) {
	rejected := emit(&pb.WatchResponse{WatchId: -1, Created: true, Canceled: true})
	loggedOut := func(err error) step {
		return emit(watchCreated, &pb.WatchResponse{WatchId: 1, Canceled: true, CancelReason: err.Error()})
	}
	invalid, old := loggedOut(rpctypes.ErrInvalidAuthToken), loggedOut(rpctypes.ErrAuthOldRevision)
	cancelled, last := emit(watchCreated, watchCancelled), emit(watchCreated, watchMessage(9))
	for name, test := range map[string]struct {
		after     int64
		watches   []step
		revisions []int64
		want      error
	}{
		"broken":                {2, []step{unserved, unserved, last}, []int64{9}, nil},
		"rejected":              {2, []step{rejected, rejected, last}, []int64{9}, nil},
		"invalid login":         {2, []step{invalid, invalid, last}, []int64{9}, nil},
		"old login":             {2, []step{old, old, last}, []int64{9}, nil},
		"cancelled and broken":  {2, []step{unserved, cancelled, unserved, last}, []int64{9}, nil},
		"cancelled, then later": {2, []step{cancelled, emit(watchCreated, watchMessage(3), watchCancelled), last}, []int64{3, 9}, nil},
		"cancelled twice":       {2, []step{cancelled, cancelled, last}, nil, errWatchEnded},
		"compacted":             {2, []step{emit(watchCreated, watchMessage(3), watchCompacted), last}, []int64{3}, ErrCompacted},
		"future revision":       {8, []step{emit(watchCreated, watchMessage(7, 8, 9))}, []int64{9}, nil},
	} {
		var revisions []int64
		var err error
		for event, e := range newStub(t, time.Minute, script{"Range": {readAt(5)}, "Watch": test.watches}).Changes(t.Context(), "", test.after) {
			if err = e; err == nil {
				revisions = append(revisions, event.Revision)
			}
			if event.Revision == 9 {
				break
			}
		}
		if !slices.Equal(revisions, test.revisions) || !errors.Is(err, test.want) {
			t.Errorf("%s: got the revisions %v and the error %v", name, revisions, err)
		}
	}
}

func TestAViewReadsAgainAfterItHasMissedChanges(t *testing.T) {
	compacted, cancelled := emit(watchCreated, watchCompacted), emit(watchCreated, watchCancelled)
	for name, test := range map[string]struct {
		script script
		want   error
	}{
		"compacted":       {script{"Range": {readAt(2), readAt(9)}, "Watch": {compacted, emit()}}, nil},
		"cancelled twice": {script{"Range": {readAt(2), readAt(9)}, "Watch": {cancelled, cancelled, emit()}}, nil},
		"denied later":    {script{"Range": {readAt(2), forbid}, "Watch": {compacted}}, ErrDenied},
		"denied":          {script{"Range": {forbid}}, ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			view, err := newStub(t, time.Minute, test.script).View(t.Context(), "")
			if err == nil {
				_, err = view.Wait(t.Context(), 2)
				if view.Snapshot().Revision() < 2 {
					t.Error("a read that has failed has emptied the view")
				}
			}
			wantKind(t, err, test.want)
		})
	}
}

func TestAMirrorShowsOnlyWholeRevisions(t *testing.T) {
	m, events := &mirror{keys: new(keyTree)}, watchMessage(3, 3, 4, 5).Events
	events[1].Kv.Key, events[2].Type = []byte("other"), mvccpb.Event_DELETE
	var got []string
	m.apply(events, func(more bool) bool {
		got = append(got, fmt.Sprint(m.revision, m.keys.Len(), more))
		return true
	})
	if want := []string{"3 2 true", "4 1 true", "5 2 false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnObserverYieldsEachLeaderOnceAndIgnoresOtherKeys(t *testing.T) {
	out := watchMessage(3, 4, 5, 6, 7)
	for i, key := range []string{"e/0", "e/nested/1", "e/2", "e/3", "e/2"} {
		kv := out.Events[i].Kv
		kv.Key, kv.Lease, kv.CreateRevision = []byte(key), int64(i), kv.ModRevision
	}
	out.Events[4].Type = mvccpb.Event_DELETE
	m := newStub(t, time.Minute, script{"Range": {readAt(2), readAt(2), forbid}, "Watch": {emit(watchCreated, out, watchCancelled)}})
	for range m.Observe(t.Context(), "e") {
		break // The runtime panics if the iterator goes on.
	}
	var got []string
	for leader, err := range m.Observe(t.Context(), "e") {
		got = append(got, fmt.Sprint(leader, errors.Is(err, ErrDenied)))
	}
	if want := []string{"<nil> false", "&{ e/2 5} false", "&{ e/3 6} false", "<nil> true"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAWatchThatEndsLeavesTheOthersRunning(t *testing.T) {
	c := idleClient(t)
	s, isOpen := idleStream(c), true
	s.cancel = func() { isOpen = false }
	first, second := c.addWatch(span{}, 2), c.addWatch(span{}, 2)
	first.close()
	s.receive(watchMessage(3)) // It was in flight.
	if !isOpen || len(second.batches) != 0 {
		t.Error("the stream is closed, or the event has reached another watch")
	}
	newer := idleStream(c)
	if second.close(); isOpen || c.watches.stream != newer {
		t.Error("the last watch has left its stream open, or has detached another stream")
	}
}

func TestANewWatchGetsANewStreamOnlyAfterARejectionAndALogin(t *testing.T) {
	for _, test := range []struct{ hasRejected, hasLoggedIn bool }{{true, true}, {true, false}, {false, true}} {
		c := idleClient(t)
		c.timeout, c.links.searches[classWatches] = time.Hour, &search{} // It never ends.
		old := idleStream(c)
		if old.hasRejected = test.hasRejected; test.hasLoggedIn {
			c.token.value.Store(new("token"))
		}
		if isNew := c.addWatch(span{}, 0).stream != old; isNew != (test.hasRejected && test.hasLoggedIn) {
			t.Errorf("with %+v, new is %t", test, isNew)
		}
	}
}

func TestALoopGetsNothingAfterItsEnd(t *testing.T) {
	m := newStub(t, time.Minute, script{"Range": {readAt(2)}, "Watch": {emit(watchCreated, watchMessage(3), watchMessage(4))}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for event := range m.Changes(ctx, "", 2) {
		time.Sleep(20 * time.Millisecond) // The next event is queued meanwhile.
		if cancel(); event.Revision == 4 {
			t.Error("an event was delivered after the end of the context")
		}
	}
	view, err := m.View(t.Context(), "")
	wantKind(t, err, nil)
	for range view.Changes(t.Context()) {
		break // The runtime panics if the iterator goes on.
	}
}

// A watch at a future revision would stop the heartbeats of all watches on its stream.
func TestACursorNeverStartsBeyondTheCluster(t *testing.T) {
	cur := &cursor{revision: 8}
	wantKind(t, newStub(t, time.Minute, script{"Range": {readAt(5)}}).findTarget(t.Context(), cur), nil)
	if cur.revision != 5 || cur.target != 5 {
		t.Errorf("the position is %d, and the target is %d", cur.revision, cur.target)
	}
}

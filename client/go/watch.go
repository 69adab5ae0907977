package pawl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// watches multiplexes all of a client's watches on one stream, until that stream rejects a
// watch: see addWatch. When a stream fails, its watches end, and each cursor then adds a new
// watch.
type watches struct {
	mu     sync.Mutex   // also guards all streams
	stream *watchStream // the stream for new watches; nil if it would have no watches
}

// A watchStream is one Watch RPC, together with the watches that were requested on it.
type watchStream struct {
	*watches
	cancel      context.CancelFunc
	token       *string // the client's authentication token when the stream was opened
	hasRejected bool    // The member has rejected a watch, perhaps because of that token.
	byID        map[int64]*watch
	requested   int64 // the number of create requests; the n-th one has the id n
	created     int64 // the number of responses to them
	outbox      []*pb.WatchRequest
	wake        signal // The outbox has grown.
}

type watch struct {
	stream  *watchStream
	id      int64
	batches chan batch   // is closed when the watch has ended
	err     error        // may be read after batches is closed
	bytes   atomic.Int64 // the total size of the queued batches
}

// A batch is a message for one watch.
type batch struct {
	isCreated bool
	revision  int64           // the new position; with isCreated, the revision of the member
	events    []*mvccpb.Event // whole revisions
	bytes     int64
	at        time.Time // when the message arrived
}

// A watch whose consumer is this far behind is removed, so that it cannot block the stream.
const (
	batchesMax    = 256
	batchBytesMax = 4 << 20
)

// allWatches is the watch ID in a heartbeat.
const allWatches = -1

var (
	errAddAgain   = errors.New("the watch must be re-created") // is not a failure
	errWatchEnded = errors.New("the server cancelled the watch")
)

// addWatch watches a span after a revision. The caller must close the watch.
func (c *Client) addWatch(keys span, after int64) *watch {
	ws, token := &c.watches, c.token.value.Load()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	// A stream keeps the token with which it was opened, and that token may have expired.
	// clientv3 hides its token, so it is assumed to have changed.
	if s := ws.stream; s != nil && s.hasRejected {
		if hasNewToken := s.token != token || c.usesEtcd; hasNewToken {
			ws.stream = nil // The old stream stays open, so a rejection does not interrupt its other watches.
		}
	}
	if ws.stream == nil {
		ctx, cancel := context.WithCancel(c.ctx)
		ws.stream = &watchStream{watches: ws, cancel: cancel, token: token, byID: map[int64]*watch{}, wake: newSignal()}
		go ws.stream.run(ctx, c)
	}
	s := ws.stream
	s.requested++
	w := &watch{stream: s, id: s.requested, batches: make(chan batch, batchesMax)}
	s.byID[w.id] = w
	s.post(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		WatchId: w.id, Key: keys.key, RangeEnd: keys.end, StartRevision: after + 1,
	}}})
	return w
}

func (w *watch) close() {
	w.stream.mu.Lock()
	defer w.stream.mu.Unlock()
	w.stream.remove(w.id, ErrClosed)
}

func (s *watchStream) run(ctx context.Context, c *Client) {
	f := stream(ctx, c, classWatches, pb.Watch_Watch_FullMethodName, s.send, s.receive)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeAll(f.err)
}

func (s *watchStream) post(in *pb.WatchRequest) {
	s.outbox = append(s.outbox, in)
	s.wake.raise()
}

func (s *watchStream) send(to grpc.ClientStream) {
	for s.wake.wait(to.Context()) {
		s.mu.Lock()
		requests := s.outbox
		s.outbox = nil
		s.mu.Unlock()
		for _, in := range requests {
			_ = to.SendMsg(in)
		}
	}
}

func (s *watchStream) receive(out *pb.WatchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := batch{isCreated: out.Created, revision: out.Header.GetRevision(), events: out.Events, at: time.Now()}
	if out.Created {
		s.created++
	}
	switch {
	case out.Created && out.Canceled: // A rejection has no ID, but these responses arrive in request order.
		s.hasRejected = true
		s.remove(s.created, errors.New(out.CancelReason))
	case out.Canceled && out.CompactRevision != 0:
		s.remove(out.WatchId, fmt.Errorf("%w: required revision has been compacted (compact revision %d)", ErrCompacted, out.CompactRevision))
	case out.Canceled && isAboutLogin(out.CancelReason):
		s.hasRejected = true
		s.remove(out.WatchId, errors.New(out.CancelReason))
	case out.Canceled:
		s.remove(out.WatchId, fmt.Errorf("%w: %s", errWatchEnded, out.CancelReason))
	case out.WatchId == allWatches:
		for id := range s.byID {
			if id <= s.created { // Progress applies only to the watches that the member has created.
				s.deliver(id, b)
			}
		}
	default:
		for _, event := range out.Events {
			b.revision = event.Kv.ModRevision
			b.bytes += int64(len(event.Kv.Key) + len(event.Kv.Value))
		}
		s.deliver(out.WatchId, b)
	}
}

// isAboutLogin reports whether a watch was canceled because its token has become invalid.
func isAboutLogin(reason string) bool {
	return strings.Contains(reason, rpctypes.ErrInvalidAuthToken.Error()) || strings.Contains(reason, rpctypes.ErrAuthOldRevision.Error())
}

func (s *watchStream) deliver(id int64, b batch) {
	w := s.byID[id]
	if w == nil {
		return
	}
	isFarBehind := len(w.batches) == batchesMax || w.bytes.Load() > batchBytesMax
	if isFarBehind {
		s.remove(id, errAddAgain)
		return
	}
	w.bytes.Add(b.bytes)
	w.batches <- b // This cannot block, since only the holder of s.mu sends.
}

// remove ends a watch. After the last watch it also closes the stream, which would receive no
// heartbeats.
func (s *watchStream) remove(id int64, err error) {
	w := s.byID[id]
	if w == nil {
		return
	}
	w.err = err
	close(w.batches)
	delete(s.byID, id)
	s.post(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
	if len(s.byID) == 0 {
		s.cancel()
		if s.watches.stream == s {
			s.watches.stream = nil
		}
	}
}

func (s *watchStream) removeAll(err error) {
	for id := range s.byID {
		s.remove(id, err)
	}
}

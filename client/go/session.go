package pawl

import (
	"context"
	"errors"
	"math/bits"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A session lets the cluster recognize the attempts of one write by their sequence number, and
// execute only the first. See docs/develop/exactly-once.md.
type session struct {
	lease *lease
	name  string
}

const slotCount = 64

// slots allocates sequence numbers. Each write in flight needs a separate slot, which is its
// sequence number modulo slotCount.
type slots struct {
	busy semaphore

	mu    sync.Mutex
	used  uint64 // has a bit for each slot in use
	count uint64 // the total number of writes
}

// take returns a new sequence number in the lowest free slot.
func (s *slots) take(ctx context.Context) (uint64, error) {
	if err := s.busy.take(ctx); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := uint64(bits.TrailingZeros64(^s.used))
	s.used |= 1 << slot
	s.count++
	return s.count*slotCount + slot, nil
}

func (s *slots) free(sequence uint64) {
	s.mu.Lock()
	s.used &^= 1 << (sequence % slotCount)
	s.mu.Unlock()
	s.busy.release()
}

// openSession returns the session of the client, and opens one if there is none.
func (c *Client) openSession(ctx context.Context) (*session, error) {
	if s := c.session.value.Load(); s != nil && s.lease.err() != nil {
		c.session.forget(s)
	}
	return c.session.get(ctx, c.opening, func() (*session, error) {
		var sentAt time.Duration
		out, err := call[openResponse](ctx, c, request{
			method:  "/pawl.v1.Session/Open",
			in:      &pb.LeaseGrantRequest{TTL: seconds(2*c.timeout) + 10},
			prepare: recordSendTime(&sentAt),
		})
		if err != nil {
			return nil, err
		}
		// The lease is left to expire: the session may still show whether a write was applied.
		lease := c.keep(out.Lease, validity(out.TTL), sentAt, true)
		lease.startClock()
		return &session{lease, out.Session}, nil
	})
}

// write calls a method of the KV service with exactly-once semantics. The write is fenced if w
// has a token.
func write[T any, R response[T]](ctx context.Context, w *writer, method string, in any) (*T, error) {
	c := w.client
	r := request{method: "/pawl.v1.KV/" + method, in: in, metadata: w.fence, deadline: time.Now().Add(c.timeout), isWrite: true, prepare: w.check}
	if err := w.check(); err != nil {
		return nil, err
	}
	steps, cancel := context.WithTimeout(ctx, c.timeout) // limits the steps before the write
	defer cancel()
	sequence, err := c.slots.take(steps)
	if err != nil {
		return nil, w.notSent(err)
	}
	defer c.slots.free(sequence)

	for isFirst := true; ; isFirst = false {
		r := r // Copy the original request, which has no session metadata.
		s, err := c.openSession(steps)
		switch {
		case err == nil:
			r.metadata = append([]string{"pawl-session", s.name, "pawl-sequence", strconv.FormatUint(sequence, 10)}, w.fence...)
		case errors.Is(err, errResourceExhausted): // A full cluster grants no lease, but accepts deletes.
			r.isOnce = true
			if w.fence == nil { // etcd's method would accept a write whose token a proxy has dropped.
				r.method = "/etcdserverpb.KV/" + method
			}
		default:
			return nil, w.notSent(err)
		}
		out, err := call[T, R](ctx, c, r)
		if w.lock != nil && isNamed(err, "FENCED") {
			w.lock.lease.end(errRejected)
		}
		// ErrMaybeApplied never matches an error name, so such a write is not resent: a new
		// session could apply it again.
		if s == nil || !isNamed(err, "SESSION_ENDED", "SEQUENCE_TOO_OLD", "SEQUENCE_REUSED") {
			return out, err
		}
		s.lease.end(errDisowned) // The write gets one more try, in a new session.
		if !isFirst {
			return nil, err
		}
	}
}

// check returns ErrFenced if w belongs to a lock that is no longer held.
func (w *writer) check() error {
	if w.lock != nil {
		if err := w.lock.err(); err != nil {
			return because(ErrFenced, err)
		}
	}
	return nil
}

// notSent returns the error for a write that failed before it was sent.
func (w *writer) notSent(err error) error {
	if fenced := w.check(); fenced != nil {
		return fenced
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return because(ErrUnavailable, err)
	}
	return because(ErrNotApplied, err)
}

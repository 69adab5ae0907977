package pawl

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	defaultTTL  = 10 * time.Second
	counterBits = 24 // the low bits of a lease ID; the remaining bits are the block number
	blockMax    = 1<<(63-counterBits) - 1
	renewalsMax = 1000 // the maximum number of leases in one renewal call
	// renewalLimitMin is long enough for an attempt on a follower to outlast a leader election.
	renewalLimitMin = 600 * time.Millisecond
	// inFlightMax limits the number of concurrent lock requests, and of concurrent releases. If
	// thousands ran at once on a slow machine, all of them would time out and be retried.
	inFlightMax = 64
)

// leases holds all leases of a client. See "Leases" in docs/internals/lock-protocol.md. All times
// come from now().
type leases struct {
	// block has the high bits of all IDs; one Subscribe stream covers a whole block. The first
	// grant chooses it, so that copies of an unused client differ. It is constant afterwards.
	block     int64
	wake      signal // wakes renewLeases
	queueing  semaphore
	revoking  semaphore
	revokedAt atomic.Int64 // when a member last confirmed a revocation

	mu            sync.Mutex
	byID          map[int64]*lease
	counter       int64         // the counter part of the last ID
	wakeAt        time.Duration // when renewLeases runs next
	isSubscribed  bool          // The subscribe goroutine is running.
	lastMessageAt time.Duration // when the last message arrived on a stream whose initial list is complete
	listed        int64         // the listed_revision of the current stream, or 0
}

// A lease belongs to a lock, a registered key or the session. It is renewed until its context
// is cancelled, and is then revoked. A lease that has ended is never revived.
type lease struct {
	client  *Client
	id      int64
	ttl     time.Duration // how long the lease counts as valid after a renewal was sent
	ctx     context.Context
	end     context.CancelCauseFunc
	changed signal // raised when the lease is renewed or becomes invalid, or its lock is granted or released

	isInUse   atomic.Bool             // The program has received the lease's Lock, and has not released it.
	interrupt context.CancelCauseFunc // cancels the context of that Lock; set before isInUse

	done      chan struct{} // closed after the revocation
	revokeErr error         // may be read after done is closed

	// leases.mu guards the other fields.
	renewedAt  time.Duration
	retryAt    time.Duration // No renewal starts before this time.
	isRenewing bool          // A renewal is in flight, and the other renewal fields do not change.
	isTimed    bool          // The lease can expire on the local clock: see startClock.
	keyState   *keyState     // nil unless the lease belongs to a lock
}

var (
	errExpired     = fmt.Errorf("%w: the lease could not be renewed within its TTL", ErrLockLost)
	errLeaseGone   = fmt.Errorf("%w: the lease expired or was revoked", ErrLockLost)
	errUnconfirmed = fmt.Errorf("%w: timed out confirming that the lock key still exists", ErrLockLost)
	errKeyGone     = fmt.Errorf("%w: the lock key was deleted", ErrLockLost)
	errRejected    = fmt.Errorf("%w: the cluster rejected the fencing token", ErrLockLost)
	// errDisowned ends a lease without revoking it, because a copy of this process may be using it.
	errDisowned = fmt.Errorf("%w: the lease may belong to another process", ErrLockLost)
)

// recordSendTime returns a request.prepare that stores when the last attempt was sent.
func recordSendTime(sentAt *time.Duration) func() error {
	return func() error {
		*sentAt = now()
		return nil
	}
}

// randomBlock mixes in the time, because copies of a process can share even the state of crypto/rand.
func randomBlock() int64 {
	var b [8]byte
	_, _ = cryptorand.Read(b[:]) // This never returns an error.
	return 1 + int64((binary.BigEndian.Uint64(b[:])^uint64(time.Now().UnixNano()))%blockMax)
}

func (ls *leases) nextID() int64 {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.block == 0 {
		ls.block = randomBlock()
	}
	for {
		ls.counter = (ls.counter + 1) % (1 << counterBits)
		if id := ls.block<<counterBits | ls.counter; ls.byID[id] == nil {
			return id
		}
	}
}

// grant returns a new lease in the client's block.
func (c *Client) grant(ctx context.Context, ttl, delay time.Duration) (*lease, error) {
	var sentAt time.Duration
	r := request{method: pb.Lease_LeaseGrant_FullMethodName, prepare: recordSendTime(&sentAt), deadline: time.Now().Add(c.timeout)}
	r.metadata = []string{"pawl-exact-ttl", "true"}
	for {
		r.in = &pb.LeaseGrantRequest{ID: c.leases.nextID(), TTL: seconds(ttl) + seconds(delay)}
		out, err := call[pb.LeaseGrantResponse](ctx, c, r)
		if err == nil {
			return c.keep(out.ID, validity(out.TTL-seconds(delay)), sentAt, delay > 0), nil
		}
		if !isNamed(err, "LEASE_EXIST") {
			return nil, err
		}
	}
}

// keep starts renewing a lease whose grant was sent at sentAt. If letExpire is set, the lease
// is not revoked if it is lost after its clock has started.
func (c *Client) keep(id int64, ttl, sentAt time.Duration, letExpire bool) *lease {
	l := &lease{client: c, id: id, ttl: ttl, renewedAt: sentAt, changed: newSignal(), done: make(chan struct{})}
	l.ctx, l.end = context.WithCancelCause(context.Background())

	ls := &c.leases
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.check(now())
	if l.ctx.Err() != nil { // Close may already be waiting. The lease has no key, so it can be left to expire.
		close(l.done)
		return l
	}
	ls.byID[id] = l
	if sentAt+ttl/3 < ls.wakeAt {
		ls.wake.raise()
	}
	context.AfterFunc(l.ctx, func() {
		cause := context.Cause(l.ctx)
		ls.mu.Lock()
		wasLostInUse := l.isTimed && errors.Is(cause, ErrLockLost)
		ls.mu.Unlock()
		mustExpire := cause == errDisowned || (letExpire && wasLostInUse)
		if !mustExpire && l.awaitRelease() {
			l.revokeErr = c.revoke(id)
		}
		ls.mu.Lock()
		delete(ls.byID, id)
		ls.mu.Unlock()
		close(l.done)
	})
	return l
}

// awaitRelease reports whether the program has stopped using an ended lease within the call
// timeout. The key of a lost lock may still exist, and then keeps the next holder waiting.
func (l *lease) awaitRelease() bool {
	ctx, cancel := context.WithTimeout(l.client.ctx, l.client.timeout)
	defer cancel()
	for l.isInUse.Load() && l.changed.wait(ctx) {
	}
	return !l.isInUse.Load()
}

func (l *lease) validUntil() time.Duration { return l.renewedAt + l.ttl }

// check ends the lease if it has expired at time t, or if the client has terminated. A closed
// client only asks the holder of a lock to stop. The caller must hold leases.mu.
func (l *lease) check(t time.Duration) {
	switch cause := context.Cause(l.client.ctx); {
	case l.isTimed && t >= l.validUntil():
		l.end(errExpired)
	case l.isTimed && l.keyState != nil && t >= l.confirmedUntil():
		l.end(errUnconfirmed)
	case cause == ErrClosed && l.isInUse.Load():
		l.interrupt(ErrReleased)
	case cause == ErrClosed:
		l.end(ErrReleased)
	case cause != nil:
		l.end(because(ErrLockLost, cause))
	}
}

// remaining returns how much longer the lease is valid, and the reason if it has ended. It
// reads the clock directly, because timers fire late in a process that was paused.
func (l *lease) remaining() (time.Duration, error) {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	t := now()
	l.check(t)
	return l.validUntil() - t, context.Cause(l.ctx)
}

func (l *lease) err() error {
	_, err := l.remaining()
	return err
}

// startClock makes the lease end when its TTL passes without a renewal. A waiter's lease does
// not expire locally, so the waiter keeps its queue position during an outage.
func (l *lease) startClock() {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	l.isTimed = true
}

// release ends the lease. It returns false if the lease was already lost.
func (l *lease) release() bool {
	l.isInUse.Store(false)
	l.changed.raise()
	_ = l.err() // An expired lock counts as lost, even if no timer has fired yet.
	l.end(ErrReleased)
	return context.Cause(l.ctx) == ErrReleased
}

// releaseAndWait is like release, but also waits for the revocation, unless the lease was
// already lost.
func (l *lease) releaseAndWait(ctx context.Context) error {
	if !l.release() {
		return nil
	}
	select {
	case <-l.done:
		return l.revokeErr
	case <-ctx.Done():
		return reason(ctx)
	}
}

// giveUp ends a lease, and waits up to one attempt timeout for the revocation. After that, the
// revocation continues in the background.
func (l *lease) giveUp() {
	ctx, cancel := context.WithTimeout(context.Background(), l.client.timeout/3)
	defer cancel()
	_ = l.releaseAndWait(ctx) // If that fails, the lease expires.
}

// renewLeases is the loop that renews all leases and ends those that have expired. It never
// waits for the network.
func (c *Client) renewLeases() {
	for c.links.ctx.Err() == nil {
		due, wakeAt := c.leases.plan()
		for _, batch := range batches(due) {
			go c.renew(batch)
		}
		select {
		case <-time.After(wakeAt - now()):
		case <-c.leases.wake:
		case <-c.links.ctx.Done():
		}
	}
}

// plan checks all leases. It returns those to renew now, most urgent first, and the time of the
// next iteration.
func (ls *leases) plan() (due []*lease, wakeAt time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	t, isAnyDue := now(), false
	ls.wakeAt = t + time.Second // Go's timers stop while the machine is suspended.
	for _, l := range ls.byID {
		l.check(t)
		if l.ctx.Err() != nil {
			continue
		}
		if t < l.validUntil() {
			ls.wakeAt = min(ls.wakeAt, l.validUntil())
		} else {
			l.changed.raise()
		}
		if l.isTimed && l.keyState != nil {
			ls.wakeAt = min(ls.wakeAt, l.confirmedUntil())
		}
		if l.isRenewing {
			continue
		}
		if dueAt := max(l.renewedAt+l.ttl/3, l.retryAt); t < dueAt {
			ls.wakeAt = min(ls.wakeAt, dueAt)
		} else {
			isAnyDue = true
		}
		if t >= max(l.renewedAt+l.ttl/6, l.retryAt) {
			// Renew the lease early, so that renewals are batched into few calls.
			due = append(due, l)
		}
	}
	if !isAnyDue {
		return nil, ls.wakeAt
	}
	for _, l := range due {
		l.isRenewing = true
	}
	slices.SortFunc(due, func(a, b *lease) int { return cmp.Compare(a.validUntil(), b.validUntil()) })
	return due, ls.wakeAt
}

// renewalLimit returns the timeout for one attempt to renew l.
func (l *lease) renewalLimit() time.Duration {
	return max(min(l.ttl/3, l.client.timeout), renewalLimitMin)
}

// batches splits leases into renewal calls, preserving their order. After a failed attempt, a
// lease is batched only with leases that have a similar attempt timeout, so that a lease with a
// short TTL cannot starve it.
func batches(due []*lease) (all [][]*lease) {
	var fresh []*lease
	// failed is indexed by the bit length of the timeout, so the timeouts in a group differ at most
	// twofold.
	var failed [64][]*lease
	for _, l := range due {
		if hasFailed := l.retryAt > l.renewedAt; hasFailed {
			group := bits.Len64(uint64(l.renewalLimit()))
			failed[group] = append(failed[group], l)
		} else {
			fresh = append(fresh, l)
		}
	}
	all = slices.Collect(slices.Chunk(fresh, renewalsMax))
	for _, group := range failed {
		all = slices.AppendSeq(all, slices.Chunk(group, renewalsMax))
	}
	return all
}

// renew makes one attempt to renew some leases.
func (c *Client) renew(batch []*lease) {
	in, out, limit := &renewRequest{}, &renewResponse{}, batch[0].renewalLimit()
	for _, l := range batch {
		in.Leases = append(in.Leases, l.id)
		limit = min(limit, l.renewalLimit())
	}
	var sentAt time.Duration
	f := c.attempt(c.links.ctx, classLeases, limit, func(ctx context.Context, l *link, token *string) *failure {
		sentAt = now()
		return c.invoke(ctx, l, "/pawl.v1.Lease/Renew", in, out, c.metadata(token), limit)
	})

	c.leases.mu.Lock()
	defer c.leases.mu.Unlock()
	t, jitter := now(), rand.Float64()
	for i, l := range batch {
		l.isRenewing = false
		isUnknown := f != nil || i >= len(out.TTLs) || out.TTLs[i] < 0
		switch {
		case f != nil && errors.Is(f.err, errUnresponsive):
			// The time spent waiting for that member serves as the backoff.
			l.retryAt = t
		case isUnknown:
			l.retryAt = t + time.Duration(jitter*float64(min(l.ttl/20, 250*time.Millisecond)))
		case out.TTLs[i] == 0:
			l.end(errLeaseGone)
		default:
			l.extend(sentAt, t)
		}
	}
	c.leases.wake.raise()
}

// extend records a renewal whose response arrived at t. The caller must hold leases.mu.
func (l *lease) extend(sentAt, t time.Duration) {
	l.check(t)
	l.renewedAt = sentAt
	l.changed.raise()
}

// revoke revokes a lease. Time spent queued behind other revocations does not count towards the
// timeout as long as they succeed, so Close can release any number of locks.
func (c *Client) revoke(id int64) error {
	ls, start := &c.leases, now()
	_ = ls.revoking.take(context.Background()) // This fails only if the context is done.
	defer ls.revoking.release()
	err := ErrUnavailable
	progressAt := max(start, time.Duration(ls.revokedAt.Load()))
	if left := progressAt + c.timeout - now(); left > c.timeout/8 {
		_, err = call[pb.LeaseRevokeResponse](context.Background(), c, request{
			method:    pb.Lease_LeaseRevoke_FullMethodName,
			in:        &pb.LeaseRevokeRequest{ID: id},
			deadline:  time.Now().Add(left),
			isCleanup: true,
		})
	}
	switch {
	case err == nil, isNamed(err, "LEASE_NOT_FOUND"):
		ls.revokedAt.Store(int64(now()))
		return nil
	case errors.Is(err, ErrUnavailable):
		return fmt.Errorf("%w: could not confirm that the lease was revoked: %v", ErrMaybeApplied, err)
	}
	return err
}

// seconds converts d to whole seconds, rounding up.
func seconds(d time.Duration) int64 { return int64(d/time.Second + min(d%time.Second, 1)) }

// durationMax limits the call timeout and the local validity of a lease, so that sums of them and
// now() cannot overflow.
const durationMax = 10 * 365 * 24 * time.Hour

// validity converts a TTL in seconds to the time for which its lease counts as valid.
func validity(ttl int64) time.Duration {
	return time.Duration(min(ttl, seconds(durationMax))) * time.Second
}

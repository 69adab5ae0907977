package pawl

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
)

// A keyStatus is the status of a lease's key in a lock's queue.
//
//	             Acquire              report "holds"
//	keyUnqueued --------> keyWaiting ---------------> keyGranted
//
// Each Acquire response selects one of these states, so a free lock is granted immediately. A
// deletion of the key ends the lease.
type keyStatus int

const (
	keyUnqueued keyStatus = iota // Acquire has not returned a key.
	keyWaiting                   // The key is in the queue, and no grant has arrived.
	keyGranted                   // The key holds the lock.
)

// A keyState is what the client knows about a lease's key in a lock's queue. The Acquire
// response and the Subscribe reports can arrive in any order: see "Subscribe" in
// docs/internals/lock-protocol.md.
type keyState struct {
	reports     map[int64]*lockReport // the current stream's reports, by token
	name, key   string                // of the lock, and of this request in its queue
	token       int64                 // 0 until Acquire has responded
	holderToken int64
	queuedAt    time.Duration // when the Acquire response arrived
	status      keyStatus
}

// expectReports marks l as the lease of a lock. It must be called before Acquire.
func (l *lease) expectReports(name string) {
	ls := &l.client.leases
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.keyState = &keyState{name: name, reports: map[int64]*lockReport{}}
	if !ls.isSubscribed {
		ls.isSubscribed = true
		go l.client.subscribe()
	}
}

// queued records the Acquire response. If the token differs from that of an earlier response, it
// ends the lease instead, so that the waiter starts again with a new one.
func (l *lease) queued(out *acquireResponse) {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	p := l.keyState
	if p.token != 0 && p.token != out.Token {
		l.end(errDisowned)
		return
	}
	p.key, p.token, p.holderToken = string(out.Key), out.Token, out.HolderToken
	switch {
	case out.Acquired:
		p.status = keyGranted
	case out.Token != 0:
		p.status = keyWaiting
	default: // A TryOnly request for a lock that is held gets no key.
		p.status = keyUnqueued
	}
	p.queuedAt = now()
	l.applyReport()
}

// confirmedUntil returns when the latest confirmation of the lock key expires. A renewal is not
// a confirmation, because breaking a lock does not revoke its lease. The caller must hold
// leases.mu.
func (l *lease) confirmedUntil() time.Duration {
	return max(l.keyState.queuedAt, l.client.leases.lastMessageAt) + l.ttl + l.client.idleTimeout()
}

// needsConfirmation reports whether l is still active, but the confirmation of its key is about
// to expire.
func (l *lease) needsConfirmation() bool {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	return l.ctx.Err() == nil && l.confirmedUntil()-now() < l.ttl/3
}

// hold returns the lock and starts its expiry clock, if the lock is granted and neither the
// lease nor the confirmation is about to expire, as they may be after a pause or an outage.
func (l *lease) hold() (_ *Lock, isGranted bool) {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	p := l.keyState
	isAboutToEnd := min(l.validUntil(), l.confirmedUntil())-now() < l.ttl/3
	if p.status != keyGranted || l.ctx.Err() != nil || isAboutToEnd {
		return nil, p.status == keyGranted
	}
	l.isTimed = true
	lock := &Lock{lease: l, key: p.key, token: p.token, holderToken: p.holderToken}
	lock.writer = writer{l.client, fence(p.key, p.token), lock}
	lock.ctx, l.interrupt = context.WithCancelCause(l.ctx)
	l.isInUse.Store(true)
	return lock, true
}

// isQueued reports whether l belongs to a lock, and Acquire has responded. The caller must hold
// leases.mu.
func (l *lease) isQueued() bool { return l.keyState != nil && l.keyState.status != keyUnqueued }

// applyReport marks l's lock key, if it has one, as granted or deleted, according to the stored
// report. The caller must hold leases.mu.
func (l *lease) applyReport() {
	p := l.keyState
	if !l.isQueued() {
		return
	}
	switch report := p.reports[p.token]; {
	case report == nil:
		if isMissingFromList := p.token <= l.client.leases.listed; isMissingFromList {
			l.end(errKeyGone)
		}
	case report.Ended && len(report.Reason) == 0:
		l.end(errKeyGone)
	case report.Ended:
		l.end(fmt.Errorf("%w: %s", ErrLockLost, report.Reason))
	case report.Holds && p.status == keyWaiting:
		p.status, p.holderToken = keyGranted, report.HolderToken
		l.changed.raise()
	}
}

// subscribe keeps a Subscribe stream open. It returns if the stream fails while the client has
// no locks.
func (c *Client) subscribe() {
	send := func(s grpc.ClientStream) {
		_ = s.SendMsg(&subscribeRequest{Block: c.leases.block})
		_ = s.CloseSend()
	}
	for failures := 1; c.links.ctx.Err() == nil; failures++ {
		if isNeeded := c.leases.forgetReports(); !isNeeded {
			return
		}
		start := time.Now()
		f := stream(c.links.ctx, c, classLeases, "/pawl.v1.Lock/Subscribe", send, c.leases.receive)
		isPermanentlyDenied := f.kind == ErrDenied && !f.mayRetry && !c.isTransient(f.err)
		if isPermanentlyDenied {
			c.leases.failWaiters(because(f.kind, f.err))
		}
		if time.Since(start) > c.timeout {
			failures = 0
		}
		sleep(c.links.ctx, c.backoffAfter(f.err, failures, c.timeout/3))
	}
}

// forgetReports prepares for a new stream, and returns whether any lock needs one.
func (ls *leases) forgetReports() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.listed, ls.isSubscribed = 0, false
	for _, l := range ls.byID {
		if l.keyState != nil {
			clear(l.keyState.reports)
			ls.isSubscribed = true
		}
	}
	return ls.isSubscribed
}

func (ls *leases) receive(out *subscribeResponse) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, report := range out.Reports {
		if l := ls.byID[report.Lease]; l != nil && l.keyState != nil {
			l.keyState.reports[report.Token] = report
			l.applyReport()
		}
	}
	if out.ListedRevision != 0 {
		ls.listed = out.ListedRevision
		for _, l := range ls.byID {
			l.applyReport()
			l.changed.raise() // A grant may wait for this confirmation.
		}
	}
	if ls.listed != 0 {
		ls.lastMessageAt = now()
	}
}

// failWaiters fails the pending lock requests if a stream was rejected before its initial list
// was complete, since no grant could reach them.
func (ls *leases) failWaiters(err error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.byID {
		isWaiter := l.isQueued() && !l.isTimed
		if isWaiter && ls.listed == 0 {
			l.end(err)
		}
	}
}

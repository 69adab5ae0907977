package pawl

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
)

// A place is the key of a lease in the queue of a lock. The response of Acquire and
// the reports of Subscribe arrive in any order: see "Subscribe" in docs/lock-protocol.md.
type keyState struct {
	reports     map[int64]*lockReport // of the present stream, by token
	key         string
	token       int64 // 0 until Acquire has responded
	holderToken int64
	queuedAt    time.Duration // when Acquire has responded
	isGranted   bool
	isGone      bool // The key has ended, and explainLoss looks for the reason.
}

// reservedPrefix begins the values that pawl writes to the key of a lock.
const reservedPrefix = "pawl-lock: "

// expectReports makes l the lease of a lock. It must precede Acquire.
func (l *lease) expectReports() {
	ls := &l.client.leases
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.keyState = &keyState{reports: map[int64]*lockReport{}}
	if !ls.isSubscribed {
		ls.isSubscribed = true
		go l.client.subscribe()
	}
}

// queued records the response of Acquire.
func (l *lease) queued(out *acquireResponse) {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	p := l.keyState
	p.key, p.token, p.holderToken, p.isGranted = string(out.Key), out.Token, out.HolderToken, out.Acquired
	p.queuedAt = now()
	l.applyReport()
}

// confirmedUntil returns when the newest confirmation of the key of a lock becomes too
// old. A renewal confirms nothing, because a break leaves the lease. It needs leases.mu.
func (l *lease) confirmedUntil() time.Duration {
	return max(l.keyState.queuedAt, l.client.leases.lastMessageAt) + l.ttl + l.client.idleTimeout()
}

// needsConfirmation reports whether l goes on, but the confirmation of its key is about to expire.
func (l *lease) needsConfirmation() bool {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	return l.ctx.Err() == nil && l.confirmedUntil()-now() < l.ttl/3
}

// hold returns the lock and starts its clock, if it is granted and neither the lease
// nor the confirmation is about to end, as they may be after a pause or an outage.
func (l *lease) hold() (_ *Lock, isGranted bool) {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	p := l.keyState
	isAboutToEnd := min(l.validUntil(), l.confirmedUntil())-now() < l.ttl/3
	if !p.isGranted || l.ctx.Err() != nil || isAboutToEnd {
		return nil, p.isGranted
	}
	l.isTimed = true
	lock := &Lock{lease: l, key: p.key, token: p.token, holderToken: p.holderToken}
	lock.writer = writer{l.client, lock}
	return lock, true
}

// isQueued reports whether l belongs to a lock, and Acquire has responded. It needs leases.mu.
func (l *lease) isQueued() bool { return l.keyState != nil && l.keyState.token != 0 }

// applyReport grants or ends the place of l, if it has one. It needs leases.mu.
func (l *lease) applyReport() {
	p := l.keyState
	if !l.isQueued() || p.isGone || l.ctx.Err() != nil {
		return
	}
	report := p.reports[p.token]
	if report == nil {
		isMissingFromList := p.token <= l.client.leases.listed
		if isMissingFromList && l.isTimed { // Only a holder needs the reason.
			p.isGone = true
			go l.explainLoss(p.key)
		} else if isMissingFromList {
			l.end(errKeyGone)
		}
		return
	}
	switch {
	case report.Ended && len(report.Reason) == 0:
		l.end(errKeyGone)
	case report.Ended:
		l.end(fmt.Errorf("%w: %s", ErrLockLost, report.Reason))
	case report.Holds && !p.isGranted:
		p.isGranted, p.holderToken = true, report.HolderToken
		l.changed.raise()
	}
}

// explainLoss ends a lock whose key was deleted while no stream was open. It
// briefly asks the member that has just responded for the reason of a break.
func (l *lease) explainLoss(key string) {
	defer l.end(errKeyGone)
	timer := time.AfterFunc(min(l.client.timeout/3, l.ttl/10), func() { l.end(errKeyGone) })
	defer timer.Stop()
	in := &changesRequest{Key: []byte(key), Limit: 1}
	out, err := call[changesResponse](l.ctx, l.client, request{method: "/pawl.v1.History/Changes", in: in, class: classLeases})
	if err == nil && len(out.Changes) > 0 && out.Changes[0].Deleted {
		if text, ok := strings.CutPrefix(string(out.Changes[0].Kv.GetValue()), reservedPrefix); ok {
			l.end(fmt.Errorf("%w: %s", ErrLockLost, text))
		}
	}
}

// subscribe keeps one stream of reports open, until that fails while there is no lock.
func (c *Client) subscribe() {
	send := func(s grpc.ClientStream) {
		_ = s.SendMsg(&subscribeRequest{Block: c.leases.block})
		_ = s.CloseSend()
	}
	for failures := 1; c.ctx.Err() == nil; failures++ {
		if isNeeded := c.leases.forgetReports(); !isNeeded {
			return
		}
		start := time.Now()
		f := stream(c.ctx, c, classLeases, "/pawl.v1.Lock/Subscribe", send, c.leases.receive)
		isPermanentlyDenied := f.kind == ErrDenied && !f.mayRetry && !c.isTransient(f.err)
		if isPermanentlyDenied {
			c.leases.failWaiters(because(f.kind, f.err))
		}
		if time.Since(start) > c.timeout {
			failures = 0
		}
		sleep(c.ctx, c.backoffAfter(f.err, failures, c.timeout/3))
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

// failWaiters fails the pending lock requests if a stream was refused before its list, since no
// grant could reach them.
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

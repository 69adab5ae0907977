package pawl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/user"
	"slices"
	"sync"
	"time"
)

// A LockOption changes how a lock is acquired or held.
type LockOption func(*lockOptions)

type lockOptions struct {
	ttl, delay, timeout time.Duration
	request             acquireRequest
}

// TTL sets how long the lock outlives a holder that has crashed or cannot reach the cluster.
// The default is 10 s. It is rounded up to whole seconds.
func TTL(d time.Duration) LockOption { return func(o *lockOptions) { o.ttl = d } }

// Delay sets the lock-delay: the lock remains unavailable for d after its TTL has passed. This
// gives a failed holder's in-flight requests time to arrive at a resource that cannot check
// tokens.
func Delay(d time.Duration) LockOption { return func(o *lockOptions) { o.delay = d } }

// Timeout limits the wait for the lock. By default, only the context limits it. If no member
// responds, the last request may take up to [Config.Timeout] longer.
func Timeout(d time.Duration) LockOption { return func(o *lockOptions) { o.timeout = d } }

// Shared asks for a lock that any number of readers may hold at the same time.
// Its writes fail with [ErrFenced].
func Shared() LockOption { return func(o *lockOptions) { o.request.Shared = true } }

// Permits asks for one of n permits of a semaphore. All clients must use the same n.
func Permits(n int) LockOption { return func(o *lockOptions) { o.request.Permits = int64(n) } }

// Owner sets the text that "pawlctl locks" shows. The default is "user@host, pid N".
func Owner(text string) LockOption { return func(o *lockOptions) { o.request.Value = []byte(text) } }

var defaultOwner = sync.OnceValue(func() string {
	name := fmt.Sprint(os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname() // The owner is informational only.
	return fmt.Sprintf("%s@%s, pid %d", name, host, os.Getpid())
})

// A Lock is a lock or a leadership that was acquired. It is renewed in the
// background until it is released or lost. Its writes are fenced: the cluster
// applies them only while the lock is held, and otherwise they fail with [ErrFenced].
type Lock struct {
	writer
	lease              *lease
	ctx                context.Context // ends with the lease, or when the client is closed
	key                string
	token, holderToken int64
	isLeadership       bool
}

// Token returns the fencing token, which is higher for each new holder. Pass it
// to other stores, so that they can reject the requests of an old holder.
func (l *Lock) Token() int64 { return l.token }

// HolderToken returns the token of the oldest holder at the time of the grant.
// It differs from [Lock.Token] only for a shared lock or a semaphore.
func (l *Lock) HolderToken() int64 { return l.holderToken }

// Key returns the key of the lock in its queue.
func (l *Lock) Key() string { return l.key }

// IsHeld reports whether the lock is neither lost nor released, and its client is open. It sends
// no request. Once it has returned false, it always does.
func (l *Lock) IsHeld() bool { return l.err() == nil }

// err returns why the holder must stop, or nil.
func (l *Lock) err() error {
	_ = l.lease.err() // This checks the clock.
	return context.Cause(l.ctx)
}

// Context returns a context that is cancelled when the lock is lost or released, or the client is
// closed. Its [context.Cause] is either [ErrReleased] or an error that matches [ErrLockLost] and
// gives the reason.
func (l *Lock) Context() context.Context { return l.ctx }

// Release releases the lock, even after [Client.Close]. It returns nil at once if the lock was
// already lost. If ctx is done, the release continues in the background. If the release fails, the
// lock expires.
func (l *Lock) Release(ctx context.Context) error { return l.lease.releaseAndWait(ctx) }

// WithLock waits for a lock, calls f, and releases the lock when f returns. The context passed
// to f is cancelled when ctx is done, the lock is lost or the client is closed. WithLock returns
// f's error. If the lock was lost in the meantime, the error also matches [ErrLockLost].
func (c *Client) WithLock(ctx context.Context, name string, f func(context.Context, *Lock) error, options ...LockOption) error {
	l, err := c.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	return l.run(ctx, f)
}

// run calls f and releases the lock, even if f panics. If the lock was lost, it adds that to
// f's error.
func (l *Lock) run(ctx context.Context, f func(context.Context, *Lock) error) (err error) {
	ctx, cancel := joined(ctx, l.ctx)
	defer cancel()
	defer func() {
		l.lease.giveUp()
		if loss := context.Cause(l.lease.ctx); errors.Is(loss, ErrLockLost) && !errors.Is(err, loss) {
			err = errors.Join(loss, err)
		}
	}()
	if err := l.err(); err != nil {
		return err
	}
	return f(ctx, l)
}

// TryLock is like [Client.Lock], but fails with [ErrNotAcquired] instead of waiting.
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.Lock(ctx, name, append(slices.Clone(options), Timeout(0))...)
}

// Lock waits for a lock, which the caller must release. Waiters acquire the lock in request
// order, and keep waiting while the cluster is unavailable, full or frozen. Lock fails with
// [ErrNotAcquired] if the [Timeout] passes or ctx is done. After Lock has returned, ctx has no
// effect on the lock.
//
// Locks are not reentrant: a second call waits, even in the same goroutine.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	o := lockOptions{ttl: defaultTTL, timeout: math.MaxInt64}
	o.request = acquireRequest{Name: []byte(name), Value: []byte(defaultOwner())}
	for _, option := range options {
		option(&o)
	}
	if o.ttl <= 0 || o.delay < 0 {
		return nil, fmt.Errorf("%w: the lock TTL must be positive, and the lock-delay must not be negative", ErrNotApplied)
	}
	o.request.TryOnly = o.timeout <= 0
	o.request.QueueOnly = !o.request.TryOnly
	w := waiter{client: c, lockOptions: o, deadline: time.Now().Add(max(o.timeout, 0)), warnedAt: time.Now()}
	limited, cancel := context.WithTimeout(ctx, time.Until(w.deadline.Add(c.timeout)))
	defer cancel()
	for {
		l, err := w.wait(limited)
		switch {
		case err == nil:
			l.isLeadership = o.request.Campaign
			return l, nil
		case c.ctx.Err() != nil:
			return nil, context.Cause(c.ctx)
		case ctx.Err() != nil:
			return nil, because(ErrNotAcquired, reason(ctx))
		case err == errPositionLost && time.Now().Before(w.deadline):
			continue // with a new lease
		case err == errPositionLost, c.isTransient(err) && !o.request.TryOnly:
			return nil, because(ErrNotAcquired, err)
		default:
			return nil, err
		}
	}
}

// A waiter holds the state of one call to [Client.Lock].
type waiter struct {
	lockOptions
	client             *Client
	deadline, warnedAt time.Time
	lease              *lease // nil until it is granted
}

var (
	errPositionLost = errors.New("the lock request is no longer queued")
	errNoReports    = errors.New("the lock event stream has stalled; Acquire must be retried")
)

// wait waits for the lock, using a single lease. If it fails, it revokes the lease, so that a
// delayed duplicate of a request cannot acquire the lock.
func (w *waiter) wait(ctx context.Context) (_ *Lock, err error) {
	w.lease = nil
	defer func() {
		if err != nil && w.lease != nil {
			w.lease.giveUp()
		}
	}()
	for {
		if err := w.persist(ctx); err != nil {
			return nil, err
		}
		if l, err := w.awaitGrant(ctx); err != errNoReports {
			return l, err
		}
	}
}

// persist retries enqueue after each transient error, until the deadline.
func (w *waiter) persist(ctx context.Context) error {
	c := w.client
	for failures := len(c.links.endpoints); ; failures++ {
		switch err := w.enqueue(ctx); {
		case err == nil:
			return nil
		case isNamed(err, "LOCK_LOST", "LEASE_NOT_FOUND"):
			return errPositionLost
		case !c.isTransient(err) || ctx.Err() != nil || !time.Now().Before(w.deadline):
			return err
		case time.Since(w.warnedAt) > c.timeout/2:
			w.warnedAt = time.Now()
			slog.Warn("pawl: still waiting for a lock", "name", string(w.request.Name), "error", err)
		}
		sleep(ctx, min(c.backoff(failures, c.timeout/3), time.Until(w.deadline)))
	}
}

// enqueue grants the lease if there is none, and puts its key into the queue.
func (w *waiter) enqueue(ctx context.Context) (err error) {
	c := w.client
	if err := c.leases.queueing.take(ctx); err != nil {
		return c.notSent(err)
	}
	defer c.leases.queueing.release()
	if w.lease == nil {
		if w.lease, err = c.grant(ctx, w.ttl, w.delay); err != nil {
			return err
		}
		w.lease.expectReports(string(w.request.Name))
	}
	in := w.request
	in.Lease = w.lease.id
	out, err := call[acquireResponse](ctx, c, request{method: "/pawl.v1.Lock/Acquire", in: &in})
	if err == nil {
		w.lease.queued(out)
	}
	return err
}

// awaitGrant waits until the queued key holds the lock, and the grant can be trusted.
func (w *waiter) awaitGrant(ctx context.Context) (*Lock, error) {
	timeout := time.After(time.Until(w.deadline)) // The timer fires only once.
	hasTimedOut := false
	for {
		l, isGranted := w.lease.hold()
		switch {
		case l != nil:
			return l, nil
		case hasTimedOut && !isGranted: // A granted lock may still be waiting for a renewal.
			return nil, fmt.Errorf("%w: lock %q is already held", ErrNotAcquired, w.request.Name)
		case w.lease.needsConfirmation(): // This case is checked after each renewal.
			return nil, errNoReports
		}
		select {
		case <-w.lease.changed:
		case <-timeout:
			hasTimedOut = true
		case <-ctx.Done():
			return nil, because(ErrUnavailable, ctx.Err())
		case <-w.lease.ctx.Done():
			if err := w.lease.err(); !errors.Is(err, ErrLockLost) {
				return nil, err
			}
			return nil, errPositionLost
		}
	}
}

// A LockKey is a holder or a waiter of a lock.
type LockKey struct {
	Token int64
	Owner string // see [Owner]; in an election, the value of the candidate
	Holds bool
}

// Queue returns the holders of a lock, and then its waiters in their order.
func (c *Client) Queue(ctx context.Context, name string) ([]LockKey, error) {
	return c.inspect(ctx, &inspectRequest{Name: []byte(name)})
}

// Holder returns the oldest holder of a lock, or nil if the lock is free.
func (c *Client) Holder(ctx context.Context, name string) (*LockKey, error) {
	keys, err := c.inspect(ctx, &inspectRequest{Name: []byte(name), Limit: 1})
	if len(keys) == 0 {
		return nil, err
	}
	return &keys[0], nil
}

func (c *Client) inspect(ctx context.Context, in *inspectRequest) (keys []LockKey, err error) {
	out, err := call[inspectResponse](ctx, c, request{method: "/pawl.v1.Lock/Inspect", in: in})
	if err != nil {
		return nil, err
	}
	for _, k := range out.Keys {
		keys = append(keys, LockKey{k.Token, string(k.Owner), k.Holds})
	}
	return keys, nil
}

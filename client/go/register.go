package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A Registration is an ephemeral key, which is deleted when its process exits. If the key
// expires or is deleted, it is re-created. If another client overwrites it, it is re-created
// only after it has been deleted.
type Registration struct {
	client       *Client
	key          string
	ttl          time.Duration
	ctx          context.Context
	end          context.CancelCauseFunc
	writing      semaphore // The writes run one at a time.
	wake         signal    // wakes repair
	isRegistered condition

	mu       sync.Mutex
	value    string // the value of the last Update
	lease    *lease
	stored   KeyValue // the newest known state of the key; zero if it does not exist
	revision int64    // the revision of that state
}

// Register writes a key that is deleted when the registration or the client is closed, or ttl
// after the process dies. A ttl of 0 means 10 s. Use it with [Client.View] for service
// discovery. After Register has returned, ctx has no effect.
func (c *Client) Register(ctx context.Context, key, value string, ttl time.Duration) (*Registration, error) {
	if ttl < 0 {
		return nil, fmt.Errorf("%w: the registration TTL must not be negative", ErrNotApplied)
	}
	r := &Registration{client: c, key: key, value: value, ttl: cmp.Or(ttl, defaultTTL), writing: make(semaphore, 1), wake: newSignal()}
	r.ctx, r.end = context.WithCancelCause(c.ctx)
	err := r.grant(ctx)
	if err == nil {
		_, err = r.putIf(ctx)
	}
	if err != nil {
		r.end(ErrClosed)
		return nil, err
	}
	go func() { r.fail(r.observe()) }()
	go func() { r.fail(r.repair()) }()
	return r, nil
}

// IsRegistered reports whether the key is attached to this registration's lease, and that lease
// is valid. It sends no request.
func (r *Registration) IsRegistered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.report()
}

// OnChange adds a listener, which receives false when the key is lost, and true when it is
// registered again. See [Client.OnConnection] for the rules that apply to listeners.
func (r *Registration) OnChange(listener func(isRegistered bool)) {
	r.client.notifier.listen(&r.isRegistered, listener)
}

// Update changes the value. It fails with [ErrNotApplied] while the key is lost. When the key
// is re-created, it gets this value, even if Update failed.
func (r *Registration) Update(ctx context.Context, value string) error {
	r.mu.Lock()
	r.value = value
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, r.client.timeout)
	defer cancel()
	if err := r.writing.take(ctx); err != nil {
		return r.client.notSent(err)
	}
	defer r.writing.release()
	for r.ctx.Err() == nil {
		lease, stored, _ := r.state()
		// The revision keeps a delayed update from overwriting a later one.
		isPut, err := r.putIf(ctx,
			clientv3.Compare(clientv3.LeaseValue(r.key), "=", lease.id),
			clientv3.Compare(clientv3.ModRevision(r.key), "=", stored.ModRevision))
		if isPut || err != nil {
			return err
		}
		_, stored, _ = r.state()
		if stored.Lease != lease.id {
			return fmt.Errorf("%w: key %q is not currently registered by this client", ErrNotApplied, r.key)
		}
	}
	return context.Cause(r.ctx)
}

// Close deletes the key, unless it belongs to another client. If that fails, the key expires.
func (r *Registration) Close() error {
	r.end(ErrClosed)
	lease, _, _ := r.state()
	return lease.releaseAndWait(context.Background())
}

func (r *Registration) state() (_ *lease, stored KeyValue, value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lease, r.stored, r.value
}

// report returns whether the key is registered, and notifies the listeners and repair. The
// caller must hold r.mu.
func (r *Registration) report() bool {
	left, err := r.lease.remaining()
	isLeaseValid := err == nil && left > 0
	isOwn := r.stored.Lease == r.lease.id
	isRegistered := r.ctx.Err() == nil && isLeaseValid && isOwn
	isClosed := cmp.Or(context.Cause(r.ctx), context.Cause(r.client.ctx)) == ErrClosed
	if !isClosed {
		r.client.notifier.set(&r.isRegistered, isRegistered)
	}
	if !isRegistered {
		r.wake.raise()
	}
	return isRegistered
}

// learn records a state of the key, unless a newer one is known.
func (r *Registration) learn(stored KeyValue, revision int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if revision >= r.revision {
		r.stored, r.revision = stored, revision
		r.report()
	}
}

// grant obtains a new lease, and monitors it until the lease or r ends.
func (r *Registration) grant(ctx context.Context) error {
	lease, err := r.client.grant(ctx, r.ttl, 0)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.lease = lease
	r.mu.Unlock()
	go r.monitorLease(lease)
	return nil
}

// monitorLease reports each change in a lease's state, including its end. It releases the lease
// when r ends.
func (r *Registration) monitorLease(lease *lease) {
	stop := context.AfterFunc(r.ctx, func() { lease.release() })
	defer stop()
	for isAlive := true; isAlive; {
		isAlive = lease.changed.wait(lease.ctx)
		r.mu.Lock()
		r.report()
		r.mu.Unlock()
	}
}

// putIf puts the newest value if the conditions hold.
func (r *Registration) putIf(ctx context.Context, conditions ...clientv3.Cmp) (isPut bool, err error) {
	lease, _, value := r.state()
	put := clientv3.OpPut(r.key, value, clientv3.WithLease(clientv3.LeaseID(lease.id)))
	out, err := r.client.Txn(ctx).If(conditions...).Then(put).Else(clientv3.OpGet(r.key)).Commit()
	switch {
	case errors.Is(err, ErrResultLost), errors.Is(err, ErrComparisonFailed):
		// observe will record the key's state.
		return errors.Is(err, ErrResultLost), nil
	case isNamed(err, "LEASE_NOT_FOUND"):
		lease.end(errLeaseGone)
		return false, err
	case err != nil:
		return false, err
	case out.Succeeded:
		r.learn(KeyValue{Lease: lease.id, ModRevision: out.Header.GetRevision()}, out.Header.GetRevision())
	default:
		var stored KeyValue
		if kv := first(out.Responses[0].GetResponseRange()); kv != nil {
			stored = *kv
		}
		r.learn(stored, out.Header.GetRevision())
	}
	return out.Succeeded, nil
}

// observe records each state of the key, until r ends.
func (r *Registration) observe() error {
	m := newMirror(span{key: []byte(r.key)})
	return r.client.maintain(r.ctx, m, func(bool) bool {
		kv, _ := m.keys.Get(r.key)
		r.learn(kv, m.revision)
		return true
	})
}

// repair re-creates the key whenever it is lost.
func (r *Registration) repair() error {
	for r.wake.wait(r.ctx) {
		// If the lease no longer exists, its end wakes this loop again.
		if err := r.client.persist(r.ctx, r.recreate); err != nil && !isNamed(err, "LEASE_NOT_FOUND") {
			return err
		}
	}
	return r.ctx.Err()
}

// recreate replaces the lease if it has ended, and writes the key if it does not exist.
func (r *Registration) recreate() (err error) {
	if err := r.writing.take(r.ctx); err != nil {
		return err
	}
	defer r.writing.release()
	lease, stored, _ := r.state()
	if lease.err() != nil {
		err = r.grant(r.ctx)
	}
	isVacant := stored.ModRevision == 0
	if err == nil && isVacant {
		_, err = r.putIf(r.ctx, clientv3.Compare(clientv3.CreateRevision(r.key), "=", 0))
	}
	return err
}

// fail terminates the registration after a permanent error.
func (r *Registration) fail(err error) {
	if r.ctx.Err() == nil && r.client.ctx.Err() == nil {
		r.end(err)
		slog.Error("pawl: registration failed permanently", "key", r.key, "error", err)
	}
}

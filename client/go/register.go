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

// A Registration is a key that ends with its process. If the key expires or is
// deleted, it is put back. If another client overwrites it, it is put back only
// when it is vacant again.
type Registration struct {
	client       *Client
	key          string
	ttl          time.Duration
	ctx          context.Context
	end          context.CancelCauseFunc
	writing      semaphore // The writes run one at a time.
	wake         signal    // for repair
	isRegistered condition

	mu       sync.Mutex
	value    string // of the last Update
	lease    *lease
	stored   KeyValue // the newest known state of the key; zero if it does not exist
	revision int64    // of that state
}

// Register puts a key that ends when the registration or the client is closed,
// or ttl after the process has died. A ttl of 0 means 10 s. With [Client.View]
// this is service discovery. After Register has returned, ctx has no effect.
func (c *Client) Register(ctx context.Context, key, value string, ttl time.Duration) (*Registration, error) {
	if ttl < 0 {
		return nil, fmt.Errorf("%w: the TTL of a registration must not be negative", ErrNotApplied)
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

// IsRegistered reports whether the key has the lease of this registration, and
// that lease is valid. It sends no request.
func (r *Registration) IsRegistered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.report()
}

// OnChange adds a listener, which gets false at a loss of the key, and true when
// the key is back. [Client.OnConnection] has the rules for listeners.
func (r *Registration) OnChange(listener func(isRegistered bool)) {
	r.client.notifier.listen(&r.isRegistered, listener)
}

// Update changes the value. It fails with [ErrNotApplied] while the key is lost.
// A key that is put back gets this value, even if Update has failed.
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
			return fmt.Errorf("%w: the key %q is lost, or belongs to another client", ErrNotApplied, r.key)
		}
	}
	return context.Cause(r.ctx)
}

// Close ends the key, unless it belongs to another client. If that fails, the key expires.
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

// report returns whether the key is registered, and passes that on to the
// listeners and to repair. It needs r.mu.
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

// grant gets a new lease, and reports each of its changes until it or r ends.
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

// monitorLease reports each change of a lease, including its end. It releases the lease when r ends.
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
	case errors.Is(err, ErrResultLost), errors.Is(err, ErrComparisonFailed): // observe learns the state.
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

// observe learns each state of the key, until r ends.
func (r *Registration) observe() error {
	m := newMirror(span{key: []byte(r.key)})
	return r.client.maintain(r.ctx, m, func(bool) bool {
		r.learn(m.keys[r.key], m.revision)
		return true
	})
}

// repair puts the key back after each loss.
func (r *Registration) repair() error {
	for r.wake.wait(r.ctx) {
		// The end of the lease wakes this loop again.
		if err := r.client.persist(r.ctx, r.recreate); err != nil && !isNamed(err, "LEASE_NOT_FOUND") {
			return err
		}
	}
	return r.ctx.Err()
}

// recreate replaces a lease that has ended, and fills a vacancy.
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

// fail ends the registration after a permanent refusal.
func (r *Registration) fail(err error) {
	if r.ctx.Err() == nil && r.client.ctx.Err() == nil {
		r.end(err)
		slog.Error("pawl: a registration has ended", "key", r.key, "error", err)
	}
}

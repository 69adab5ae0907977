package pawl

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Client is a connection to one cluster. A program needs only one, for any
// number of locks, views and registered keys.
type Client struct {
	writer

	timeout        time.Duration
	user, password string
	usesEtcd       bool // Connections and logins go through Config.Etcd.

	ctx        context.Context // cancelled with ErrClosed or ErrClusterIDMismatch
	end        context.CancelCauseFunc
	closing    sync.Once
	mismatch   sync.Once
	clusterID  atomic.Uint64 // 0 until the first response
	isPawl     atomic.Bool   // A response has shown that the cluster is not etcd.
	token      shared[string]
	loggingIn  [classCount]semaphore
	logins     loginBackoff
	session    shared[session]
	opening    semaphore // held while the session is being opened
	slots      slots
	lastUpdate atomic.Pointer[update]

	links        links
	leases       leases
	watches      watches
	reachability reachability
	notifier     notifier
}

// Connect returns a client. It fails only if cfg is invalid: the first call
// connects and logs in, so a program may start before the cluster does.
func Connect(cfg Config) (*Client, error) {
	c := &Client{
		timeout:  min(cmp.Or(cfg.Timeout, 5*time.Second), durationMax),
		usesEtcd: cfg.Etcd != nil,
		opening:  make(semaphore, 1),
		slots:    slots{busy: make(semaphore, slotCount)},
		leases: leases{
			counter:  rand.Int64N(1 << counterBits),
			wake:     newSignal(),
			queueing: make(semaphore, inFlightMax),
			revoking: make(semaphore, inFlightMax),
			byID:     map[int64]*lease{},
		},
	}
	if err := c.configure(cfg); err != nil {
		return nil, fmt.Errorf("pawl: %w", err)
	}
	c.writer.client = c
	c.ctx, c.end = context.WithCancelCause(context.Background())
	c.links.ctx, c.links.close = context.WithCancel(context.Background())
	for class := range classCount {
		c.loggingIn[class] = make(semaphore, 1)
	}
	c.OnConnection(c.warnAboutOutage)
	go c.renewLeases()
	return c, nil
}

// Format implements [fmt.Formatter], so that printing a client reveals no credentials.
func (c *Client) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "pawl.Client(%p)", c) }

// configure validates cfg, and sets the credentials and the endpoints.
func (c *Client) configure(cfg Config) (err error) {
	if c.timeout < time.Millisecond {
		return fmt.Errorf("the timeout must be at least 1ms, not %v", c.timeout)
	}
	if c.usesEtcd {
		c.links.endpoints, err = etcdEndpoints(cfg.Etcd)
		return err
	}
	if c.user, c.password, err = cfg.login(); err != nil {
		return err
	}
	c.links.endpoints, err = cfg.endpoints()
	return err
}

// Close rejects further calls, cancels the client's views and pending calls, and deletes its
// registered keys. It cancels the contexts of its locks, and waits up to [Config.Timeout] for the
// program to release them. A lock that is still held is then logged, and is renewed until it is
// released or the process exits. The connections are closed after the last lock.
//
// If the cluster confirms no release for Config.Timeout, the remaining keys expire. The error is
// always nil.
func (c *Client) Close() error {
	c.closing.Do(func() {
		all := c.terminate(ErrClosed)
		go c.finish(all)
		ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
		defer cancel()
		for _, l := range all {
			select {
			case <-l.ctx.Done():
			case <-ctx.Done():
			}
			if l.ctx.Err() == nil {
				slog.Error("pawl: the client is closed, but a lock stays held until the program releases it", "name", l.keyState.name)
			} else {
				<-l.done
			}
		}
	})
	return nil
}

// endAfterMismatch terminates a client that has reached another cluster.
func (c *Client) endAfterMismatch(err error) {
	for _, l := range c.terminate(err) {
		l.end(because(ErrLockLost, err)) // A closed client may still have had locks.
	}
	slog.Error("pawl: the cluster was restored or replaced, and this client has stopped; restart the program", "error", err)
	c.reachability.mu.Lock() // A recordServed that began before terminate finishes first.
	defer c.reachability.mu.Unlock()
	c.notifier.set(&c.reachability.isReachable, false)
}

// terminate rejects further work, ends all leases except those of locks in use, and returns the
// client's leases. None is added afterwards: see keep.
func (c *Client) terminate(cause error) []*lease {
	c.leases.mu.Lock()
	defer c.leases.mu.Unlock()
	c.end(cause)
	for _, l := range c.leases.byID {
		l.check(now())
	}
	return slices.Collect(maps.Values(c.leases.byID))
}

// finish stops the engine after the last lease of a closed client.
func (c *Client) finish(all []*lease) {
	for _, l := range all {
		<-l.done
	}
	c.links.close()
}

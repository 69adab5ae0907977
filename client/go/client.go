package pawl

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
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
	clusterID  atomic.Uint64 // 0 until the first response
	isPawl     atomic.Bool   // A response has shown that the cluster is not etcd.
	token      shared[string]
	loggingIn  [classCount]semaphore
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
		timeout:  cmp.Or(cfg.Timeout, 5*time.Second),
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
	c.OnConnection(warnAboutOutage)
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

// Close releases the client's locks and registered keys, cancels its views and calls, and
// closes its connections. It gives up if the cluster confirms no release for [Config.Timeout],
// in which case the remaining locks expire. The error is always nil.
//
// If a function of [Client.WithLock] or [Client.Lead] is running, Close cancels its context, and
// releases its lock when it has returned. If that takes longer than Config.Timeout, as it does
// when the function itself calls Close, the lock is left to expire.
func (c *Client) Close() error {
	c.leases.mu.Lock() // No lease is added from now on: see keep.
	c.end(ErrClosed)
	c.leases.mu.Unlock()
	c.leases.unrevoked.Wait()
	c.links.close()
	return nil
}

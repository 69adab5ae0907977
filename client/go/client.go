package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// A Client is a connection to one cluster. A program needs only one.
type Client struct {
	writer

	etcd           *clientv3.Client // dials the endpoints
	ownsEtcd       bool
	endpoints      []string
	timeout        time.Duration
	user, password string

	ctx        context.Context // ends with ErrClosed or ErrOtherCluster
	end        context.CancelCauseFunc
	clusterID  atomic.Uint64 // 0 until the first response
	token      shared[string]
	session    shared[session]
	slots      slots
	lastUpdate atomic.Pointer[update]
	leases     sync.WaitGroup // the leases that are yet to be revoked
	closeOnce  sync.Once

	mu      sync.Mutex
	conns   []*grpc.ClientConn // for each endpoint, or nil; empty after Close
	current int                // the endpoint for the next attempt
}

// Connect returns a client. It fails only if cfg is invalid: the first call
// connects and logs in, so a program may start before the cluster does.
func Connect(cfg Config) (*Client, error) {
	c := &Client{etcd: cfg.Etcd, ownsEtcd: cfg.Etcd == nil, timeout: cmp.Or(cfg.Timeout, 5*time.Second)}
	var err error
	if c.timeout < time.Millisecond {
		err = fmt.Errorf("the timeout %v is shorter than a millisecond", c.timeout)
	} else if !c.ownsEtcd {
		err = checkEtcd(c.etcd)
	} else if c.user, c.password, err = cfg.login(); err == nil {
		c.etcd, err = cfg.newEtcd()
	}
	if err != nil {
		return nil, fmt.Errorf("pawl: %w", err)
	}
	c.writer.client = c
	c.endpoints = c.etcd.Endpoints()
	c.conns = make([]*grpc.ClientConn, len(c.endpoints))
	c.ctx, c.end = context.WithCancelCause(context.Background())
	c.token.busy, c.session.busy = make(chan struct{}, 1), make(chan struct{}, 1)
	c.slots.busy = make(chan struct{}, slotCount)
	return c, nil
}

// Close releases the locks of the client, ends its views and calls, and closes
// its connections. It waits for the cluster for at most [Config.Timeout]. A
// lock that cannot be released by then expires.
func (c *Client) Close() (err error) {
	c.closeOnce.Do(func() {
		c.mu.Lock() // No lease is added from now on: see keep.
		c.end(ErrClosed)
		c.mu.Unlock()
		c.leases.Wait()

		c.mu.Lock()
		defer c.mu.Unlock()
		for _, conn := range c.conns {
			if conn != nil {
				err = errors.Join(err, conn.Close())
			}
		}
		c.conns = nil
		if c.ownsEtcd {
			err = errors.Join(err, c.etcd.Close())
		}
	})
	return err
}

// A link is a connection to one endpoint.
type link struct {
	*grpc.ClientConn
	index int
}

// link returns the connection to the current endpoint. The connection of the
// etcd client itself is not used, since it spreads calls over all endpoints: a
// member that hangs would keep getting its share of the calls.
func (c *Client) link() (link, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.conns) == 0 {
		return link{}, ErrClosed
	}
	if c.conns[c.current] == nil {
		conn, err := c.etcd.Dial(c.endpoints[c.current])
		if err != nil {
			return link{}, err
		}
		c.conns[c.current] = conn
	}
	return link{c.conns[c.current], c.current}, nil
}

// leave moves on to the next endpoint after a failure on l. It closes l if that
// is broken or silent. The other calls on l then move on too, and the next use
// of the endpoint does not have to wait for gRPC's own backoff.
func (c *Client) leave(l link, isSilent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.conns) == 0 || c.conns[l.index] != l.ClientConn {
		return
	}
	if c.current == l.index {
		c.current = (c.current + 1) % len(c.conns)
	}
	if state := l.GetState(); state == connectivity.TransientFailure || isSilent && state == connectivity.Ready {
		c.conns[l.index] = nil
		go l.Close()
	}
}

// shared is a value that one goroutine fetches for all that need it.
type shared[T any] struct {
	value atomic.Pointer[T]
	busy  chan struct{} // a mutex whose wait a context can end
}

func (s *shared[T]) get(ctx context.Context, fetch func() (*T, error)) (*T, error) {
	if value := s.value.Load(); value != nil {
		return value, nil
	}
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if value := s.value.Load(); value != nil {
		return value, nil
	}
	value, err := fetch()
	if err == nil {
		s.value.Store(value)
	}
	return value, err
}

// forget makes the next get fetch a new value, unless old was replaced already.
func (s *shared[T]) forget(old *T) { s.value.CompareAndSwap(old, nil) }

// joined returns a child of ctx that also ends with other, and with its cause.
func joined(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// reason returns why ctx has ended. The error matches ctx.Err() and the cause.
func reason(ctx context.Context) error { return because(ctx.Err(), context.Cause(ctx)) }

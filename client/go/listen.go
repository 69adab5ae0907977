package pawl

import (
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

// A notifier runs the listeners of a client, one at a time and in order.
type notifier struct {
	mu    sync.Mutex // also guards the conditions
	queue []func()   // The first one is running.
}

// A condition is a boolean that is initially true. Its listeners are called on each change.
type condition struct {
	isFalse   bool
	listeners []func(bool)
}

func (n *notifier) listen(c *condition, listener func(bool)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c.listeners = append(c.listeners, listener)
	if c.isFalse {
		n.post(listener, false)
	}
}

func (n *notifier) set(c *condition, value bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := !c.isFalse; value != old {
		c.isFalse = !value
		for _, listener := range c.listeners {
			n.post(listener, value)
		}
	}
}

func (n *notifier) post(listener func(bool), value bool) {
	n.queue = append(n.queue, func() { listener(value) })
	if len(n.queue) == 1 {
		go n.run(n.queue[0])
	}
}

// run calls f, and then starts the next listener, even if f does not return normally.
func (n *notifier) run(f func()) {
	defer func() {
		if p := recover(); p != nil {
			slog.Error("pawl: a listener panicked", "panic", p, "stack", string(debug.Stack()))
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.queue = n.queue[1:]
		if len(n.queue) > 0 {
			go n.run(n.queue[0])
		}
	}()
	f()
}

// reachability records whether any member is serving the client. All times come from now().
type reachability struct {
	isReachable condition

	mu           sync.Mutex
	servedAt     time.Duration
	failingSince time.Duration // 0 if no attempt has failed since servedAt
}

// OnConnection adds a listener, which receives false when no member has served the client for
// [Config.Timeout], and true at the next response. A client with no calls, locks or views does
// not detect an outage. After [ErrClusterIDMismatch], the state is permanently false.
//
// A client's listeners run one at a time, and may call the client. If the state is false when a
// listener is added, the listener is first called with false. A panic in a listener is logged.
func (c *Client) OnConnection(listener func(isReachable bool)) {
	c.notifier.listen(&c.reachability.isReachable, listener)
}

func (c *Client) warnAboutOutage(isReachable bool) {
	if !isReachable && c.ctx.Err() == nil {
		slog.Warn("pawl: the cluster is unavailable; views are stale and locks may be lost")
	}
}

func (c *Client) recordServed() {
	c.reachability.mu.Lock()
	defer c.reachability.mu.Unlock()
	c.reachability.servedAt, c.reachability.failingSince = now(), 0
	if c.ctx.Err() == nil {
		c.notifier.set(&c.reachability.isReachable, true)
	}
}

// recordUnserved records that no member served a call or stream between from and until.
func (c *Client) recordUnserved(from, until time.Duration) {
	c.reachability.mu.Lock()
	defer c.reachability.mu.Unlock()
	from = max(from, c.reachability.servedAt)
	wasFailing := c.reachability.failingSince != 0
	if !wasFailing || from < c.reachability.failingSince {
		c.reachability.failingSince = from
	}
	if until-c.reachability.failingSince >= c.timeout && c.ctx.Err() == nil {
		c.notifier.set(&c.reachability.isReachable, false)
	}
}

// Package pawl is the Go client of pawl, a coordination service. It has fenced
// locks, elections, writes that take effect once, and live configuration.
//
// [Connect] returns a [Client]. [Client.WithLock] runs a function under a lock,
// and [Client.Lead] runs one while this process leads an election. The context
// of the function ends when the lock is lost, and [context.Cause] has the
// reason. The cluster refuses writes through a [Lock] that is no longer held.
// [Client.View] follows the keys below a prefix, and [Client.Register] puts a
// key that ends with its process.
//
// Each call tries the endpoints in turn until it succeeds, its context ends or
// [Config.Timeout] has passed. [ErrNotApplied] and [ErrMaybeApplied] tell what
// became of a write that failed.
//
// Keys and values are strings, which may contain any bytes. All methods are
// safe for concurrent use.
package pawl

// These notes are for readers of the source. docs/lock-protocol.md has the rules.
//
// A call is one request with all its attempts (call.go). An attempt uses the link
// of its lane (link.go), which leads to a member: one address of an endpoint
// (member.go, endpoint.go). A write also has a session (session.go). An error
// is transient if a later call may succeed, so that waits and views go on after it.
// failure.go interprets the error of an attempt.
//
// Three things run in the background: one loop renews all leases (lease.go), one
// stream reports on all locks (subscription.go), and one stream has all watches (watch.go).
// Above a watch are a cursor (changes.go), a mirror (mirror.go), and then views,
// observers and registrations.

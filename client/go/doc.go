// Package pawl is the Go client for pawl, a coordination service. It provides fenced locks,
// leader election, exactly-once writes and live configuration.
//
// [Connect] returns a [Client]. [Client.WithLock] runs a function under a lock, and
// [Client.Lead] runs one while this process is the leader of an election. The function's
// context is cancelled when the lock is lost, and [context.Cause] returns the reason. The
// cluster rejects writes through a [Lock] that is no longer held. [Client.View] keeps a local
// copy of the keys under a prefix, and [Client.Register] writes a key that is deleted when the
// process exits.
//
// Each call tries the endpoints in round-robin order until it succeeds, its context is done or
// [Config.Timeout] has passed. [ErrNotApplied] and [ErrMaybeApplied] report the outcome of a
// failed write.
//
// Keys and values are strings, and may contain arbitrary bytes. All methods are safe for
// concurrent use.
package pawl

// The rest of this file is an overview of the implementation. docs/internals/lock-protocol.md
// specifies the protocol.
//
// A call is one request together with all its attempts (call.go). Each attempt uses the
// connection, or link, of its traffic class (link.go). A link leads to a member, which here
// means one address of an endpoint (member.go, endpoint.go). A write also belongs to a session
// (session.go). An error is transient if a later call may succeed; lock requests and views keep
// retrying after such an error. failure.go classifies the error of an attempt.
//
// Three tasks run in the background: a loop renews all leases (lease.go), one stream reports
// the state of all lock keys (subscription.go), and another carries all watches (watch.go). A
// cursor (changes.go) is built on a watch, a mirror (mirror.go) on a cursor, and views,
// observers and registrations on a mirror.

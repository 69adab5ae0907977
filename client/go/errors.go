package pawl

import (
	"errors"
	"strings"
)

// These errors report the outcome of a call. Test for them with [errors.Is]. If the call failed
// because its context was done, the error also matches the context's error.
var (
	// ErrNotApplied means that the call has changed nothing, and never will.
	ErrNotApplied error = &kind{text: "not applied"}
	// ErrMaybeApplied means that a write may have taken effect, or may still
	// do so, at most once. Read the key to find out.
	ErrMaybeApplied error = &kind{text: "the write may have been applied"}
	// ErrResultLost means that a write was applied, but its response is no longer available.
	// For a transaction, the comparisons succeeded.
	ErrResultLost error = &kind{text: "the write was applied, but its result is no longer available"}
	// ErrComparisonFailed means that a transaction executed its Else operations, but its
	// response is no longer available.
	ErrComparisonFailed error = &kind{text: "the transaction's comparison failed, and its result is no longer available"}
)

// These errors are reasons for [ErrNotApplied], and match it too.
var (
	// ErrFenced means that a write needs a lock that the writer does not hold.
	ErrFenced error = &kind{"fenced", ErrNotApplied}
	// ErrNotAcquired means that a lock was not free in time.
	ErrNotAcquired error = &kind{"lock not acquired", ErrNotApplied}
	// ErrDenied means that the login failed, or that the user does not have a required
	// permission.
	ErrDenied error = &kind{"access denied", ErrNotApplied}
	// ErrUnsupported means that a write cannot be fenced or deduplicated, because the server is
	// not pawl or a proxy drops request metadata.
	ErrUnsupported error = &kind{"unsupported", ErrNotApplied}
	// ErrClusterIDMismatch means that the cluster ID has changed, as it does after disaster
	// recovery. The client has terminated; restart the program, or create a new client.
	ErrClusterIDMismatch error = &kind{"wrong cluster", ErrNotApplied}
	// ErrUnavailable means that no member has served the call in time.
	ErrUnavailable error = &kind{"unavailable", ErrNotApplied}
	// ErrCompacted means that the next change for [Client.Changes], or the revision of
	// [Client.GetPages], has been compacted.
	ErrCompacted error = &kind{"compacted", ErrNotApplied}
	// ErrClosed means that the client, view or registration is closed.
	ErrClosed error = &kind{"closed", ErrNotApplied}
)

// One of these errors is the [context.Cause] of [Lock.Context].
var (
	// ErrLockLost means that the lock was lost. The error message gives the reason.
	ErrLockLost error = &kind{text: "lock lost"}
	// ErrReleased means that the program has released the lock or closed the client.
	ErrReleased error = &kind{text: "lock released"}
)

// A kind is a sentinel error that may be a special case of another one.
type kind struct {
	text   string
	parent error
}

func (k *kind) Error() string { return "pawl: " + k.text }
func (k *kind) Unwrap() error { return k.parent }

// because returns an error that matches both the kind and its cause.
func because(kind, cause error) error {
	if errors.Is(cause, kind) {
		return cause
	}
	return &causedError{kind, cause}
}

type causedError struct{ kind, cause error }

func (e *causedError) Error() string {
	return e.kind.Error() + ": " + strings.TrimPrefix(e.cause.Error(), "pawl: ")
}

func (e *causedError) Unwrap() []error { return []error{e.kind, e.cause} }

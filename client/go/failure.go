package pawl

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// These are the values of the trailer pawl-outcome: see docs/develop/exactly-once.md.
const (
	outcomeUnknown          = "unknown"
	outcomeNotApplied       = "not-applied" // applies to this attempt only
	outcomeFailed           = "failed"      // applies to all attempts, like the next two
	outcomeApplied          = "applied"
	outcomeComparisonFailed = "comparison-failed"
)

// A failure describes a failed attempt.
type failure struct {
	err          error
	kind         error // ErrNotApplied, or one of its reasons
	outcome      string
	mayRetry     bool // A retry may succeed, on another member or later.
	needsLogin   bool
	isFromMember bool // The error has a pawl name or an etcd message, so it is not from a proxy.
	isTimeout    bool // No response arrived in time.
}

// etcdErrorNames maps etcd's error messages to pawl's error names, because etcd sends no names.
// See docs/reference/errors.md.
var etcdErrorNames = map[string]string{
	rpctypes.ErrUserEmpty.Error():        "USER_EMPTY",
	rpctypes.ErrAuthOldRevision.Error():  "AUTH_OLD_REVISION",
	rpctypes.ErrInvalidAuthToken.Error(): "INVALID_AUTH_TOKEN",
	rpctypes.ErrAuthFailed.Error():       "AUTH_FAILED",
	rpctypes.ErrAuthNotEnabled.Error():   "AUTH_NOT_ENABLED",
	rpctypes.ErrLeaseNotFound.Error():    "LEASE_NOT_FOUND",
	rpctypes.ErrCompacted.Error():        "COMPACTED",

	"etcdserver: rpc not supported for learner":                            "NOT_SUPPORTED_FOR_LEARNER",
	"auth: authentication failed, password was given for no password user": "NO_PASSWORD_USER",
}

// isNamed reports whether err is a server error with one of the given names.
func isNamed(err error, names ...string) bool {
	e, ok := errors.AsType[serverError](err)
	return ok && slices.Contains(names, e.name)
}

// errResourceExhausted matches every server error with the code RESOURCE_EXHAUSTED.
var errResourceExhausted = errors.New("resource exhausted")

// A serverError is an error from a member. It also matches the rpctypes error with the same
// message, for programs that test for those errors.
type serverError struct {
	code       codes.Code
	name, text string
}

func (e serverError) Error() string { return e.text }

func (e serverError) Is(target error) bool {
	if target == errResourceExhausted {
		return e.code == codes.ResourceExhausted
	}
	_, isEtcd := target.(rpctypes.EtcdError)
	return isEtcd && strings.HasPrefix(e.text, target.Error())
}

func isOwnMethod(method string) bool { return strings.HasPrefix(method, "/pawl.") }

// classify interprets an error from a method. Once the cluster is known to serve that method,
// only a member can reject it permanently. Any other error comes from a proxy, and is
// transient.
func (c *Client) classify(method string, err error, trailer metadata.MD) *failure {
	f := classify(err, trailer)
	isReached := c.clusterID.Load() != 0
	isServed := c.isPawl.Load() || (isReached && !isOwnMethod(method))
	if isServed && !f.isFromMember {
		f.kind, f.mayRetry, f.needsLogin = ErrNotApplied, true, false
	}
	return f
}

// statusOf converts a gRPC, context or clientv3 error to a gRPC status.
func statusOf(err error) *status.Status {
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		// The error comes from a login by the application's etcd client.
		return status.New(etcdErr.Code(), etcdErr.Error())
	}
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}

// isRejection reports whether a server returns code only before it has changed anything.
func isRejection(code codes.Code) bool {
	return code == codes.InvalidArgument || code == codes.FailedPrecondition || code == codes.NotFound || code == codes.OutOfRange
}

// classify interprets a gRPC error. The result does not wrap that error, because clientv3 would
// replace an error that has a gRPC status.
func classify(err error, trailer metadata.MD) *failure {
	s := statusOf(err)
	code, text := s.Code(), s.Message()
	for _, detail := range trailer.Get("pawl-detail") {
		text += ": " + detail
	}
	name := etcdErrorNames[s.Message()]
	// If clientv3 fails to replace an invalid token, the trailer belongs to the request before its login.
	if values := trailer.Get("pawl-error"); len(values) > 0 && name != "AUTH_FAILED" {
		name = values[0]
	}

	f := &failure{err: serverError{code, name, text}, kind: ErrNotApplied, outcome: outcomeNotApplied, isTimeout: code == codes.DeadlineExceeded}
	f.isFromMember = name != "" || strings.HasPrefix(text, "etcdserver: ")
	switch {
	case name == "CLUSTER_ID_MISMATCH":
		f.kind = ErrClusterIDMismatch
	case name == "FENCED", name == "GUARDED", name == "SHARED_LOCK_READ_ONLY":
		f.kind = ErrFenced
	case code == codes.Unauthenticated, name == "USER_EMPTY", name == "AUTH_OLD_REVISION":
		f.kind, f.needsLogin = ErrDenied, true
	case code == codes.PermissionDenied, name == "AUTH_FAILED", name == "NO_PASSWORD_USER":
		f.kind = ErrDenied
	case code == codes.Unimplemented:
		f.kind, f.err = ErrUnsupported, fmt.Errorf("the endpoint does not support this request (it may be etcd or a misconfigured proxy): %w", f.err)
	case name == "INVALID_FENCE":
		f.kind, f.err = ErrUnsupported, errors.New("the write was rejected because its pawl-* headers are missing; configure the proxy to forward them")
	case name == "NOT_SUPPORTED_FOR_LEARNER":
		f.mayRetry = true
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.Canceled, code == codes.Internal:
		f.mayRetry, f.outcome = true, outcomeUnknown
	case !isRejection(code):
		f.outcome = outcomeUnknown
	}
	// pawl's trailers override the classification that was inferred from the error.
	if values := trailer.Get("pawl-retry"); len(values) > 0 {
		f.mayRetry = values[0] == "true"
	}
	if values := trailer.Get("pawl-outcome"); len(values) > 0 {
		f.outcome = values[0]
	}
	return f
}

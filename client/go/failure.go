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

// These are the values of the trailer pawl-outcome: see docs/exactly-once.md.
const (
	outcomeUnknown          = "unknown"
	outcomeNotApplied       = "not-applied" // is about this attempt alone
	outcomeFailed           = "failed"      // is about all attempts, as the next two are
	outcomeApplied          = "applied"
	outcomeComparisonFailed = "comparison-failed"
)

// A failure is an attempt that has failed.
type failure struct {
	err          error
	kind         error // ErrNotApplied, or one of its reasons
	outcome      string
	mayRetry     bool // Another member may serve the request, or this one later.
	needsLogin   bool
	isFromMember bool // It has a name of pawl or a text of etcd, so no proxy has made it.
	isTimeout    bool // No response has come in time.
}

// etcdErrorNames has the names for the texts of etcd, which sends none: see docs/reference/errors.md.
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

// isNamed reports whether err is an error of a member with one of the names.
func isNamed(err error, names ...string) bool {
	e, ok := errors.AsType[serverError](err)
	return ok && slices.Contains(names, e.name)
}

// errResourceExhausted matches each error of a member with the code RESOURCE_EXHAUSTED.
var errResourceExhausted = errors.New("resource exhausted")

// A serverError also matches the error of rpctypes that has its text, for programs that test for those.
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

// classify interprets an error of a method. Once the cluster is known to serve that
// method, only a member can refuse it permanently: any other error is of a proxy, and is transient.
func (c *Client) classify(method string, err error, trailer metadata.MD) *failure {
	f := classify(err, trailer)
	isReached := c.clusterID.Load() != 0
	isServed := c.isPawl.Load() || (isReached && !isOwnMethod(method))
	if isServed && !f.isFromMember {
		f.kind, f.mayRetry, f.needsLogin = ErrNotApplied, true, false
	}
	return f
}

// statusOf returns the status for an error of gRPC, of a context, or of clientv3.
func statusOf(err error) *status.Status {
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok { // from a login of the program's client
		return status.New(etcdErr.Code(), etcdErr.Error())
	}
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}

// isRefusal reports whether a server uses a code only before it has changed anything.
func isRefusal(code codes.Code) bool {
	return code == codes.InvalidArgument || code == codes.FailedPrecondition || code == codes.NotFound || code == codes.OutOfRange
}

// classify interprets an error of gRPC. The result does not wrap it, because
// clientv3 would replace an error that has a gRPC status.
func classify(err error, trailer metadata.MD) *failure {
	s := statusOf(err)
	code, text := s.Code(), s.Message()
	for _, detail := range trailer.Get("pawl-detail") {
		text += ": " + detail
	}
	name := etcdErrorNames[s.Message()]
	if values := trailer.Get("pawl-error"); len(values) > 0 {
		name = values[0]
	}

	f := &failure{err: serverError{code, name, text}, kind: ErrNotApplied, outcome: outcomeNotApplied, isTimeout: code == codes.DeadlineExceeded}
	f.isFromMember = name != "" || strings.HasPrefix(text, "etcdserver: ")
	switch {
	case name == "OTHER_CLUSTER":
		f.kind = ErrOtherCluster
	case name == "FENCED", name == "GUARDED", name == "SHARED_TOKEN":
		f.kind = ErrFenced
	case code == codes.Unauthenticated, name == "USER_EMPTY", name == "AUTH_OLD_REVISION":
		f.kind, f.needsLogin = ErrDenied, true
	case code == codes.PermissionDenied, name == "AUTH_FAILED", name == "NO_PASSWORD_USER":
		f.kind = ErrDenied
	case code == codes.Unimplemented:
		f.kind, f.err = ErrUnsupported, fmt.Errorf("the server is not pawl, or a proxy does not pass the request on: %w", f.err)
	case name == "BAD_FENCE":
		f.kind, f.err = ErrUnsupported, errors.New("a proxy drops the metadata that protect a write: it must pass on all that begin with pawl-")
	case name == "NOT_SUPPORTED_FOR_LEARNER":
		f.mayRetry = true
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.Canceled, code == codes.Internal:
		f.mayRetry, f.outcome = true, outcomeUnknown
	case !isRefusal(code):
		f.outcome = outcomeUnknown
	}
	// The trailers of pawl replace the class that was guessed from the error.
	if values := trailer.Get("pawl-retry"); len(values) > 0 {
		f.mayRetry = values[0] == "true"
	}
	if values := trailer.Get("pawl-outcome"); len(values) > 0 {
		f.outcome = values[0]
	}
	return f
}

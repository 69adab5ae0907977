package pawl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// A request is a unary call, together with the rules for retrying it.
type request struct {
	method   string
	in       any
	class    trafficClass
	metadata []string  // alternating names and values
	deadline time.Time // for all attempts together; zero means Config.Timeout from now

	isWrite   bool // The caller must be told whether the request was applied.
	isOnce    bool // The request must not be retried if it may have been applied.
	isCleanup bool // The request is sent even after the client has terminated.

	// prepare, if set, runs before each attempt, as long as no attempt may have been applied.
	// If it returns an error, the call fails.
	prepare func() error
}

// response is a pointer to the response message T.
type response[T any] interface {
	*T
	GetHeader() *pb.ResponseHeader
}

// attemptLimit returns the timeout for one attempt. A member that hangs can use up at most a
// third of the call's time.
func (c *Client) attemptLimit(ctx context.Context) time.Duration {
	limit := c.timeout / 3
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, max(time.Until(deadline)/3, 250*time.Millisecond))
	}
	return limit
}

// beforeAttempt returns why the next attempt of r must not be made, or nil.
func (c *Client) beforeAttempt(ctx context.Context, r *request, inDoubt bool) error {
	if r.prepare != nil && !inDoubt {
		if err := r.prepare(); err != nil {
			return err
		}
	}
	if c.ctx.Err() != nil && !r.isCleanup {
		return context.Cause(c.ctx)
	}
	if ctx.Err() != nil {
		return reason(ctx)
	}
	return nil
}

// call is the retry loop for all requests, and the only function that returns ErrMaybeApplied.
// Once an attempt may have been applied, the outcome remains unknown until a response arrives
// that covers all attempts.
func call[T any, R response[T]](ctx context.Context, c *Client, r request) (*T, error) {
	start := now()
	if r.deadline.IsZero() {
		r.deadline = time.Now().Add(c.timeout)
	}
	limit := c.attemptLimit(ctx)
	inDoubt := false // An attempt of a write may have been applied.
	fail := func(err error) (*T, error) {
		switch {
		case !inDoubt:
			return nil, because(ErrNotApplied, err)
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%w: %w", ErrMaybeApplied, ctx.Err())
		default: // err is not wrapped, since it may match ErrNotApplied.
			return nil, fmt.Errorf("%w: last error: %v", ErrMaybeApplied, err)
		}
	}
	for failures := 1; ; failures++ {
		if err := c.beforeAttempt(ctx, &r, inDoubt); err != nil {
			return fail(err)
		}

		out := new(T)
		f := c.attempt(ctx, r.class, min(limit, time.Until(r.deadline)), func(bound context.Context, l *link, token *string) *failure {
			if r.isOnce { // Keep waiting for an unresponsive member, because the request cannot be sent to another.
				bound = ctx
			}
			return c.invoke(bound, l, r.method, r.in, R(out), c.metadata(token, r.metadata...), min(limit, time.Until(r.deadline)))
		})
		switch {
		case f == nil:
			return out, nil
		case f.outcome == outcomeApplied:
			return nil, because(ErrResultLost, f.err)
		case f.outcome == outcomeComparisonFailed:
			return nil, because(ErrComparisonFailed, f.err)
		case f.outcome == outcomeFailed:
			return nil, because(f.kind, f.err)
		case f.outcome != outcomeNotApplied && r.isWrite:
			inDoubt = true
		}
		mayApplyTwice := inDoubt && r.isOnce
		if !f.mayRetry || mayApplyTwice {
			return fail(because(f.kind, f.err))
		}
		// An attempt with almost no time left would probably end as "maybe applied".
		delay, margin := c.backoffAfter(f.err, failures, limit), limit/8
		if left := time.Until(r.deadline); left < delay+margin {
			c.recordUnserved(start, now()+left+margin) // The whole timeout counts as outage.
			return fail(because(ErrUnavailable, f.err))
		}
		if !sleep(ctx, delay) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fail(fmt.Errorf("%w: %w: %v", ErrUnavailable, reason(ctx), f.err))
		}
	}
}

// backoff returns the delay after a number of failures. It is 0 until all endpoints
// were tried, and then random, with a bound that doubles in each round.
func (c *Client) backoff(failures int, limit time.Duration) time.Duration {
	round := min(failures/len(c.links.endpoints), 5)
	if round == 0 {
		return 0
	}
	bound := min((25*time.Millisecond)<<round, limit/2)
	return rand.N(bound + 1)
}

// backoffAfter is like backoff, but returns 0 after a failover from an unresponsive member.
func (c *Client) backoffAfter(err error, failures int, limit time.Duration) time.Duration {
	if errors.Is(err, errUnresponsive) {
		return 0
	}
	return c.backoff(failures, limit)
}

// isTransient reports whether a call that has failed may succeed later.
func (c *Client) isTransient(err error) bool {
	hasLostLogin := c.clusterID.Load() != 0 && isNamed(err, "INVALID_AUTH_TOKEN", "AUTH_OLD_REVISION", "AUTH_FAILED")
	isUnserved := errors.Is(err, ErrUnavailable) || errors.Is(err, ErrMaybeApplied)
	isRejectedForNow := isNamed(err, "NO_SPACE", "CORRUPT", "TOO_MANY_LEASES", "CLIENT_LIMIT_EXCEEDED", "RESPONSE_DROPPED", "SESSION_ENDED")
	return hasLostLogin || isUnserved || isRejectedForNow
}

// persist retries f after each transient error, until ctx is done or the client terminates.
func (c *Client) persist(ctx context.Context, f func() error) error {
	// f has already tried all endpoints, so the count starts at one full round, which has a
	// backoff.
	for failures := len(c.links.endpoints); ; failures++ {
		switch err := f(); {
		case err == nil:
			return nil
		case c.ctx.Err() != nil:
			return context.Cause(c.ctx)
		case ctx.Err() != nil:
			return reason(ctx)
		case !c.isTransient(err):
			return err
		}
		sleep(ctx, c.backoff(failures, c.timeout/3))
	}
}

// attempt connects and logs in within limit, and then calls send. It returns nil on success.
// After a failure, it moves the traffic class to the next endpoint if that may help. The
// context passed to send is also cancelled when the client fails over from an unresponsive
// member.
func (c *Client) attempt(ctx context.Context, class trafficClass, limit time.Duration, send func(context.Context, *link, *string) *failure) *failure {
	start := now()
	l, err := c.links.take(ctx, class, limit)
	if err != nil {
		if ctx.Err() != context.Canceled {
			c.recordUnserved(start, now())
		}
		return &failure{err: err, kind: ErrNotApplied, outcome: outcomeNotApplied, mayRetry: true}
	}
	defer c.links.release(l)
	bound, cancel := joined(ctx, l.liveCtx)
	defer cancel()
	token, f := c.login(bound, class, l, limit-(now()-start))
	if c.usesEtcd { // clientv3 logs in as part of a request.
		f = c.logins.try(func() *failure { return send(bound, l, nil) })
	} else if f == nil {
		f = send(bound, l, token)
	}
	switch {
	case f == nil:
		c.recordServed()
	case f.needsLogin && token != nil:
		c.token.forget(token)
		f.mayRetry = true
	case f.kind == ErrClusterIDMismatch:
		c.mismatch.Do(func() { c.endAfterMismatch(because(f.kind, f.err)) })
	case ctx.Err() == context.Canceled: // The member is not at fault.
	case f.mayRetry:
		if context.Cause(bound) == errUnresponsive {
			f.err = errUnresponsive
		}
		// A timeout that is due only to a short deadline or TTL does not fail over the other
		// classes.
		hasWaitedLong := now()-start >= c.timeout/4
		allClasses := f.isTimeout && (hasWaitedLong || l.member.isUnresponsive.Load())
		c.links.failOver(class, l, allClasses)
		c.recordUnserved(start, now())
		f.err = fmt.Errorf("%s: %w", c.links.endpoints[l.endpoint].url, f.err)
	default: // A rejection shows that the member is serving requests.
		c.recordServed()
	}
	return f
}

// metadata returns the given names and values, with the metadata that every request has.
func (c *Client) metadata(token *string, pairs ...string) metadata.MD {
	md := metadata.Pairs(pairs...)
	if token != nil && *token != "" {
		md.Set(rpctypes.TokenFieldNameGRPC, *token)
	}
	if id := c.clusterID.Load(); id != 0 {
		md.Set("pawl-cluster-id", strconv.FormatUint(id, 16))
	}
	return md
}

type headed interface{ GetHeader() *pb.ResponseHeader }

// invoke sends one request and receives its response.
func (c *Client) invoke(ctx context.Context, l *link, method string, in any, out headed, md metadata.MD, limit time.Duration) *failure {
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, md), limit)
	defer cancel()
	var (
		header, trailer metadata.MD
		to              peer.Peer // stays empty if the request is not sent
		last            error
		wasRetried      bool
	)
	// The interceptors of the application's etcd client may retry the request and return only
	// the last error, which says nothing about the earlier attempts.
	onFinish := grpc.OnFinish(func(err error) {
		if last != nil && !classify(last, nil).needsLogin {
			wasRetried = true
		}
		last = err
	})
	done := c.links.expect(l)
	err := l.Invoke(ctx, method, in, out, grpc.Header(&header), grpc.Trailer(&trailer), grpc.Peer(&to), onFinish, anySize, ownCodec)
	done(hasResponse(err, trailer))
	if err == nil {
		if isOwnMethod(method) || len(header.Get("pawl-session")) > 0 {
			c.isPawl.Store(true)
		}
		return c.checkResponse(in, out)
	}
	f := c.classify(method, err, trailer)
	if to.Addr == nil {
		f.outcome = outcomeNotApplied
	} else if wasRetried && f.outcome == outcomeNotApplied {
		f.outcome = outcomeUnknown
	}
	return f
}

// hasResponse reports whether the server completed the call. A connection error has no trailer.
func hasResponse(err error, trailer metadata.MD) bool { return err == nil || len(trailer) > 0 }

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// isIncomplete reports whether a response lacks a field that protobuf cannot make mandatory.
func isIncomplete(in, out any) bool {
	if txn, ok := out.(*pb.TxnResponse); ok && !txn.Succeeded {
		return len(txn.Responses) < len(in.(*pb.TxnRequest).Failure)
	}
	watch, _ := out.(*pb.WatchResponse)
	return slices.ContainsFunc(watch.GetEvents(), func(e *mvccpb.Event) bool {
		return len(e.Kv.GetKey()) == 0 || e.Kv.ModRevision == 0
	})
}

// checkResponse rejects a response that is malformed, or has another cluster ID than the first
// one. The member checks the ID too, but only if the request carried it.
func (c *Client) checkResponse(in any, out headed) *failure {
	if isIncomplete(in, out) || (out.GetHeader() == nil && c.clusterID.Load() != 0) {
		return &failure{err: errors.New("the response is malformed"), kind: ErrNotApplied, outcome: outcomeUnknown, mayRetry: true}
	}
	id := out.GetHeader().GetClusterId()
	c.clusterID.CompareAndSwap(0, id)
	if id == 0 || c.clusterID.Load() == id {
		return nil
	}
	err := fmt.Errorf("cluster ID mismatch: got %x, expected %x", id, c.clusterID.Load())
	return &failure{err: err, kind: ErrClusterIDMismatch, outcome: outcomeUnknown}
}

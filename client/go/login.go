package pawl

import (
	"context"
	"log/slog"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// login returns the token for a request, or nil if the client has no user.
func (c *Client) login(ctx context.Context, class trafficClass, l *link, limit time.Duration) (*string, *failure) {
	if c.user == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var f *failure
	token, err := c.token.get(ctx, c.loggingIn[class], func() (*string, error) {
		in, out := &pb.AuthenticateRequest{Name: c.user, Password: c.password}, &pb.AuthenticateResponse{}
		f = c.logins.try(func() *failure {
			return c.invoke(ctx, l, pb.Auth_Authenticate_FullMethodName, in, out, c.metadata(nil), limit)
		})
		if f != nil && !isNamed(f.err, "AUTH_NOT_ENABLED") {
			return nil, f.err
		}
		return &out.Token, nil
	})
	if err == nil {
		return token, nil
	}
	if f == nil { // Another goroutine's login took too long.
		f = classify(err, nil)
	}
	f.outcome = outcomeNotApplied
	return nil, f
}

// The delay after a rejected password doubles between these bounds. It starts short, so that a
// single rejection costs no lock.
const (
	loginDelayMin = 250 * time.Millisecond
	loginDelayMax = 10 * time.Second
)

// A loginBackoff spaces out all logins of a client after its password was rejected, because a
// member hashes the password for each one.
type loginBackoff struct {
	mu      sync.Mutex
	denial  error // the last rejection, or nil after a success
	delay   time.Duration
	retryAt time.Duration // by now()
}

// try calls login, or repeats the last rejection if it is too early for that.
func (b *loginBackoff) try(login func() *failure) *failure {
	if err := b.admit(); err != nil {
		return &failure{err: err, kind: ErrDenied, outcome: outcomeNotApplied}
	}
	f := login()
	if isFirstRejection := b.record(f); isFirstRejection {
		slog.Warn("pawl: the login was rejected; check the user and the password", "error", f.err)
	}
	return f
}

func (b *loginBackoff) admit() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now() < b.retryAt {
		return b.denial
	}
	b.retryAt = now() + min(b.delay, time.Second) // Other loops do not log in beside this one.
	return nil
}

func (b *loginBackoff) record(f *failure) (isFirstRejection bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if f == nil {
		b.denial, b.delay = nil, 0
	} else if isNamed(f.err, "AUTH_FAILED", "NO_PASSWORD_USER") {
		isFirstRejection = b.denial == nil
		b.denial, b.delay = f.err, min(max(2*b.delay, loginDelayMin), loginDelayMax)
		b.retryAt = now() + b.delay
	}
	return isFirstRejection
}

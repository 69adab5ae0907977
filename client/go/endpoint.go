package pawl

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// An endpoint is one of [Config.Endpoints], with its addresses.
type endpoint struct {
	url  string
	host string // the name to resolve; if it is empty, dial ignores the address
	dial func(*link) (*grpc.ClientConn, error)

	first atomic.Int64 // the address with which the next search begins

	mu      sync.Mutex
	members []*member // from the last lookup that succeeded
}

// newEndpoint creates an endpoint from a result of endpointURL. secure is nil if no TLS option
// is set.
func newEndpoint(text string, secure credentials.TransportCredentials) *endpoint {
	scheme, rest, _ := strings.Cut(text, "://")
	if scheme == "http" || scheme == "unix" {
		secure = insecure.NewCredentials()
	} else if secure == nil {
		secure = credentials.NewTLS(nil)
	}
	dial := func(l *link, target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
		return grpc.NewClient(target, append(options, grpc.WithTransportCredentials(tap{secure, l}), grpc.WithAuthority(filepath.Base(rest)))...)
	}
	e := &endpoint{url: text}
	// gRPC honours HTTPS_PROXY, and lets the proxy resolve the name.
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: rest}})
	switch {
	case strings.HasPrefix(scheme, "unix"):
		target := url.URL{Scheme: "unix", Path: rest}
		e.dial = func(l *link) (*grpc.ClientConn, error) { return dial(l, target.String(), grpc.WithNoProxy()) }
	case proxy != nil:
		e.dial = func(l *link) (*grpc.ClientConn, error) { return dial(l, "passthrough:///"+rest) }
	default:
		host, port, _ := net.SplitHostPort(rest)
		e.host = host
		e.dial = func(l *link) (*grpc.ClientConn, error) {
			return dial(l, "passthrough:///"+url.PathEscape(net.JoinHostPort(l.member.address, port)), grpc.WithNoProxy())
		}
	}
	return e
}

// A tap wraps a connection so that its link sees data as it arrives. A large message can take a
// long time, during which the member must not look unresponsive.
type tap struct {
	credentials.TransportCredentials
	link *link
}

func (t tap) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return t.TransportCredentials.ClientHandshake(ctx, authority, tappedConn{conn, t.link})
}

func (t tap) Clone() credentials.TransportCredentials { return t }

type tappedConn struct {
	net.Conn
	link *link
}

func (c tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.link.received.Add(int64(n))
		c.link.member.recordArrival()
	}
	return n, err
}

func (e *endpoint) known() []*member {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.members
}

// setAddresses replaces the members of e, but keeps those whose address is unchanged.
func (e *endpoint) setAddresses(addresses []net.IPAddr) {
	e.mu.Lock()
	defer e.mu.Unlock()
	members := make([]*member, len(addresses))
	for i, address := range addresses {
		members[i] = &member{address: address.String()}
		if j := slices.IndexFunc(e.members, func(m *member) bool { return m.address == members[i].address }); j >= 0 {
			members[i] = e.members[j]
		}
	}
	e.members = members
}

// isUnresponsive reports whether e has members, and all of them are unresponsive.
func (e *endpoint) isUnresponsive() bool {
	members := e.known()
	for _, m := range members {
		if !m.isUnresponsive.Load() {
			return false
		}
	}
	return len(members) > 0
}

// hasUntriedMember reports whether e may have a member that is responsive and has not failed in
// this round.
func (e *endpoint) hasUntriedMember() bool {
	members := e.known()
	return members == nil || slices.ContainsFunc(members, func(m *member) bool { return !m.failedInRound.Load() && !m.isUnresponsive.Load() })
}

// resolve returns the members of e, or the previous result if the DNS lookup fails or is slow.
// The lookup continues after ctx is done, so that the next search can use its result.
func (e *endpoint) resolve(ctx context.Context) ([]*member, error) {
	if e.host == "" {
		e.setAddresses([]net.IPAddr{{}}) // There is one member, and dial ignores its address.
		return e.known(), nil
	}
	done := make(chan error, 1)
	go func() {
		addresses, err := net.DefaultResolver.LookupIPAddr(context.Background(), e.host) // joins a lookup in progress
		if err == nil {
			e.setAddresses(addresses)
		}
		done <- err
	}()
	var slow <-chan time.Time
	if e.known() != nil {
		slow = time.After(staggerMax)
	}
	var err error
	select {
	case err = <-done:
	case <-slow:
	case <-ctx.Done():
		err = &net.DNSError{Name: e.host, Err: "timed out waiting for a response"}
	}
	if members := e.known(); members != nil {
		return members, nil
	}
	return nil, err
}

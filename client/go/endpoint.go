package pawl

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// An endpoint is one of [Config.Endpoints], with its addresses.
type endpoint struct {
	url  string
	host string // the name to resolve; if it is empty, dial ignores its argument
	dial func(address string) (*grpc.ClientConn, error)

	addresses atomic.Pointer[[]net.IPAddr] // from the last lookup that succeeded
	first     atomic.Int64                 // the address with which the next search begins
}

// newEndpoint takes a result of endpointURL. secure is nil if there is no option for TLS.
func newEndpoint(text string, secure credentials.TransportCredentials) *endpoint {
	scheme, rest, _ := strings.Cut(text, "://")
	if scheme == "http" || scheme == "unix" {
		secure = insecure.NewCredentials()
	} else if secure == nil {
		secure = credentials.NewTLS(nil)
	}
	dial := func(target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
		return grpc.NewClient(target, append(options, grpc.WithTransportCredentials(secure), grpc.WithAuthority(filepath.Base(rest)))...)
	}
	e := &endpoint{url: text}
	// gRPC obeys HTTPS_PROXY, and leaves the name to the proxy.
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: rest}})
	switch {
	case strings.HasPrefix(scheme, "unix"):
		target := url.URL{Scheme: "unix", Path: rest}
		e.dial = func(string) (*grpc.ClientConn, error) { return dial(target.String(), grpc.WithNoProxy()) }
	case proxy != nil:
		e.dial = func(string) (*grpc.ClientConn, error) { return dial("passthrough:///" + rest) }
	default:
		host, port, _ := net.SplitHostPort(rest)
		e.host = host
		e.dial = func(address string) (*grpc.ClientConn, error) {
			return dial("passthrough:///"+url.PathEscape(net.JoinHostPort(address, port)), grpc.WithNoProxy())
		}
	}
	return e
}

// resolve returns the addresses of e, or the last ones if the lookup fails or is
// slow. The lookup outlasts ctx, so that a slow one serves the next search.
func (e *endpoint) resolve(ctx context.Context) ([]net.IPAddr, error) {
	if e.host == "" {
		return []net.IPAddr{{}}, nil
	}
	done := make(chan error, 1)
	go func() {
		addresses, err := net.DefaultResolver.LookupIPAddr(context.Background(), e.host) // joins a lookup in progress
		if err == nil {
			e.addresses.Store(&addresses)
		}
		done <- err
	}()
	var slow <-chan time.Time
	if e.addresses.Load() != nil {
		slow = time.After(staggerMax)
	}
	var err error
	select {
	case err = <-done:
	case <-slow:
	case <-ctx.Done():
		err = &net.DNSError{Name: e.host, Err: "no response"}
	}
	if addresses := e.addresses.Load(); addresses != nil {
		return *addresses, nil
	}
	return nil, err
}

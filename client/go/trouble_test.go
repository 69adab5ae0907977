package pawl_test

import (
	"context"
	"errors"
	"io"
	"iter"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pawl.invalid/pawl"
	"pawl.invalid/pawl/pawltest"
)

// A relay forwards connections to a server that the test can change.
type relay struct {
	endpoints []string

	mu          sync.Mutex
	target      *pawltest.Server
	connections []net.Conn
}

func newRelay(t *testing.T, target *pawltest.Server) *relay {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	r := &relay{endpoints: []string{listener.Addr().String()}, target: target}
	t.Cleanup(func() { listener.Close(); r.switchTo(nil) })
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			r.forward(near)
		}
	}()
	return r
}

func (r *relay) forward(near net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.target == nil {
		near.Close()
		return
	}
	far := must(net.Dial("tcp", strings.TrimPrefix(r.target.Endpoint, "http://")))
	r.connections = append(r.connections, near, far)
	go io.Copy(near, far)
	go io.Copy(far, near)
}

// switchTo breaks all connections. New ones reach target, or fail if it is nil.
func (r *relay) switchTo(target *pawltest.Server) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, connection := range r.connections {
		connection.Close()
	}
	r.target, r.connections = target, nil
}

// enableUsers enables authentication, and returns a client of root. Each user has the role root,
// and its name as its password.
func enableUsers(t *testing.T, s *pawltest.Server, users ...string) *clientv3.Client {
	ctx, admin := t.Context(), connectEtcd(t, s, "root")
	must(admin.RoleAdd(ctx, "root"))
	for _, user := range users {
		must(admin.UserAdd(ctx, user, user))
		must(admin.UserGrantRole(ctx, user, "root"))
	}
	must(admin.AuthEnable(ctx))
	return admin
}

func TestAnotherClusterEndsTheClientWithOneError(t *testing.T) {
	logged := pawl.CaptureLog(t)
	ctx, r := t.Context(), newRelay(t, server)
	c := connect(t, pawl.Config{Endpoints: r.endpoints, Timeout: time.Hour})
	view, lock := must(c.View(ctx, "mismatch/")), must(c.Lock(ctx, "mismatch-lock"))
	registration := must(c.Register(ctx, "mismatch/a", "", 0))
	states := make(chan bool, 10)
	c.OnConnection(func(is bool) { states <- is })
	registration.OnChange(func(is bool) { states <- is })

	r.switchTo(pawltest.Start(t))
	equal(t, [2]bool{<-states, <-states}, [2]bool{false, false})
	matches(t, context.Cause(lock.Context()), pawl.ErrLockLost, pawl.ErrClusterIDMismatch)
	matches(t, view.Err(), pawl.ErrClusterIDMismatch)
	_, err := c.Get(ctx, "k")
	matches(t, err, pawl.ErrClusterIDMismatch)

	r.switchTo(server) // Its responses to the last revocations must not count as a recovery.
	c.Close()
	late := make(chan bool)
	c.OnConnection(func(is bool) { late <- is })
	equal(t, <-late, false)
	equal(t, len(states), 0)
	equal(t, logged.Count("pawl: the cluster was restored or replaced, and this client has stopped; restart"), 1)
	equal(t, logged.Count("ERROR")+logged.Count("WARN"), 1)
}

func TestAnotherClusterEndsTheLocksOfAClosedClient(t *testing.T) {
	t.Parallel()
	r, other := newRelay(t, server), pawltest.Start(t, "--bcrypt-cost", "4")
	enableUsers(t, other, "root") // Its denials must not hide the mismatch.
	c, closed := connect(t, pawl.Config{Endpoints: r.endpoints, User: "app:app", Timeout: time.Hour}), make(chan error)
	matches(t, c.WithLock(t.Context(), "mismatch-closed", func(ctx context.Context, _ *pawl.Lock) error {
		go func() { closed <- c.Close() }()
		<-ctx.Done()
		r.switchTo(other)
		return <-closed
	}, pawl.TTL(time.Hour)), pawl.ErrLockLost, pawl.ErrClusterIDMismatch)
}

// logins returns how many logins a server has handled.
func logins(s *pawltest.Server) (n int) {
	response := must(http.Get(s.Endpoint + "/metrics"))
	defer response.Body.Close()
	for _, match := range regexp.MustCompile(`handled_total.*Authenticate.* (\d+)\n`).FindAllSubmatch(must(io.ReadAll(response.Body)), -1) {
		n += must(strconv.Atoi(string(match[1])))
	}
	return n
}

func TestAnOldPasswordCausesFewLoginsAndMayBecomeValidAgain(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), pawltest.Start(t, "--bcrypt-cost", "4")
	admin := enableUsers(t, s, "root", "app")
	for _, cfg := range []pawl.Config{{Endpoints: []string{s.Endpoint}, User: "app:app"}, {Etcd: connectEtcd(t, s, "app")}} {
		c := connect(t, cfg)
		view, lock := must(c.View(ctx, "k")), must(c.Lock(ctx, "lock", pawl.TTL(time.Hour)))
		before := logins(s)
		must(admin.UserChangePassword(ctx, "app", "new"))
		for range 200 {
			_, err := c.Get(ctx, "k")
			matches(t, err, pawl.ErrDenied)
		}
		if n := logins(s) - before; n < 1 || n > 10 {
			t.Errorf("200 calls have made %d logins", n)
		}
		must(admin.UserChangePassword(ctx, "app", "app"))
		until(t, "the client logs in", func() bool { _, err := c.Get(ctx, "k"); return !errors.Is(err, pawl.ErrDenied) })
		must(view.Wait(ctx, must(lock.Put(ctx, "k", ""))-1))
		equal(t, lock.Release(ctx), nil)
		c.Close()
	}
}

func TestBlockedConsumersDelayNoRenewal(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), connect(t, pawl.Config{})
	lock := must(c.Lock(ctx, "blocked-lock", pawl.TTL(2*time.Second)))
	defer lock.Release(ctx)
	must(c.Register(ctx, "blocked/service", "", 0)).OnChange(func(bool) { <-ctx.Done() })
	events, stop := iter.Pull2(c.Changes(ctx, "blocked/", must(client.Delete(ctx, "blocked/service"))))
	defer stop()
	events()
	for range 8 { // more than a watch keeps
		must(client.Put(ctx, "blocked/k", strings.Repeat("v", 1<<20)))
	}
	outlast(t, 3*time.Second)
	equal(t, lock.IsHeld() && isHeld(t, "blocked-lock"), true)
}

package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
)

// A trafficClass is a kind of traffic that has a dedicated connection, so that it is never
// delayed by the data of another class.
type trafficClass int

const (
	classCalls  trafficClass = iota
	classLeases              // lease renewals and the Subscribe stream
	classWatches
	classCount
)

// A link is a connection to one address of one endpoint.
type link struct {
	*grpc.ClientConn
	member            *member
	liveCtx           context.Context // the member's liveCtx when the link was created
	connectTime       time.Duration
	received          atomic.Int64 // bytes received; stays 0 with Config.Etcd
	endpoint, address int          // indexes into links.endpoints and the endpoint's members
	users             int          // reference count: one for its class, and one for each attempt
	stop              func() bool  // detaches the link from links.ctx
}

// links manages a client's connections.
type links struct {
	endpoints []*endpoint
	ctx       context.Context // Cancelling it closes all connections, and stops the engine.
	close     context.CancelFunc

	mu          sync.Mutex
	current     [classCount]*link
	searches    [classCount]*search
	first       int           // the endpoint with which the next search begins
	connectTime time.Duration // how long the last link took to connect
}

// A search finds the next link for a traffic class. All attempts that need the link share it.
type search struct {
	start    time.Time
	limitMin time.Duration // An attempt that times out does not cancel a younger search.
	ctx      context.Context
	cancel   context.CancelFunc
	done     chan struct{}
	err      error
	earlier  error // the previous search's error, which is returned instead of a timeout
}

const (
	searchInterval = 25 * time.Millisecond  // the minimum time between searches for one class
	searchLimitMin = 2 * time.Second        // lets handshakes finish, however short the attempt timeout is
	backoffMin     = 20 * time.Millisecond  // the delay after a member's first failure in a search
	staggerMax     = 250 * time.Millisecond // the maximum delay before the next endpoint or address is tried
)

// take returns the link for a traffic class, which the caller must release. It connects if
// necessary, trying all endpoints within limit.
func (ls *links) take(ctx context.Context, class trafficClass, limit time.Duration) (*link, error) {
	start := time.Now()
	for {
		l, s := ls.linkOrSearch(class, limit)
		if l != nil {
			return l, nil
		}
		select {
		case <-s.done:
			if s.err != nil {
				return nil, s.err
			}
		case <-time.After(limit - time.Since(start)):
			if time.Since(s.start) >= s.limitMin {
				s.cancel() // A stream may have started this search, with a timeout too long for a renewal.
			}
			return nil, cmp.Or(s.earlier, errors.New("no endpoint responded"))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// linkOrSearch returns the link for a traffic class. If there is none, it returns the search
// for one, which it starts if necessary.
func (ls *links) linkOrSearch(class trafficClass, limit time.Duration) (*link, *search) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.current[class]; l != nil {
		l.users++
		return l, nil
	}
	var delay time.Duration
	var earlier error
	if last := ls.searches[class]; last != nil {
		select {
		case <-last.done:
			delay = max(searchInterval-time.Since(last.start), 0)
			earlier = last.err
		default:
			return nil, last
		}
	}
	s := &search{start: time.Now().Add(delay), done: make(chan struct{}), earlier: earlier}
	s.limitMin = max(searchLimitMin, 2*ls.connectTime)
	s.ctx, s.cancel = context.WithTimeout(ls.ctx, max(limit, s.limitMin))
	ls.searches[class] = s
	first := ls.first
	time.AfterFunc(delay, func() { ls.search(class, s, first, limit) })
	return nil, s
}

// search connects to the endpoints in parallel, and assigns the first link to the class.
func (ls *links) search(class trafficClass, s *search, first int, limit time.Duration) {
	defer s.cancel()
	order := roundRobin(ls.endpoints, first, (*endpoint).isUnresponsive)
	l, err := race(order, limit/3, func(i int) (*link, error) { return ls.raceAddresses(s.ctx, i, limit) })
	ls.mu.Lock()
	defer ls.mu.Unlock()
	s.err = err
	if err != nil || l.member.failedInRound.Load() { // All other members have been tried.
		ls.beginRound()
	}
	if err == nil {
		ls.adopt(class, l)
	}
	close(s.done)
}

// raceAddresses returns a link to the first address of the endpoint i that connects.
func (ls *links) raceAddresses(ctx context.Context, i int, limit time.Duration) (*link, error) {
	e := ls.endpoints[i]
	members, err := e.resolve(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.url, err)
	}
	order := roundRobin(members, int(e.first.Load()), func(m *member) bool { return m.isUnresponsive.Load() })
	return race(order, limit/3, func(j int) (*link, error) {
		if members[j].failedInRound.Load() {
			// Delay a member that has failed, or it would win again if it is the closest.
			sleep(ctx, min(limit/3, time.Second))
		}
		l, err := ls.raceConnections(ctx, members[j], i, j)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.url, err)
		}
		return l, nil
	})
}

// raceConnections connects to one address, and returns the first result. Each time a timeout
// passes without a result, it opens another connection, because a load balancer may have chosen
// a dead member.
func (ls *links) raceConnections(ctx context.Context, m *member, endpoint, address int) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ls.mu.Lock()
	delay, timeout := m.healthCheckDelay(), m.healthCheckTimeout()
	ls.mu.Unlock()
	type result struct {
		link *link
		err  error
	}
	first := make(chan result, 1)
	var isDecided atomic.Bool
	for ; ; timeout = lengthened(timeout) {
		go func() {
			l := &link{member: m, endpoint: endpoint, address: address, users: 1}
			if err := l.connect(ctx, ls.endpoints[endpoint]); !isDecided.Swap(true) {
				first <- result{l, err}
			} else if err == nil {
				l.Close()
			}
		}()
		select {
		case r := <-first:
			return r.link, r.err
		case <-time.After(delay + timeout):
		}
	}
}

// adopt makes l the link for a traffic class. The next search will start at its address. The
// caller must hold ls.mu.
func (ls *links) adopt(class trafficClass, l *link) {
	l.stop = context.AfterFunc(ls.ctx, func() { l.Close() })
	m := l.member
	if m.liveCtx == nil {
		m.liveCtx, m.cancelLive = context.WithCancelCause(context.Background())
	}
	m.measure(l.connectTime)
	l.liveCtx, ls.connectTime = m.liveCtx, l.connectTime
	ls.current[class], ls.first = l, l.endpoint
	ls.endpoints[l.endpoint].first.Store(int64(l.address))
}

// roundRobin returns the candidates' indexes in round-robin order starting at first, with the
// unresponsive candidates last.
func roundRobin[T any](candidates []T, first int, isUnresponsive func(T) bool) []int {
	var order, last []int
	for offset := range candidates {
		i := (first + offset) % len(candidates)
		if isUnresponsive(candidates[i]) {
			last = append(last, i)
		} else {
			order = append(order, i)
		}
	}
	return append(order, last...)
}

// race returns the link of the first candidate that connects. The candidates start in the given
// order, staggered over at most spread, and a failure starts the next one early. Candidates
// that fail keep retrying until all have failed, so an unresponsive one does not hold them up.
func race(order []int, spread time.Duration, connect func(int) (*link, error)) (*link, error) {
	n := len(order)
	won, failed, over := make(chan *link), make(chan error, n), make(chan struct{})
	defer close(over)
	run := func(i int) {
		l, err := connect(i)
		if err != nil {
			failed <- err
		}
		delay := backoffMin // The first delays are short, because a leader election finishes quickly.
		for err != nil {
			select {
			case <-time.After(delay):
			case <-over:
				return
			}
			delay = min(delay*3/2, staggerMax)
			l, err = connect(i)
		}
		select {
		case won <- l:
		case <-over:
			l.Close()
		}
	}
	var errs []error
	for i := 0; len(errs) < n; i++ {
		var next <-chan time.Time
		if i < n {
			go run(order[i])
			next = time.After(min(spread/time.Duration(n), staggerMax))
		}
		select {
		case l := <-won:
			return l, nil
		case err := <-failed:
			errs = append(errs, err)
		case <-next:
		}
	}
	return nil, errors.Join(errs...)
}

// connect gives l a connection that has passed a health check, or whose server has no health
// service. A successful handshake is not enough, because a proxy completes it even for a dead
// member.
func (l *link) connect(ctx context.Context, e *endpoint) error {
	start := now()
	conn, err := e.dial(l)
	if err != nil {
		return err
	}
	var trailer metadata.MD
	out, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Trailer(&trailer), ownCodec)
	if out.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING {
		err = rpctypes.ErrGRPCNoLeader
	}
	if err != nil {
		if f := classify(err, trailer); f.mayRetry {
			conn.Close()
			if ctx.Err() != nil {
				return errors.New("timed out waiting for a response")
			}
			return f.err
		}
	}
	l.ClientConn, l.connectTime = conn, now()-start
	return nil
}

func (ls *links) release(l *link) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.dropUser()
}

// dropUser closes l when its last user is gone, unless the client's shutdown is closing it. The
// caller must hold links.mu.
func (l *link) dropUser() {
	l.users--
	if l.users == 0 && l.stop() {
		go l.Close()
	}
}

// failOver moves a traffic class to the next endpoint after a failure on l. With allClasses,
// the other classes fail over from that member too, because a NAT gateway may have dropped all
// their connections. Attempts in flight continue, since retrying them would add to the load on
// a slow member.
func (ls *links) failOver(class trafficClass, l *link, allClasses bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.current[class] == l {
		ls.drop(l, allClasses)
	}
}

// beginRound starts a new round, in which every member counts as untried.
func (ls *links) beginRound() {
	for _, e := range ls.endpoints {
		for _, m := range e.known() {
			m.failedInRound.Store(false)
		}
	}
}

// drop detaches l from its traffic class. Later searches delay its member until all other
// members have been tried. The caller must hold ls.mu.
func (ls *links) drop(l *link, allClasses bool) {
	l.member.failedInRound.Store(true)
	if !slices.ContainsFunc(ls.endpoints, (*endpoint).hasUntriedMember) {
		ls.beginRound()
	}
	ls.first = l.endpoint + 1
	ls.endpoints[l.endpoint].first.Store(int64(l.address + 1))
	for i, other := range ls.current {
		hasSameMember := other != nil && other.member == l.member
		if other == l || (allClasses && hasSameMember) {
			ls.current[i] = nil
			other.dropUser()
		}
	}
}

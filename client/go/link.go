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

// A lane is a kind of traffic with a connection of its own, so that it never
// waits behind the data of another kind.
type trafficClass int

const (
	classCalls  trafficClass = iota
	classLeases              // the renewals, and the reports about locks
	classWatches
	classCount
)

// A link is a connection to one address of one endpoint.
type link struct {
	*grpc.ClientConn
	member            *member
	liveCtx           context.Context // that of the member when the link was made
	connectTime       time.Duration
	received          atomic.Int64 // bytes; stays 0 with Config.Etcd
	endpoint, address int          // indexes
	users             int          // its lane and the attempts on it; the last one closes it
	stop              func() bool  // detaches it from links.ctx
}

// links has the connections of a client.
type links struct {
	endpoints []*endpoint
	ctx       context.Context // Its end closes all connections.
	close     context.CancelFunc

	mu          sync.Mutex
	current     [classCount]*link
	searches    [classCount]*search
	first       int           // the endpoint with which the next search begins
	connectTime time.Duration // of the last link
}

// A search finds the next link of a lane, for all attempts that need it.
type search struct {
	start    time.Time
	limitMin time.Duration // No attempt ends it earlier.
	ctx      context.Context
	cancel   context.CancelFunc
	done     chan struct{}
	err      error
	earlier  error // the error of the previous search, which a caller gets in place of a timeout
}

const (
	searchInterval = 25 * time.Millisecond  // the least time between the searches of a lane
	searchLimitMin = 2 * time.Second        // lets handshakes finish, however short the attempts are
	backoffMin     = 20 * time.Millisecond  // after the first refusal of a member in a search
	staggerMax     = 250 * time.Millisecond // the head start of an endpoint or address
)

// take returns the link of a lane, which the caller must release. It connects
// if necessary, and tries all endpoints within limit.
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
				s.cancel() // A stream may have begun this search, with a limit too long for a renewal.
			}
			return nil, cmp.Or(s.earlier, errors.New("no endpoint responds"))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// linkOrSearch returns the link of a lane, or else its search, which it starts if none runs.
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

// search races the endpoints, and gives the first link to the lane.
func (ls *links) search(class trafficClass, s *search, first int, limit time.Duration) {
	defer s.cancel()
	order := roundRobin(ls.endpoints, first, (*endpoint).isUnresponsive)
	l, err := race(order, limit/3, func(i int) (*link, error) { return ls.raceAddresses(s.ctx, i, limit) })
	ls.mu.Lock()
	defer ls.mu.Unlock()
	s.err = err
	if err != nil || l.member.failedInRound.Load() { // All others have had their turn.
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
		if members[j].failedInRound.Load() { // It starts late, or it would win again if it is the nearest.
			sleep(ctx, min(limit/3, time.Second))
		}
		l, err := ls.raceConnections(ctx, members[j], i, j)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.url, err)
		}
		return l, nil
	})
}

// raceConnections connects to one address, and returns the first result. It adds a connection
// after each timeout without one, because a load balancer may have chosen a dead member.
func (ls *links) raceConnections(ctx context.Context, m *member, endpoint, address int) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ls.mu.Lock()
	delay, timeout := m.probeDelay(), m.probeTimeout()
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

// adopt makes a new link that of a lane. The next search begins with its address. It needs ls.mu.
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

// roundRobin returns the indexes of the candidates from first on, with the unresponsive ones last.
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

// race returns the link of the first candidate that connects. They start
// in the given order, all within spread, and earlier after a failure. Those
// that fail try again until all have failed, so an unresponsive one does not hold them up.
func race(order []int, spread time.Duration, connect func(int) (*link, error)) (*link, error) {
	n := len(order)
	won, failed, over := make(chan *link), make(chan error, n), make(chan struct{})
	defer close(over)
	run := func(i int) {
		l, err := connect(i)
		if err != nil {
			failed <- err
		}
		delay := backoffMin // The first delays are short, because an election ends soon.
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

// connect gives l a connection that has passed a health check, or whose server does not
// offer one. A handshake would not do, since a proxy completes it for a dead member.
func (l *link) connect(ctx context.Context, e *endpoint) error {
	start := now()
	conn, err := e.dial(l)
	if err != nil {
		return err
	}
	var trailer metadata.MD
	out, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Trailer(&trailer))
	if out.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING {
		err = rpctypes.ErrGRPCNoLeader
	}
	if err != nil {
		if f := classify(err, trailer); f.mayRetry {
			conn.Close()
			if ctx.Err() != nil {
				return errors.New("no response")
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

// dropUser closes l after its last user, unless the end of the client does that. It needs links.mu.
func (l *link) dropUser() {
	l.users--
	if l.users == 0 && l.stop() {
		go l.Close()
	}
}

// leave moves a lane to the next endpoint after a failure on l. With allClasses the
// other lanes leave that member too, because a NAT may have forgotten them all.
// Attempts in flight go on: retrying them would add to the load of a slow member.
func (ls *links) failOver(class trafficClass, l *link, allClasses bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.current[class] == l {
		ls.drop(l, allClasses)
	}
}

// beginRound gives each member a new turn.
func (ls *links) beginRound() {
	for _, e := range ls.endpoints {
		for _, m := range e.known() {
			m.failedInRound.Store(false)
		}
	}
}

// drop takes l from its lane. Its member starts late in the next searches, until all others
// have had their turn. It needs ls.mu.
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

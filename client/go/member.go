package pawl

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
)

// A member is one address of an endpoint. Its fields tell an unresponsive member from a busy
// one: see "Failover" in docs/lock-protocol.md. The times are by now().
//
// If a call waits and nothing arrives for the probe delay, a probe is sent. A member that
// answers it is busy. One that sends nothing within the timeout is unresponsive.
type member struct {
	address        string
	heardAt        atomic.Int64 // when anything last arrived, on any connection
	isUnresponsive atomic.Bool  // It has missed a probe, and nothing has arrived since.
	failedInRound  atomic.Bool  // It has failed in the present round: see links.drop.

	// links.mu guards the other fields.
	liveCtx      context.Context // ends with errUnresponsive; nil until a link needs it
	cancelLive   context.CancelCauseFunc
	waiting      map[*link]int // the calls that wait for a response
	waitingSince time.Duration
	isMonitored  bool          // monitor runs.
	roundTrip    time.Duration // the shortest recent time to connect or to respond
	busyProbes   int           // the probes that it has answered since its last prompt response
	slowestProbe time.Duration
	slowestAt    time.Duration
}

const (
	probeDelayMin   = 150 * time.Millisecond
	probeTimeoutMin = 250 * time.Millisecond
	probeMemory     = 10 * time.Second        // for how long a slow probe lengthens the timeout
	probeTimeMax    = 1500 * time.Millisecond // A slower probe counts as this.
	doublingsMax    = 4                       // of the probe delay
	stepsPerTimeout = 5                       // the parts in which the timeout is counted: see probe
	probeStepsMax   = 8 * stepsPerTimeout     // for which a late response is awaited
)

var errUnresponsive = errors.New("the member is unresponsive")

// hear records that something has arrived from m.
func (m *member) recordArrival() {
	m.heardAt.Store(int64(now()))
	m.isUnresponsive.Store(false)
}

// measure records a response time. The round trip falls at once and rises slowly.
func (m *member) measure(d time.Duration) {
	if m.roundTrip != 0 {
		d = min(d, m.roundTrip*9/8+time.Millisecond)
	}
	m.roundTrip = d
}

// probeDelay returns the idle time after which the first probe is due. A response within it is
// prompt.
func (m *member) probeDelay() time.Duration { return max(probeDelayMin, 2*m.roundTrip) }

// probeAt returns when the next probe is due, if a call still waits then.
func (m *member) probeAt() time.Duration {
	quietSince := max(m.waitingSince, time.Duration(m.heardAt.Load()))
	delay := m.probeDelay() << min(m.busyProbes, doublingsMax)
	return quietSince + delay
}

// probeTimeout returns the time within which the member must answer a probe.
func (m *member) probeTimeout() time.Duration {
	if now()-m.slowestAt > probeMemory {
		m.slowestProbe = 0
	}
	return max(probeTimeoutMin, 2*m.slowestProbe, 2*m.roundTrip)
}

// expect records that a call waits on l, until the caller calls done.
func (ls *links) expect(l *link) (done func(hasResponse bool)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	m, start := l.member, now()
	if len(m.waiting) == 0 {
		m.waiting, m.waitingSince = map[*link]int{}, start
	}
	m.waiting[l]++
	if !m.isMonitored {
		m.isMonitored = true
		go ls.monitor(m)
	}
	return func(hasResponse bool) {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		m.waiting[l]--
		if m.waiting[l] == 0 {
			delete(m.waiting, l)
		}
		if !hasResponse {
			return
		}
		took := now() - start
		m.recordArrival()
		if took < m.probeDelay() {
			m.busyProbes = 0
		}
		m.measure(took)
	}
}

// monitor sends the probes for a member, one at a time, for as long as calls wait there.
func (ls *links) monitor(m *member) {
	for ls.ctx.Err() == nil {
		step, isWaiting := ls.nextStep(m)
		if !isWaiting {
			return
		}
		if step.link != nil {
			ls.probe(step.link, step.timeout)
			ls.release(step.link)
		} else {
			sleep(ls.ctx, step.delay)
		}
	}
}

// A monitorStep is a probe that is due, or else a delay.
type monitorStep struct {
	link    *link // for the probe; the monitor must release it
	timeout time.Duration
	delay   time.Duration
}

// nextStep returns what the monitor of m does next. If no call waits, the monitor must end.
func (ls *links) nextStep(m *member) (_ monitorStep, isWaiting bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for l := range m.waiting { // Any of these links will do.
		if left := m.probeAt() - now(); left > 0 {
			return monitorStep{delay: min(left, probeDelayMin)}, true // A prompt response may shorten the delay.
		}
		l.users++
		return monitorStep{link: l, timeout: m.probeTimeout()}, true
	}
	m.isMonitored = false
	return monitorStep{}, false
}

// probe sends a probe, and leaves the member if nothing arrives within timeout. It counts
// that time in steps, and omits those that end late, because the process did not run then.
//
// A probe that fails without a response is not an answer. Unless something else has
// arrived, it lasts for the timeout too, so that the monitor does not spin.
func (ls *links) probe(l *link, timeout time.Duration) {
	ctx, cancel := context.WithCancel(ls.ctx)
	defer cancel()
	sentAt, step := now(), timeout/stepsPerTimeout
	result := make(chan bool, 1)
	go func() { result <- l.answersProbe(ctx) }()
	hasFailed, hasLeft := false, false
	for steps, quietSteps := 0, 0; steps < probeStepsMax; {
		start := now()
		select {
		case isAnswered := <-result:
			if isAnswered {
				ls.recordAnswer(l.member, min(now()-sentAt, time.Duration(steps+1)*step))
				return
			}
			hasFailed = true
		case <-time.After(step):
			if isOnTime := now()-start < 2*step; isOnTime {
				steps++
				quietSteps++
			}
		case <-ctx.Done():
			return
		}
		heardAt := time.Duration(l.member.heardAt.Load())
		if heardAt > start {
			quietSteps = 0
		}
		if quietSteps == stepsPerTimeout && !hasLeft {
			hasLeft = true
			ls.failOverUnresponsive(l)
		}
		if isDecided := hasLeft || heardAt >= sentAt; hasFailed && isDecided {
			return
		}
	}
}

// answersProbe sends a probe on l, and reports whether it gets a response.
func (l *link) answersProbe(ctx context.Context) bool {
	// A member refuses an unknown service at once. For its own status it may ask the leader.
	in := &grpc_health_v1.HealthCheckRequest{Service: "probe"}
	var trailer metadata.MD
	_, err := grpc_health_v1.NewHealthClient(l).Check(ctx, in, grpc.Trailer(&trailer))
	return hasResponse(err, trailer)
}

// recordAnswer records that m has answered a probe within the time took.
func (ls *links) recordAnswer(m *member, took time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	m.recordArrival()
	m.busyProbes++
	m.recordProbeTime(took)
}

// recordProbeTime makes the timeout at least twice as long as took.
func (m *member) recordProbeTime(took time.Duration) {
	if took >= m.slowestProbe {
		m.slowestProbe, m.slowestAt = min(took, probeTimeMax), now()
	}
}

// lengthened returns the timeout that follows one without a response.
func lengthened(timeout time.Duration) time.Duration { return timeout * 5 / 4 }

// failOverUnresponsive drops the links of all lanes to the member of l.
// The attempts there end. Only a write without a sequence stays, because it cannot be retried.
func (ls *links) failOverUnresponsive(l *link) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	m := l.member
	m.isUnresponsive.Store(true)
	if hasFailedOver := m.liveCtx == nil || m.liveCtx != l.liveCtx; hasFailedOver {
		return
	}
	m.recordProbeTime(lengthened(m.probeTimeout()) / 2)
	const allClasses = true
	ls.drop(l, allClasses)
	m.cancelLive(errUnresponsive)
	m.liveCtx = nil
}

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

// A member is one address of an endpoint. It tracks what is needed to distinguish an
// unresponsive member from a busy one: see "Failover" in docs/internals/lock-protocol.md. All times
// come from now().
//
// If a call is pending and nothing arrives for the health check delay, a health check is sent. A
// member that answers the health check is busy. One that sends nothing within the health check
// timeout is unresponsive.
type member struct {
	address        string
	heardAt        atomic.Int64 // when anything last arrived, on any connection
	isUnresponsive atomic.Bool  // It missed a health check, and nothing has arrived since.
	failedInRound  atomic.Bool  // It has failed in the current round: see links.drop.

	// links.mu guards the other fields.
	liveCtx            context.Context // cancelled with errUnresponsive; nil until a link needs it
	cancelLive         context.CancelCauseFunc
	waiting            map[*link]int // the number of pending calls on each link
	waitingSince       time.Duration
	isMonitored        bool          // The monitor goroutine is running.
	roundTrip          time.Duration // the shortest recent time to connect or to respond
	busyHealthChecks   int           // the number answered since the last prompt response
	slowestHealthCheck time.Duration
	slowestAt          time.Duration
}

const (
	healthCheckDelayMin   = 150 * time.Millisecond
	healthCheckTimeoutMin = 250 * time.Millisecond
	healthCheckMemory     = 10 * time.Second        // how long a slow check extends the timeout
	healthCheckTimeMax    = 1500 * time.Millisecond // the cap on a check's measured time
	doublingsMax          = 4                       // how many times the health check delay can double
	stepsPerTimeout       = 5                       // The timeout is counted in steps: see checkHealth.
	healthCheckStepsMax   = 8 * stepsPerTimeout     // how long a check stays open for a late response
)

var errUnresponsive = errors.New("the member is unresponsive")

// recordArrival records that data has arrived from m.
func (m *member) recordArrival() {
	m.heardAt.Store(int64(now()))
	m.isUnresponsive.Store(false)
}

// measure records a response time. The round-trip estimate falls immediately and rises slowly.
func (m *member) measure(d time.Duration) {
	if m.roundTrip != 0 {
		d = min(d, m.roundTrip*9/8+time.Millisecond)
	}
	m.roundTrip = d
}

// healthCheckDelay returns the idle time after which the first health check is due. A response that
// arrives within this time counts as prompt.
func (m *member) healthCheckDelay() time.Duration { return max(healthCheckDelayMin, 2*m.roundTrip) }

// healthCheckAt returns when the next health check is due, if a call is still pending at that time.
func (m *member) healthCheckAt() time.Duration {
	quietSince := max(m.waitingSince, time.Duration(m.heardAt.Load()))
	delay := m.healthCheckDelay() << min(m.busyHealthChecks, doublingsMax)
	return quietSince + delay
}

// healthCheckTimeout returns the time within which the member must answer a health check.
func (m *member) healthCheckTimeout() time.Duration {
	if now()-m.slowestAt > healthCheckMemory {
		m.slowestHealthCheck = 0
	}
	return max(healthCheckTimeoutMin, 2*m.slowestHealthCheck, 2*m.roundTrip)
}

// expect records that a call is pending on l, until the caller calls done.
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
		if took < m.healthCheckDelay() {
			m.busyHealthChecks = 0
		}
		m.measure(took)
	}
}

// monitor sends health checks to a member, one at a time, as long as calls to it are pending.
func (ls *links) monitor(m *member) {
	for ls.ctx.Err() == nil {
		step, isWaiting := ls.nextStep(m)
		if !isWaiting {
			return
		}
		if step.link != nil {
			ls.checkHealth(step.link, step.timeout)
			ls.release(step.link)
		} else {
			sleep(ls.ctx, step.delay)
		}
	}
}

// A monitorStep is a health check that is due, or else a delay.
type monitorStep struct {
	link    *link // the link to check, which the monitor must release
	timeout time.Duration
	delay   time.Duration
}

// nextStep returns what m's monitor should do next. If no call is pending, the monitor must
// exit.
func (ls *links) nextStep(m *member) (_ monitorStep, isWaiting bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for l := range m.waiting { // Any of these links will do.
		if left := m.healthCheckAt() - now(); left > 0 {
			return monitorStep{delay: min(left, healthCheckDelayMin)}, true // A prompt response may shorten the delay.
		}
		l.users++
		return monitorStep{link: l, timeout: m.healthCheckTimeout()}, true
	}
	m.isMonitored = false
	return monitorStep{}, false
}

// checkHealth sends a health check, and fails over if nothing arrives within timeout. It counts the
// time in steps, and disregards steps that finish late, because the process was not running during
// them.
//
// A health check that fails without a response does not count as answered. Unless other data has
// arrived, checkHealth still waits for the full timeout, so that the monitor does not spin.
func (ls *links) checkHealth(l *link, timeout time.Duration) {
	ctx, cancel := context.WithCancel(ls.ctx)
	defer cancel()
	sentAt, step := now(), timeout/stepsPerTimeout
	result := make(chan bool, 1)
	go func() { result <- l.answersHealthCheck(ctx) }()
	hasFailed, hasLeft := false, false
	for steps, quietSteps := 0, 0; steps < healthCheckStepsMax; {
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

// answersHealthCheck sends a health check on l, and reports whether it gets a response.
func (l *link) answersHealthCheck(ctx context.Context) bool {
	// A member rejects an unknown service immediately, but may contact the leader for its own
	// status.
	in := &grpc_health_v1.HealthCheckRequest{Service: "probe"}
	var trailer metadata.MD
	_, err := grpc_health_v1.NewHealthClient(l).Check(ctx, in, grpc.Trailer(&trailer), ownCodec)
	return hasResponse(err, trailer)
}

// recordAnswer records that m has answered a health check, and how long that took.
func (ls *links) recordAnswer(m *member, took time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	m.recordArrival()
	m.busyHealthChecks++
	m.recordHealthCheckTime(took)
}

// recordHealthCheckTime extends the health check timeout to at least twice took.
func (m *member) recordHealthCheckTime(took time.Duration) {
	if took >= m.slowestHealthCheck {
		m.slowestHealthCheck, m.slowestAt = min(took, healthCheckTimeMax), now()
	}
}

// lengthened returns the timeout to use after one that expired without a response.
func lengthened(timeout time.Duration) time.Duration { return timeout * 5 / 4 }

// failOverUnresponsive drops the links of all traffic classes to l's member, and cancels the
// attempts on them. Only a write without a sequence number keeps waiting, because it cannot be
// retried.
func (ls *links) failOverUnresponsive(l *link) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	m := l.member
	m.isUnresponsive.Store(true)
	if hasFailedOver := m.liveCtx == nil || m.liveCtx != l.liveCtx; hasFailedOver {
		return
	}
	m.recordHealthCheckTime(lengthened(m.healthCheckTimeout()) / 2)
	const allClasses = true
	ls.drop(l, allClasses)
	m.cancelLive(errUnresponsive)
	m.liveCtx = nil
}

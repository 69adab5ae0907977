// Canary puts a light load on two members while a fault lasts, and prints what the clients saw as
// JSON.
//
//	canary SECONDS HEALTHY_ENDPOINT FAULTY_ENDPOINT
//
// It first prints the line "ready"; the caller then injects the fault for SECONDS.
// tests/bench/README.md explains the results.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

const (
	putInterval = 190 * time.Millisecond // It drifts against heartbeats and quota periods.
	callTimeout = 5 * time.Second
	lockTTL     = 10 // In seconds. With a 5 s election timeout, etcd grants no less than 8.
	holdTime    = 20 * time.Millisecond

	// The load continues after the fault, because a reaction to the fault may come late.
	recoveryMin = 2 * time.Second
	recoveryMax = 20 * time.Second
)

// A client is connected to one member, where it holds a lock and has a watch.
type client struct {
	*clientv3.Client
	key            string
	session        *concurrency.Session
	lock           *concurrency.Mutex
	watch          clientv3.WatchChan
	holder, waiter int64 // The leases of handOver, which outlast the trial.
	firstTerm      uint64

	mutex      sync.Mutex                 // It protects the fields below.
	latencies  map[string][]time.Duration // By operation, for the calls that began during the fault.
	calls      int
	failures   int
	lastWrite  time.Time
	longestGap time.Duration
	revision   int64 // The highest revision that a put has returned.
	term       uint64
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect(key, endpoint string) *client {
	ctx := context.Background()
	c := &client{key: key, latencies: map[string][]time.Duration{}}
	c.Client = must(clientv3.NewFromURL(endpoint))
	c.session = must(concurrency.NewSession(c.Client, concurrency.WithTTL(lockTTL)))
	c.lock = concurrency.NewMutex(c.session, "held/"+key)
	check(c.lock.Lock(ctx))
	// As in Kubernetes, the watch ends if its member has no leader.
	c.watch = c.Watch(clientv3.WithRequireLeader(ctx), key)
	c.holder = int64(must(c.Grant(ctx, 600)).ID)
	c.waiter = int64(must(c.Grant(ctx, 600)).ID)
	c.firstTerm = c.lock.Header().RaftTerm
	return c
}

// begin makes the last put before the fault.
func (c *client) begin() {
	c.lastWrite = time.Now()
	check(c.put(context.Background()))
	if c.term != c.firstTerm {
		log.Fatal("the leader has changed before the fault")
	}
}

func (c *client) put(ctx context.Context) error {
	response, err := c.Put(ctx, c.key, strings.Repeat("v", 256))
	if err != nil {
		return err
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.longestGap = max(c.longestGap, time.Since(c.lastWrite))
	c.lastWrite = time.Now()
	c.revision = max(c.revision, response.Header.Revision)
	c.term = max(c.term, response.Header.RaftTerm)
	return nil
}

func (c *client) get(ctx context.Context) error {
	_, err := c.Get(ctx, c.key)
	return err
}

// handOver takes a new lock, releases it after holdTime, and returns when a waiter has acquired it.
func (c *client) handOver(ctx context.Context) error {
	locks := v3lockpb.NewLockClient(c.ActiveConnection())
	name := fmt.Append(nil, "passed/", rand.Uint64())
	held, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: c.holder})
	if err != nil {
		return err
	}
	time.AfterFunc(holdTime, func() {
		// If the lock is not released, the waiter times out.
		_, _ = locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key})
	})
	_, err = locks.Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: c.waiter})
	return err
}

// call runs one operation. A failure counts as callTimeout, so that rejecting calls is not
// rewarded.
func (c *client) call(name string, operation func(context.Context) error, faultEnd time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	start := time.Now()
	err := operation(ctx)
	latency := time.Since(start)

	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.calls++
	if err != nil {
		log.Printf("%s at the %s member failed after %v: %v", name, c.key, latency, err)
		c.failures++
		latency = callTimeout
	}
	if start.Before(faultEnd) {
		c.latencies[name] = append(c.latencies[name], latency)
	}
}

func (c *client) wroteAfter(moment time.Time) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.lastWrite.After(moment)
}

// load starts calls at a fixed rate, however slow the member is, until the member has recovered.
func (c *client) load(faultEnd time.Time) {
	var calls sync.WaitGroup
	ticks := time.Tick(putInterval)
	for i := 0; !c.wroteAfter(faultEnd.Add(recoveryMin)) && time.Since(faultEnd) < recoveryMax; i++ {
		<-ticks
		calls.Go(func() { c.call("put", c.put, faultEnd) })
		if i%3 == 1 {
			calls.Go(func() { c.call("get", c.get, faultEnd) })
		}
		if i%6 == 2 {
			calls.Go(func() { c.call("lock", c.handOver, faultEnd) })
		}
	}
	c.mutex.Lock()
	c.longestGap = max(c.longestGap, time.Since(c.lastWrite))
	c.mutex.Unlock()
	calls.Wait()
}

// lostLock reports whether the session has ended, or the member cannot confirm the lock.
func (c *client) lostLock() bool {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	response, err := c.Get(ctx, c.lock.Key())
	select {
	case <-c.session.Done():
		log.Printf("the session at the %s member has ended; its key exists: %t", c.key, err == nil && response.Count > 0)
		return true
	default:
		return err != nil || response.Count == 0
	}
}

// lostWatch reports whether the watch has ended, has skipped an event, or lacks the last put.
func (c *client) lostWatch() bool {
	timeout := time.After(callTimeout)
	var version, revision int64
	for revision < c.revision {
		select {
		case response, open := <-c.watch:
			if !open || response.Err() != nil {
				log.Printf("the watch at the %s member has ended", c.key)
				return true
			}
			for _, event := range response.Events {
				if version++; event.Kv.Version != version {
					return true
				}
				revision = event.Kv.ModRevision
			}
		case <-timeout:
			return true
		}
	}
	return false
}

func (c *client) percentileMs(name string, percent int) float64 {
	sorted := slices.Sorted(slices.Values(c.latencies[name]))
	return float64(sorted[len(sorted)*percent/100].Microseconds()) / 1000
}

func (c *client) measure(faultEnd time.Time) map[string]any {
	c.load(faultEnd)
	return map[string]any{
		"put_ms":       c.percentileMs("put", 50),
		"put_p90_ms":   c.percentileMs("put", 90),
		"get_ms":       c.percentileMs("get", 50),
		"lock_ms":      c.percentileMs("lock", 50),
		"gap_ms":       c.longestGap.Milliseconds(),
		"calls":        c.calls,
		"failed_calls": c.failures,
		"lost_lock":    c.lostLock(),
		"lost_watch":   c.lostWatch(),
		"new_terms":    c.term - c.firstTerm,
	}
}

// exitIfMachineStalls rejects the trial if this process was not scheduled for a while, because
// the servers have then suffered a fault that nobody injected.
func exitIfMachineStalls() {
	for {
		start := time.Now()
		time.Sleep(100 * time.Millisecond)
		if slept := time.Since(start); slept > 350*time.Millisecond {
			log.Fatalf("the machine is overloaded: a sleep of 100ms took %v", slept)
		}
	}
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: canary SECONDS HEALTHY_ENDPOINT FAULTY_ENDPOINT")
	}
	log.SetFlags(log.Lmicroseconds)
	go exitIfMachineStalls()
	healthy, faulty := connect("healthy", os.Args[2]), connect("faulty", os.Args[3])
	// The sessions get their first keepalive, and the fault comes at any point between two heartbeats.
	time.Sleep(time.Second + rand.N(100*time.Millisecond))
	healthy.begin()
	faulty.begin()
	faultEnd := time.Now().Add(must(time.ParseDuration(os.Args[1] + "s")))
	log.Print("the fault begins")
	fmt.Println("ready")

	atFaulty := make(chan map[string]any)
	go func() { atFaulty <- faulty.measure(faultEnd) }()
	atHealthy := healthy.measure(faultEnd)
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"healthy": atHealthy, "faulty": <-atFaulty}))
}

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/metadata"
)

var generators = map[string]traffic.Traffic{
	"EtcdPut":                traffic.EtcdPut,
	"EtcdDelete":             traffic.EtcdDelete,
	"EtcdPutDeleteLease":     traffic.EtcdPutDeleteLease,
	"Kubernetes":             traffic.Kubernetes,
	"KubernetesCreateDelete": traffic.KubernetesCreateDelete,
}

const (
	compactionPeriod = 500 * time.Millisecond
	retryDelay       = 50 * time.Millisecond
	// finishTimeout only ends a run in which the cluster has not recovered.
	finishTimeout = time.Minute
)

// A recorder runs the clients of one history.
type recorder struct {
	endpoints []string
	clients   *client.ClientSet

	mu      sync.Mutex
	watched []int64 // for each member, the last revision that its watch has passed
}

// withToken makes requests carry the token in an environment variable, if that is set. etcd's
// recording client cannot log in, but it passes on the metadata of its context.
func withToken(ctx context.Context, variable string) context.Context {
	if token := os.Getenv(variable); token != "" {
		return metadata.NewOutgoingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, token))
	}
	return ctx
}

func record(dir, name string, endpoints []string) error {
	generator, ok := generators[name]
	if !ok {
		return fmt.Errorf("there is no traffic generator %q", name)
	}
	r := &recorder{
		endpoints: endpoints,
		clients:   client.NewSet(identity.NewIDProvider(), time.Now()),
		watched:   slices.Repeat([]int64{1}, len(endpoints)),
	}
	runErr := r.run(withToken(context.Background(), "USER_TOKEN"), generator)

	// The history of a failed run is saved too, because it may explain the failure.
	detail := &report.TrafficDetail{ExpectUniqueRevision: generator.ExpectUniqueRevision()}
	history, err := report.NewTestReport(zap.NewNop(), dir, nil, detail)
	if err != nil {
		return err
	}
	history.SetClientReports(r.clients.Reports())
	return errors.Join(runErr, history.SaveEtcdData())
}

func (r *recorder) run(ctx context.Context, generator traffic.Traffic) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	if err := traffic.CheckEmptyDatabaseAtStart(ctx, zap.NewNop(), r.endpoints, r.clients); err != nil {
		return err
	}
	for i, endpoint := range r.endpoints {
		c, err := r.clients.NewClient([]string{endpoint})
		if err != nil {
			return err
		}
		running.Go(func() { r.watchMember(ctx, c, i) })
	}

	terminated, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	var sending sync.WaitGroup
	if err := r.startTraffic(ctx, &sending, generator, terminated.Done()); err != nil {
		return err
	}
	fmt.Println("started")
	<-terminated.Done()
	time.AfterFunc(finishTimeout, cancel)
	sending.Wait()
	return r.finish(ctx)
}

// startTraffic starts etcd's default mix of clients, and a client that compacts.
func (r *recorder) startTraffic(ctx context.Context, wg *sync.WaitGroup, generator traffic.Traffic, finish <-chan struct{}) error {
	profile := traffic.KeyValueMedium
	requests := traffic.RunTrafficLoopParam{
		// A larger burst would use up the revisions of a fault in a moment.
		QPSLimiter:                         rate.NewLimiter(rate.Limit(profile.MaximalQPS), 20),
		IDs:                                r.clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
		KeyStore:                           traffic.NewKeyStore(10, "key"),
		Storage:                            traffic.NewKubernetesStorage(),
		Finish:                             finish,
	}
	watches := traffic.RunWatchLoopParam{
		Config:     traffic.WatchDefault,
		QPSLimiter: requests.QPSLimiter,
		KeyStore:   requests.KeyStore,
		Storage:    requests.Storage,
		Finish:     finish,
		Logger:     zap.NewNop(),
	}
	compactor, err := r.clients.NewClient(r.endpoints)
	if err != nil {
		return err
	}
	wg.Go(func() { r.compact(withToken(ctx, "ROOT_TOKEN"), compactor, finish) })
	return errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, wg, &profile, r.endpoints, r.clients, generator, requests),
		traffic.SimulateWatchTraffic(ctx, wg, &watches.Config, r.endpoints, r.clients, generator, watches),
	)
}

// watchMember watches all keys on one member, and resumes the watch whenever it ends.
func (r *recorder) watchMember(ctx context.Context, c *client.RecordingClient, member int) {
	last := int64(1)
	for ; ctx.Err() == nil; time.Sleep(retryDelay) {
		for response := range c.Watch(ctx, "", last+1, true, true, true) {
			last = max(last, response.CompactRevision-1)
			for _, event := range response.Events {
				last = event.Kv.ModRevision
			}
			r.mu.Lock()
			r.watched[member] = last
			r.mu.Unlock()
		}
	}
}

// watchedRange returns the revisions of the slowest and of the fastest watchMember.
func (r *recorder) watchedRange() (slowest, fastest int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Min(r.watched), slices.Max(r.watched)
}

// compact takes the place of etcd's compaction traffic. It compacts only revisions that a watch
// has delivered, because findPersisted needs their events. It stays up to 200 revisions behind,
// so that some reads and watches of old revisions succeed, and others do not.
func (r *recorder) compact(ctx context.Context, c *client.RecordingClient, finish <-chan struct{}) {
	last := int64(1)
	for {
		select {
		case <-finish:
			return
		case <-time.After(compactionPeriod):
		}
		_, fastest := r.watchedRange()
		if revision := fastest - rand.Int64N(200); revision > last {
			last = revision
			request, cancel := context.WithTimeout(ctx, traffic.RequestTimeout)
			_, _ = c.Compact(request, revision) // the history has the result
			cancel()
		}
	}
}

// finish makes a last write, and waits until every member has delivered its event. All earlier
// writes that took effect then have an event in the history.
func (r *recorder) finish(ctx context.Context) error {
	c, err := r.clients.NewClient(r.endpoints)
	if err != nil {
		return err
	}
	response, err := c.Put(ctx, "last", "write")
	if err != nil {
		return fmt.Errorf("the last write failed: %w", err)
	}
	for ; ; time.Sleep(retryDelay) {
		slowest, _ := r.watchedRange()
		if slowest >= response.Header.Revision {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("a watch is stuck at revision %d of %d", slowest, response.Header.Revision)
		}
	}
}

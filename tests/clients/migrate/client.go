// client.go - a user of etcd's Go client that runs all the time, while the commands of
// docs/deploy/migrating.md migrate its store. It does nothing for the migration.
// The argument is its endpoints.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// The deadline only ends a run that hangs.
var ctx, _ = context.WithTimeout(context.Background(), 15*time.Minute)

func must[T any](result T, err error) T {
	if err != nil {
		fmt.Println("not ok", err)
		panic(err)
	}
	return result
}

func fact(text string, holds bool) {
	if !holds {
		fmt.Println("not ok", text)
		os.Exit(1)
	}
	fmt.Println("ok", text)
}

// login connects to one member, so that the client can watch on etcd. A client logs in before
// each stream. If it then opens the stream at a member of etcd that has not applied the login
// yet, the watch ends with "invalid auth token". Other calls are retried after that error.
func login(user string) *clientv3.Client {
	return loginAt(strings.Split(os.Args[1], ",")[:1], user)
}

func loginAt(endpoints []string, user string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		Username:  user, Password: user,
		DialTimeout: time.Minute,
		Logger:      zap.NewNop(),
	}))
}

// follow runs blocks of the document.
func follow(blocks ...string) bool {
	command := exec.Command("bash", append([]string{"-c", `migrate laptop "$@"`, "bash"}, blocks...)...)
	command.Stderr = os.Stderr
	return command.Run() == nil
}

// count adds 1 to /app/counter, again and again. Each value is written once, also if a
// response is lost. It sends the last value that was acknowledged to a reader that waits.
func count(c *clientv3.Client, acknowledged chan<- int64) {
	for version := int64(0); ; time.Sleep(20 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		r, err := c.Txn(attempt).
			If(clientv3.Compare(clientv3.Version("/app/counter"), "=", version)).
			Then(clientv3.OpPut("/app/counter", strconv.FormatInt(version+1, 10))).
			Else(clientv3.OpGet("/app/counter")).Commit()
		cancel()
		if err != nil {
			continue
		}
		version++
		if !r.Succeeded && r.Responses[0].GetResponseRange().Kvs[0].Version != version {
			fact("no acknowledged write is lost", false)
		}
		select {
		case acknowledged <- version:
		default:
		}
	}
}

// A counterWatch expects the values 1, 2, 3 and so on.
type counterWatch struct {
	responses clientv3.WatchChan
	value     int64
}

func (w *counterWatch) reaches(value int64) bool {
	for w.value < value {
		r, isOpen := <-w.responses
		if !isOpen || r.Err() != nil {
			fmt.Fprintln(os.Stderr, "the watch has ended:", r.Err())
			return false
		}
		for _, event := range r.Events {
			w.value++
			if string(event.Kv.Value) != strconv.FormatInt(w.value, 10) {
				return false
			}
		}
	}
	return true
}

// lockQueue has the keys of the holder and the waiters, with their fencing tokens.
func lockQueue(c *clientv3.Client) (queue []string) {
	byAge := clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)
	for _, kv := range must(c.Get(ctx, "/app/lock/", clientv3.WithPrefix(), byAge)).Kvs {
		queue = append(queue, fmt.Sprint(string(kv.Key), " ", kv.CreateRevision))
	}
	return queue
}

// isPawl asks for a call that etcd lacks.
func isPawl() bool {
	return exec.Command(os.Getenv("PAWLCTL"), "--endpoints", os.Args[1], "locks").Run() == nil
}

func main() {
	root, app := login("root"), login("app")

	// History, a part of which is compacted.
	var revisions []int64
	for i := range 10 {
		revisions = append(revisions, must(app.Put(ctx, "/app/old", strconv.Itoa(i))).Header.Revision)
	}
	must(app.Delete(ctx, "/app/old"))
	must(root.Compact(ctx, revisions[5]))

	// A lease without keepalives, and a lock with a holder and a waiter.
	idle := must(app.Grant(ctx, 3600)).ID
	must(app.Put(ctx, "/app/leased", "v", clientv3.WithLease(idle)))
	holder := concurrency.NewMutex(must(concurrency.NewSession(app)), "/app/lock")
	waiter := concurrency.NewMutex(must(concurrency.NewSession(login("app"))), "/app/lock")
	must(0, holder.Lock(ctx))
	waited := make(chan error, 1)
	go func() { waited <- waiter.Lock(ctx) }()
	for len(lockQueue(app)) < 2 {
		select {
		case err := <-waited:
			fact(fmt.Sprint("the second client waits for the lock: ", err), false)
		case <-time.After(10 * time.Millisecond):
		}
	}
	queue := lockQueue(app)

	watchCounter := func() *counterWatch {
		asKubernetes := clientv3.WithRequireLeader(ctx)
		return &counterWatch{responses: app.Watch(asKubernetes, "/app/counter", clientv3.WithRev(revisions[9]))}
	}
	watch := watchCounter()
	acknowledged := make(chan int64)
	go count(loginAt(strings.Split(os.Args[1], ","), "app"), acknowledged)
	fact("etcd: the watch gets the writes", watch.reaches(<-acknowledged))

	check := func(when string, wantsPawl bool) {
		fact(when+": the expected server responds", isPawl() == wantsPawl)
		<-acknowledged
		fact(when+": the open watch misses and duplicates nothing", watch.reaches(<-acknowledged))
		fact(when+": a new watch gets the history", watchCounter().reaches(watch.value))
		fact(when+": the lock has its holder, its waiter and their tokens",
			slices.Equal(lockQueue(app), queue) && len(waited) == 0 &&
				must(app.Txn(ctx).If(holder.IsOwner()).Commit()).Succeeded)
		lease := must(app.TimeToLive(ctx, idle, clientv3.WithAttachedKeys()))
		fact(when+": a lease has its TTL and its key", lease.GrantedTTL == 3600 && len(lease.Keys) == 1)
		_, err := app.Get(ctx, "/app/old", clientv3.WithRev(revisions[4]))
		fact(when+": the same revisions are compacted", errors.Is(err, rpctypes.ErrCompacted) &&
			string(must(app.Get(ctx, "/app/old", clientv3.WithRev(revisions[5]))).Kvs[0].Value) == "5")
		_, err = login("app").Put(ctx, "/other", "v")
		fact(when+": a user has its password and its permissions", errors.Is(err, rpctypes.ErrPermissionDenied))
	}

	steps := []string{"1. Freeze etcd", "2. Save", "3. Restore on each member", "4. Compare", "5. Switch"}
	fact("a migration is abandoned after step 3", follow(append(steps[:3:3], "If a step fails")...))
	check("given up", false)
	fact("the migration to pawl, with a compare", follow(steps...))
	check("pawl", true)
	fact("the rollback to etcd, with a compare", follow("Rollback to etcd"))
	check("etcd again", false)
	fact("the waiter gets the lock after its release", holder.Unlock(ctx) == nil && <-waited == nil)
}

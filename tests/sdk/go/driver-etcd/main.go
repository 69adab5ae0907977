// Driver-etcd executes some commands of the conformance suite with etcd's own
// Go client. The benchmark compares the libraries with it.
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// increment is a Get and a Txn. After a conflict, the Txn has read the key again.
func increment(ctx context.Context, client *clientv3.Client, key string) int {
	kvs := must(client.Get(ctx, key)).Kvs
	for {
		n, revision := 0, int64(0)
		if len(kvs) > 0 {
			n, revision = must(strconv.Atoi(string(kvs[0].Value))), kvs[0].ModRevision
		}
		out := must(client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
			Then(clientv3.OpPut(key, strconv.Itoa(n+1))).
			Else(clientv3.OpGet(key)).
			Commit())
		if out.Succeeded {
			return n + 1
		}
		kvs = out.Responses[0].GetResponseRange().Kvs
	}
}

// A lock is a mutex with its session.
type lock struct {
	*concurrency.Mutex
	session  *concurrency.Session
	released chan struct{}
}

func (l *lock) isHeld() bool {
	select {
	case <-l.session.Done():
	case <-l.released:
	default:
		return true
	}
	return false
}

func (l *lock) reportLoss() {
	select {
	case <-l.session.Done():
		fmt.Println("event lost the session has ended")
	case <-l.released:
	}
}

type driver struct {
	client   *clientv3.Client
	timeout  time.Duration
	sessions map[int]*concurrency.Session // by TTL; a program keeps its session for many locks
	lock     *lock
}

func (d *driver) acquire(ctx context.Context, args []string) (_ int64, err error) {
	ttl := 10
	if len(args) > 1 {
		ttl = must(strconv.Atoi(strings.TrimPrefix(args[1], "ttl=")))
	}
	l := &lock{session: d.sessions[ttl], released: make(chan struct{})}
	if l.session == nil || !l.isHeld() {
		if l.session, err = concurrency.NewSession(d.client, concurrency.WithTTL(ttl)); err != nil {
			return 0, err
		}
		d.sessions[ttl] = l.session
	}
	l.Mutex = concurrency.NewMutex(l.session, args[0])
	if err := l.Lock(ctx); err != nil {
		return 0, err
	}
	d.lock = l
	go l.reportLoss()
	return l.Header().Revision, nil // The mutex does not tell its token.
}

func (d *driver) execute(ctx context.Context, command string, args []string) (any, error) {
	limited, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	switch command {
	case "put":
		_, err := d.client.Put(limited, args[0], args[1])
		return "", err
	case "lock":
		return d.acquire(ctx, args)
	case "held":
		return d.lock != nil && d.lock.isHeld(), nil
	case "unlock":
		if !d.lock.isHeld() {
			return "", nil
		}
		close(d.lock.released)
		return "", d.lock.Unlock(limited)
	case "increment":
		times, last := 1, 0
		if len(args) > 1 {
			times = must(strconv.Atoi(args[1]))
		}
		for range times {
			last = increment(ctx, d.client, args[0])
		}
		return last, nil
	}
	return "", fmt.Errorf("unknown command %q", command)
}

func main() {
	endpoints := cmp.Or(os.Getenv("PAWLCTL_ENDPOINTS"), os.Getenv("ETCDCTL_ENDPOINTS"), "127.0.0.1:2379")
	d := &driver{
		client:   must(clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ",")})),
		timeout:  time.Duration(must(strconv.Atoi(os.Args[1]))) * time.Millisecond,
		sessions: map[int]*concurrency.Session{},
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Split(input.Text(), " ")
		if result, err := d.execute(context.Background(), words[0], words[1:]); err != nil {
			fmt.Println("error other", err)
		} else {
			fmt.Println(strings.TrimSpace(fmt.Sprint("ok ", result)))
		}
	}
	for _, session := range d.sessions {
		session.Close()
	}
}

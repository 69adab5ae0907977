// The worker for the Go library and for clientv3: see ../run.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"pawl.invalid/pawl"
)

const threads = 16

var (
	ctx = context.Background()
	// These describe the current line of the input.
	prefix, key, value string
	keys               int
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func pop[T any](list *[]T) T {
	last := (*list)[len(*list)-1]
	*list = (*list)[:len(*list)-1]
	return last
}

// expectAll takes the results of a prefix read, however many the library of a tree returns.
func expectAll[T any](kvs []T, others ...any) {
	if len(kvs) != keys {
		log.Fatalf("read %d of %d keys: %v", len(kvs), keys, others)
	}
}

func pawlOperations(urls []string) map[string]func() {
	c := must(pawl.Connect(pawl.Config{Endpoints: urls, Timeout: time.Minute}))
	var view *pawl.View
	var held []*pawl.Lock
	return map[string]func(){
		"take":    func() { held = append(held, must(c.Lock(ctx, fmt.Sprint("lock-", len(held))))) },
		"release": func() { must(0, pop(&held).Release(ctx)) },
		"get":     func() { must(c.Get(ctx, key)) },
		"put":     func() { must(c.Put(ctx, key, value)) },
		"prefix":  func() { expectAll(c.GetPrefix(ctx, prefix)) },
		"view":    func() { view = must(c.View(ctx, prefix)) },
		"change":  func() { must(view.Wait(ctx, must(c.Put(ctx, key, value))-1)) },
		"lock":    func() { must(0, must(c.Lock(ctx, "lock")).Release(ctx)) },
		"backlog": func() {
			n := 0
			for _, err := range c.Changes(ctx, prefix, 0) {
				if n += must(1, err); n == keys {
					return
				}
			}
		},
	}
}

func etcdOperations(urls []string) map[string]func() {
	config := clientv3.Config{Endpoints: urls}
	if ca := os.Getenv("PAWLCTL_CACERT"); ca != "" {
		files := transport.TLSInfo{TrustedCAFile: ca, CertFile: os.Getenv("PAWLCTL_CERT"), KeyFile: os.Getenv("PAWLCTL_KEY")}
		config.TLS = must(files.ClientConfig())
	}
	c := must(clientv3.New(config))
	session := sync.OnceValue(func() *concurrency.Session { return must(concurrency.NewSession(c)) })
	var pairs map[string]*mvccpb.KeyValue
	var changes clientv3.WatchChan
	var held []*concurrency.Mutex
	return map[string]func(){
		"take": func() {
			held = append(held, concurrency.NewMutex(session(), fmt.Sprint("lock-", len(held))))
			must(0, held[len(held)-1].Lock(ctx))
		},
		"release": func() { must(0, pop(&held).Unlock(ctx)) },
		"get":     func() { must(c.Get(ctx, key)) },
		"put":     func() { must(c.Put(ctx, key, value)) },
		"prefix":  func() { expectAll(must(c.Get(ctx, prefix, clientv3.WithPrefix())).Kvs) },
		"view": func() {
			read := must(c.Get(ctx, prefix, clientv3.WithPrefix()))
			pairs = map[string]*mvccpb.KeyValue{}
			for _, kv := range read.Kvs {
				pairs[string(kv.Key)] = kv
			}
			changes = c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(read.Header.Revision+1))
		},
		"change": func() {
			must(c.Put(ctx, key, value))
			for _, event := range (<-changes).Events {
				pairs[string(event.Kv.Key)] = event.Kv
			}
		},
		"lock": func() {
			mutex := concurrency.NewMutex(session(), "lock")
			must(0, mutex.Lock(ctx))
			must(0, mutex.Unlock(ctx))
		},
		"backlog": func() {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			responses := c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(1))
			for n := 0; n < keys; {
				response := <-responses
				n += len(must(response.Events, response.Err()))
			}
		},
	}
}

func main() {
	connect := map[string]func([]string) map[string]func(){"pawl": pawlOperations, "clientv3": etcdOperations}
	operations := connect[os.Args[1]](strings.Split(os.Args[2], ","))
	for {
		var name string
		var size, calls int
		must(fmt.Scanln(&name, &prefix, &keys, &size, &calls))
		key, value = prefix+"0", strings.Repeat("v", size)
		goroutines := 1
		if name == "threads" {
			name, goroutines = "get", threads
		}
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() {
				for range calls {
					operations[name]()
				}
			})
		}
		all.Wait()
		fmt.Println("ok")
	}
}

// Driver-etcd executes the commands lock, unlock and increment with etcd's own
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

func main() {
	ctx := context.Background()
	endpoints := cmp.Or(os.Getenv("PAWLCTL_ENDPOINTS"), os.Getenv("ETCDCTL_ENDPOINTS"), "127.0.0.1:2379")
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ",")}))
	defer client.Close()
	session := must(concurrency.NewSession(client))
	defer session.Close()

	var mutex *concurrency.Mutex
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch words := strings.Split(input.Text(), " "); words[0] {
		case "lock":
			mutex = concurrency.NewMutex(session, words[1])
			must(0, mutex.Lock(ctx))
			fmt.Println("ok", mutex.Header().Revision) // The mutex does not tell its token.
		case "unlock":
			must(0, mutex.Unlock(ctx))
			fmt.Println("ok")
		case "increment":
			times, last := 1, 0
			if len(words) > 2 {
				times = must(strconv.Atoi(words[2]))
			}
			for range times {
				last = increment(ctx, client, words[1])
			}
			fmt.Println("ok", last)
		default:
			fmt.Println("error other unknown command")
		}
	}
}

package pawl_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pawl.invalid/pawl"
	"pawl.invalid/pawl/pawltest"
)

// The examples and most tests share one server, and use different keys.
var (
	server *pawltest.Server
	client *pawl.Client
)

func TestMain(m *testing.M) {
	server = must(pawltest.New())
	defer server.Close()
	client = server.Client
	os.Unsetenv("ETCDCTL_ENDPOINTS")
	os.Unsetenv("ETCDCTL_DISCOVERY_SRV")
	os.Setenv("PAWLCTL_ENDPOINTS", server.Endpoint)
	m.Run()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func ExampleClient_WithLock() {
	err := client.WithLock(context.Background(), "invoice", func(ctx context.Context, lock *pawl.Lock) error {
		_, err := lock.Put(ctx, "invoices/1", "paid") // ctx ends if the lock is lost.
		return err
	})
	fmt.Println(err)
	// Output: <nil>
}

func ExampleClient_Lock() {
	ctx := context.Background()
	lock := must(client.Lock(ctx, "printer"))
	_, err := client.TryLock(ctx, "printer")
	fmt.Println(errors.Is(err, pawl.ErrNotAcquired))

	must(0, lock.Release(ctx))
	_, err = lock.Put(ctx, "page", "too late")
	fmt.Println(err)
	// Output:
	// true
	// pawl: fenced: lock released
}

func ExampleClient_Lead() {
	err := client.Lead(context.Background(), "scheduler", "host-1", func(ctx context.Context, _ *pawl.Lock) error {
		fmt.Println(must(client.Leader(ctx, "scheduler")).Value, "leads")
		return nil // This resigns.
	})
	fmt.Println(err)
	// Output:
	// host-1 leads
	// <nil>
}

func ExampleClient_View() {
	ctx := context.Background()
	view := must(client.View(ctx, "limits/"))
	defer view.Close()

	out := must(client.Txn(ctx).Then(clientv3.OpPut("limits/min", "1"), clientv3.OpPut("limits/max", "9")).Commit())
	for key, value := range must(view.Wait(ctx, out.Header.Revision-1)).All() {
		fmt.Println(key, value)
	}
	// Output:
	// limits/max 9
	// limits/min 1
}

func ExampleClient_Update() {
	for range 2 {
		fmt.Println(client.Update(context.Background(), "tally", func(old string, _ bool) (string, error) {
			return old + "|", nil
		}))
	}
	// Output:
	// | <nil>
	// || <nil>
}

func ExampleConnect_etcd() {
	etcd := must(clientv3.NewFromURL(server.Endpoint))
	defer etcd.Close()

	ctx := context.Background()
	client := must(pawl.Connect(pawl.Config{Etcd: etcd}))
	must(client.Put(ctx, "color", "green"))
	must(0, client.Close()) // etcd stays open.
	fmt.Println(string(must(etcd.Get(ctx, "color")).Kvs[0].Value))
	// Output: green
}

func ExampleClient_Register() {
	ctx := context.Background()
	service := must(client.Register(ctx, "web/a", "10.0.0.1:80", 0))
	defer service.Close()

	balancer := must(client.View(ctx, "web/"))
	defer balancer.Close()
	for key, address := range balancer.Snapshot().All() {
		fmt.Println(key, address)
	}
	// Output: web/a 10.0.0.1:80
}

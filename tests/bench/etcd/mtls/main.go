// Mtls is the load generator of tests/bench/tls. It uses etcd's Go client, and the files ca.crt,
// client.crt and client.key in the current directory.
//
//	mtls connect N ENDPOINT    N clients connect at the same time, and each makes one get
//	mtls get N ENDPOINT        64 clients log in as root, and make N gets, 640 at a time
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// connect gives each client its own address, as if it ran on its own machine.
func connect(config clientv3.Config, i int) *clientv3.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 98, byte(i/250), byte(1+i%250))}}
	config.DialOptions = []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		}),
	}
	return must(clientv3.New(config))
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: mtls connect|get N ENDPOINT")
	}
	config := clientv3.Config{Endpoints: os.Args[3:], Logger: zap.NewNop(), TLS: &tls.Config{
		RootCAs:      x509.NewCertPool(),
		Certificates: []tls.Certificate{must(tls.LoadX509KeyPair("client.crt", "client.key"))},
	}}
	config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	gets := must(strconv.Atoi(os.Args[2]))
	clients, streams := gets, 1
	if os.Args[1] == "get" {
		clients, streams = 64, 10
		config.Username, config.Password = "root", "root"
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var all sync.WaitGroup
	for i := range clients {
		client := connect(config, i)
		for range streams {
			all.Go(func() {
				for range gets / clients / streams {
					must(client.Get(ctx, "k"))
				}
			})
		}
	}
	all.Wait()
}

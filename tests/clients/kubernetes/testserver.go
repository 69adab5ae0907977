// Package testserver takes the place of Kubernetes' package of that name, so that
// the tests of its storage layer start a pawld each, not an embedded etcd.
package testserver

import (
	"context"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

func freeURL(t testing.TB) url.URL {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return url.URL{Scheme: "http", Host: l.Addr().String()}
}

// RunEtcd starts pawld with free ports, a new data directory and the given settings,
// and returns a client of it. pawld ends with the test.
func RunEtcd(t testing.TB, settings ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	cfg := embed.NewConfig()
	cfg.Dir = t.TempDir()
	cfg.ListenClientUrls = []url.URL{freeURL(t)}
	cfg.ListenPeerUrls = []url.URL{freeURL(t)}
	for _, set := range settings {
		set(cfg)
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "pawld.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	ctx, stop := context.WithCancel(context.Background())
	flags := []string{
		"--data-dir", cfg.Dir,
		"--listen-client-urls", cfg.ListenClientUrls[0].String(),
		"--listen-peer-urls", cfg.ListenPeerUrls[0].String(),
		"--max-request-bytes", strconv.Itoa(int(cfg.MaxRequestBytes)),
	}
	if interval := cfg.WatchProgressNotifyInterval; interval > 0 {
		flags = append(flags, "--watch-progress-notify-interval", interval.String())
	}
	pawld := exec.CommandContext(ctx,
		filepath.Join(filepath.Dir(os.Getenv("PAWLCTL")), "pawld"), flags...)
	pawld.Stdout, pawld.Stderr = log, log
	pawld.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ended := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // whose end would send the signal
		ended <- pawld.Run()
	}()
	t.Cleanup(func() {
		stop()
		<-ended
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("pawld's log:\n%s", text)
		}
	})

	client, err := kubernetes.New(clientv3.Config{
		Endpoints:   []string{cfg.ListenClientUrls[0].String()},
		DialTimeout: time.Minute,
		Logger:      zaptest.NewLogger(t, zaptest.Level(zapcore.ErrorLevel)).Named("etcd-client"),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.KV.Get(ctx, "ready"); err != nil {
		t.Fatal(err)
	}
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}

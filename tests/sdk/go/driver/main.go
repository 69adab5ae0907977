// Driver executes the commands of the conformance suite with the Go library.
// The README of the suite has the protocol.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pawl.invalid/pawl"
)

var output sync.Mutex

func say(words ...any) {
	output.Lock()
	defer output.Unlock()
	fmt.Println(strings.ReplaceAll(strings.TrimSpace(fmt.Sprintln(words...)), "\n", "; "))
}

func kind(err error) string {
	for _, k := range []struct {
		err  error
		name string
	}{
		{pawl.ErrFenced, "fenced"},
		{pawl.ErrNotAcquired, "not-acquired"},
		{pawl.ErrDenied, "denied"},
		{pawl.ErrUnsupported, "unsupported"},
		{pawl.ErrClusterIDMismatch, "cluster-id-mismatch"},
		{pawl.ErrCompacted, "compacted"},
		{pawl.ErrNotApplied, "not-applied"},
		{pawl.ErrMaybeApplied, "maybe-applied"},
		{pawl.ErrResultLost, "result-lost"},
	} {
		if errors.Is(err, k.err) {
			return k.name
		}
	}
	return "other"
}

// failed reports the end of something in the background, unless the driver has caused it.
func failed(err error) {
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, pawl.ErrClosed) {
		say("event failed", kind(err), err)
	}
}

func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return n
}

func lockOptions(words []string) (options []pawl.LockOption, try bool) {
	for _, word := range words {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "ttl":
			options = append(options, pawl.TTL(time.Duration(number(value))*time.Second))
		case "delay":
			options = append(options, pawl.Delay(time.Duration(number(value))*time.Second))
		case "timeout":
			options = append(options, pawl.Timeout(time.Duration(number(value))*time.Millisecond))
		case "shared":
			options = append(options, pawl.Shared())
		case "permits":
			options = append(options, pawl.Permits(number(value)))
		case "try":
			try = true
		default:
			log.Fatalf("unknown option %q", word)
		}
	}
	return options, try
}

func increment(ctx context.Context, w pawl.Writer, args []string) (value string, err error) {
	times := 1
	if len(args) > 1 {
		times = number(args[1])
	}
	for ; times > 0 && err == nil; times-- {
		value, err = w.Update(ctx, args[0], func(old string, _ bool) (string, error) {
			n, err := strconv.Atoi(cmp.Or(old, "0"))
			return strconv.Itoa(n + 1), err
		})
	}
	return value, err
}

type driver struct {
	client *pawl.Client
	lock   *pawl.Lock
	resign func()
	next   func() // runs in the background after the response, so that its events follow that

	unreleased   sync.Map // has each *pawl.Lock as a key
	leadership   atomic.Pointer[pawl.Lock]
	lastView     *pawl.View
	registration *pawl.Registration
	threads      [4]thread
	bulkLocks    sync.Map // has each *pawl.Lock as a key
	bulkViews    []*pawl.View
}

// A thread executes one take or drop at a time.
type thread struct {
	cancel context.CancelFunc
	mu     sync.Mutex
	locks  []*pawl.Lock
}

func (d *driver) execute(ctx context.Context, command string, args []string) (any, error) {
	switch command {
	case "put":
		_, err := d.client.Put(ctx, args[0], args[1])
		return "", err
	case "fenced-put":
		_, err := d.lock.Put(ctx, args[0], args[1])
		return "", err
	case "get":
		kv, err := d.client.Get(ctx, args[0])
		if kv == nil {
			return "-", err
		}
		return kv.Value, err
	case "delete":
		return d.client.Delete(ctx, args[0])
	case "swap":
		out, err := d.client.Txn(ctx).Then(clientv3.OpGet(args[0]), clientv3.OpPut(args[0], args[1])).Commit()
		return err == nil && out.Succeeded, err
	case "create":
		isNew := clientv3.Compare(clientv3.CreateRevision(args[0]), "=", 0)
		out, err := d.client.Txn(ctx).If(isNew).Then(clientv3.OpPut(args[0], args[1])).Commit()
		return err == nil && out.Succeeded, err
	case "increment":
		return increment(ctx, d.client, args)
	case "fenced-increment":
		return increment(ctx, d.lock, args)
	case "history":
		return d.history(ctx, args[0])
	case "lock":
		return d.acquire(ctx, args)
	case "held":
		return d.lock != nil && d.lock.IsHeld(), nil
	case "unlock":
		return "", d.release(ctx, d.lock)
	case "close":
		d.next = func() {
			d.client.Close()
			say("event closed")
		}
	case "lead":
		d.lead(ctx, args)
	case "resign":
		d.resign()
	case "observe":
		d.next = func() { d.observe(ctx, args[0]) }
	case "view":
		failed(d.view(ctx, args[0]))
	case "peek":
		view, err := d.client.View(ctx, args[0])
		if err != nil {
			return "", err
		}
		time.Sleep(time.Duration(number(args[1])) * time.Millisecond)
		view.Close()
	case "stale":
		if since := d.lastView.StaleSince(); !since.IsZero() {
			return time.Since(since).Milliseconds(), nil
		}
		return "-", nil
	case "changes":
		d.next = func() { d.changes(ctx, args[0], int64(number(args[1]))) }
	case "register":
		return "", d.register(ctx, args)
	case "update":
		return "", d.registration.Update(ctx, args[0])
	case "unregister":
		return "", d.registration.Close()
	case "queue":
		return d.queue(ctx, args[0])
	case "proclaim":
		return "", d.leadership.Load().Proclaim(ctx, args[0])
	case "listen":
		listen(ctx, d.client)
	case "gets":
		return "", together(number(args[1]), func(int) error { _, err := d.client.Get(ctx, args[0]); return err })
	case "bulk":
		return "", d.bulk(ctx, number(args[0]), number(args[1]), number(args[2]), args[3:])
	case "bulk-stats":
		return d.bulkStats(), nil
	case "take":
		d.take(ctx, number(args[0]), args[1:])
	case "drop":
		d.next = func() { d.drop(ctx, number(args[0])) }
	case "cancel":
		d.threads[number(args[0])].cancel()
	default:
		return "", fmt.Errorf("unknown command %q", command)
	}
	return "", nil
}

func (d *driver) history(ctx context.Context, key string) (string, error) {
	changes, err := d.client.History(ctx, key)
	var values []string
	for _, change := range changes {
		if change.Deleted {
			change.Value = "-"
		}
		values = append(values, change.Value)
	}
	return strings.Join(values, " "), err
}

func (d *driver) request(ctx context.Context, name string, words []string) (*pawl.Lock, error) {
	options, try := lockOptions(words)
	take := d.client.Lock
	if try {
		take = d.client.TryLock
	}
	lock, err := take(ctx, name, options...)
	if err == nil {
		d.unreleased.Store(lock, nil)
	}
	return lock, err
}

func (d *driver) release(ctx context.Context, lock *pawl.Lock) error {
	d.unreleased.Delete(lock)
	return lock.Release(ctx)
}

// finish closes the client, and releases the locks, also one that a goroutine receives meanwhile.
func (d *driver) finish() {
	var isClosed atomic.Bool
	go func() {
		d.client.Close()
		isClosed.Store(true)
	}()
	for isLast := false; !isLast; time.Sleep(time.Millisecond) {
		isLast = isClosed.Load()
		var group sync.WaitGroup
		for lock := range d.unreleased.Range {
			group.Go(func() { _ = d.release(context.Background(), lock.(*pawl.Lock)) })
		}
		group.Wait()
	}
}

func (d *driver) acquire(ctx context.Context, args []string) (int64, error) {
	lock, err := d.request(ctx, args[0], args[1:])
	if err != nil {
		return 0, err
	}
	d.lock = lock
	d.next = func() {
		<-lock.Context().Done()
		if cause := context.Cause(lock.Context()); errors.Is(cause, pawl.ErrLockLost) {
			say("event lost", cause)
		}
	}
	return lock.Token(), nil
}

func (d *driver) lead(ctx context.Context, args []string) {
	options, _ := lockOptions(args[2:])
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	d.resign = func() { cancel(); <-done }
	d.next = func() {
		defer close(done)
		failed(d.client.Lead(ctx, args[0], args[1], func(ctx context.Context, lock *pawl.Lock) error {
			d.leadership.Store(lock)
			say("event leading", lock.Token())
			<-ctx.Done()
			say("event stopped")
			return nil
		}, options...))
	}
}

func (d *driver) observe(ctx context.Context, name string) {
	for leader, err := range d.client.Observe(ctx, name) {
		switch {
		case err != nil:
			failed(err)
		case leader == nil:
			say("event leader -")
		default:
			say("event leader", leader.Value)
		}
	}
}

func (d *driver) view(ctx context.Context, prefix string) error {
	view, err := d.client.View(ctx, prefix)
	if err != nil {
		return err
	}
	d.lastView = view
	d.next = func() {
		for snapshot, err := range view.Changes(ctx) {
			if err != nil {
				failed(err)
				return
			}
			words := []any{"event view", snapshot.Revision()}
			for key, value := range snapshot.All() {
				words = append(words, key+"="+value)
			}
			say(words...)
		}
	}
	return nil
}

func (d *driver) changes(ctx context.Context, prefix string, after int64) {
	for event, err := range d.client.Changes(ctx, prefix, after) {
		switch {
		case err != nil:
			failed(err)
		case event.Deleted:
			say("event change", event.Revision, event.Key, "-")
		default:
			say("event change", event.Revision, event.Key, event.Value)
		}
	}
}

func (d *driver) register(ctx context.Context, args []string) error {
	var ttl time.Duration
	if len(args) > 2 {
		ttl = time.Duration(number(strings.TrimPrefix(args[2], "ttl="))) * time.Second
	}
	r, err := d.client.Register(ctx, args[0], args[1], ttl)
	if err == nil {
		d.registration = r
		r.OnChange(func(is bool) { say("event registered", is) })
	}
	return err
}

func (d *driver) queue(ctx context.Context, name string) (string, error) {
	holder, err := d.client.Holder(ctx, name)
	if err != nil {
		return "", err
	}
	text := "-"
	if holder != nil {
		text = fmt.Sprint(holder.Token)
	}
	keys, err := d.client.Queue(ctx, name)
	for _, key := range keys {
		text += fmt.Sprintf(" %d:%t", key.Token, key.Holds)
	}
	return text, err
}

func listen(ctx context.Context, client *pawl.Client) {
	client.OnConnection(func(bool) { panic("a faulty listener") })
	client.OnConnection(func(isReachable bool) {
		if isReachable {
			_, err := client.Get(ctx, "k")
			failed(err)
		}
		say("event reachable", isReachable)
	})
}

// together runs f in n goroutines, and returns one of their errors.
func together(n int, f func(int) error) error {
	errs := make([]error, n)
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { errs[i] = f(i) })
	}
	group.Wait()
	return cmp.Or(errs...)
}

func (d *driver) bulk(ctx context.Context, locks, waiters, views int, words []string) error {
	join := func(name string, mode ...string) error {
		lock, err := d.request(ctx, name, append(mode, words...))
		if err == nil {
			d.bulkLocks.Store(lock, nil)
		}
		return err
	}
	const atATime = 16
	err := together(atATime, func(i int) (err error) {
		for ; i < locks && err == nil; i += atATime {
			err = join(fmt.Sprint("bulk/", i))
		}
		return err
	})
	if err != nil {
		return err
	}
	for range waiters {
		go func() { failed(join("gate", "shared")) }()
	}
	for range views {
		view, err := d.client.View(ctx, "config/")
		if err != nil {
			return err
		}
		d.bulkViews = append(d.bulkViews, view)
	}
	return nil
}

func (d *driver) bulkStats() string {
	held, views := 0, 0
	for lock := range d.bulkLocks.Range {
		if lock.(*pawl.Lock).IsHeld() {
			held++
		}
	}
	for _, view := range d.bulkViews {
		views += min(view.Snapshot().Len(), 1)
	}
	return fmt.Sprint(held, views, 0)
}

func (d *driver) take(ctx context.Context, n int, args []string) {
	t := &d.threads[n]
	ctx, t.cancel = context.WithCancel(ctx)
	d.next = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch lock, err := d.request(ctx, args[0], args[1:]); {
		case err == nil:
			t.locks = append(t.locks, lock)
			say("event thread", n, lock.Token())
		case errors.Is(err, context.Canceled):
			say("event thread", n, "cancelled")
		default:
			say("event thread", n, kind(err))
		}
	}
}

func (d *driver) drop(ctx context.Context, n int) {
	t := &d.threads[n]
	t.mu.Lock()
	defer t.mu.Unlock()
	last := len(t.locks) - 1
	failed(d.release(ctx, t.locks[last]))
	t.locks = t.locks[:last]
	say("event thread", n, "dropped")
}

func main() {
	// Applications do this for their own requests. It must not affect the library.
	http.DefaultTransport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	client, err := pawl.Connect(pawl.Config{Timeout: time.Duration(number(os.Args[1])) * time.Millisecond})
	if err != nil {
		log.Fatal(err)
	}
	d := &driver{client: client}
	defer d.finish()
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 16<<20)
	for input.Scan() {
		words := strings.Split(input.Text(), " ")
		if result, err := d.execute(context.Background(), words[0], words[1:]); err != nil {
			say("error", kind(err), err)
		} else {
			say("ok", result)
		}
		if d.next != nil {
			go d.next()
			d.next = nil
		}
	}
}

package pawl

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"
	"unsafe"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// A KeyValue is a key with its value.
type KeyValue struct {
	Key, Value     string
	CreateRevision int64 // when the key was created
	ModRevision    int64 // when it was last written
	Version        int64 // the number of puts since the key was created
	Lease          int64 // 0 if it has none
}

// keyValue converts a pair from a response. The result shares its bytes, which must not change.
func keyValue(kv *mvccpb.KeyValue) KeyValue {
	text := func(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
	return KeyValue{text(kv.Key), text(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
}

// first returns the first key of a response, or nil.
func first(out *pb.RangeResponse) *KeyValue {
	if len(out.GetKvs()) == 0 {
		return nil
	}
	return new(keyValue(out.Kvs[0]))
}

// A span is a key range as in etcd's API. If end is empty, it is a single key.
type span struct{ key, end []byte }

func prefixSpan(prefix string) span {
	op := clientv3.OpGet(prefix, clientv3.WithPrefix())
	return span{op.KeyBytes(), op.RangeBytes()}
}

func (c *Client) read(ctx context.Context, in *pb.RangeRequest) (*pb.RangeResponse, error) {
	return call[pb.RangeResponse](ctx, c, request{method: pb.KV_Range_FullMethodName, in: in})
}

// Get returns a key, or nil if it does not exist. Like all reads, it is linearizable.
func (c *Client) Get(ctx context.Context, key string) (*KeyValue, error) {
	out, err := c.read(ctx, &pb.RangeRequest{Key: []byte(key)})
	return first(out), err
}

// GetPrefix returns the keys that begin with prefix, sorted, as they were at one revision. Pass
// that revision to [Client.Changes] to receive all later changes.
func (c *Client) GetPrefix(ctx context.Context, prefix string) (kvs []KeyValue, revision int64, err error) {
	return c.readAll(ctx, prefixSpan(prefix))
}

// A Page is a part of the keys under a prefix.
type Page struct {
	KVs      []KeyValue // sorted by key
	Revision int64      // the same in all pages of one read
}

// GetPages yields the keys that begin with prefix in sorted pages, all at one revision. A page is
// read only when the loop asks for it. There is at least one, which may be empty. An error is the
// last element; it is [ErrCompacted] if the revision was compacted before the last page was read.
func (c *Client) GetPages(ctx context.Context, prefix string) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		err := c.readPages(ctx, prefixSpan(prefix), func(out *pb.RangeResponse, revision int64) bool {
			return yield(Page{appendKeyValues(nil, out), revision}, nil)
		})
		if err != nil {
			yield(Page{}, err)
		}
	}
}

func appendKeyValues(kvs []KeyValue, out *pb.RangeResponse) []KeyValue {
	kvs = slices.Grow(kvs, len(out.Kvs))
	for _, kv := range out.Kvs {
		kvs = append(kvs, keyValue(kv))
	}
	return kvs
}

const (
	pageBytes     = 1 << 20 // the target size of a page, which must arrive within one attempt
	firstPageKeys = 16
	pageKeysMax   = 1000
	// reservedKeysMax limits the memory that the count in a malformed response can claim.
	reservedKeysMax = 1 << 20
)

// readAll reads a whole span. It starts again if its revision is compacted.
func (c *Client) readAll(ctx context.Context, s span) (kvs []KeyValue, revision int64, err error) {
	for {
		kvs = nil
		err = c.readPages(ctx, s, func(out *pb.RangeResponse, at int64) bool {
			remaining := min(max(out.Count, 0), reservedKeysMax)
			kvs, revision = appendKeyValues(slices.Grow(kvs, int(remaining)), out), at
			return true
		})
		if err == nil {
			return kvs, revision, nil
		}
		if !errors.Is(err, ErrCompacted) {
			return nil, 0, err
		}
	}
}

// readPages passes the pages of a span and their common revision to consume, until that returns
// false. The size of each page sets the limit of the next.
func (c *Client) readPages(ctx context.Context, s span, consume func(*pb.RangeResponse, int64) bool) error {
	in := &pb.RangeRequest{Key: s.key, RangeEnd: s.end, Limit: firstPageKeys}
	for {
		out, err := c.read(ctx, in)
		switch {
		case isNamed(err, "COMPACTED"):
			return fmt.Errorf("%w: required revision %d has been compacted", ErrCompacted, in.Revision)
		case errors.Is(err, errResourceExhausted) && in.Limit > 1:
			in.Limit /= 2
			continue
		case err != nil:
			return err
		case in.Revision == 0: // Later pages are read at the revision of the first.
			in.Revision = out.Header.GetRevision()
		}
		if !consume(out, in.Revision) || !out.More {
			return nil
		}
		size := int64(1) // Start at 1 to avoid a division by zero.
		for _, kv := range out.Kvs {
			size += int64(len(kv.Key) + len(kv.Value))
		}
		if n := len(out.Kvs); n > 0 {
			in.Key = slices.Concat(out.Kvs[n-1].Key, []byte{0})
		}
		fitting := in.Limit*pageBytes/size + 1
		in.Limit = min(fitting, 4*in.Limit, pageKeysMax)
	}
}

// A Change is a put or a delete of a key.
type Change struct {
	Revision int64
	Value    string // the value that was put, or the reason if a lock was broken
	Deleted  bool
	Time     time.Time // in whole seconds, by the clock of the cluster's leader
	User     string    // empty without authentication, or if a lease has expired
}

// History returns the changes of a key that are not compacted, the newest first.
func (c *Client) History(ctx context.Context, key string) ([]Change, error) {
	var changes []Change
	in := &changesRequest{Key: []byte(key)}
	for {
		out, err := call[changesResponse](ctx, c, request{method: "/pawl.v1.History/Changes", in: in})
		if err != nil {
			return nil, err
		}
		for _, ch := range out.Changes {
			changes = append(changes, Change{ch.Revision, string(ch.Kv.GetValue()), ch.Deleted, time.Unix(ch.Time, 0), ch.User})
			in.Before = ch.Revision
		}
		if !out.More {
			return changes, nil
		}
	}
}

// A Writer is a [Client], a [Lock] or the result of [Client.Fenced]. Each write takes effect at
// most once, even if it is retried on another member. Only the writes of a Client are not fenced.
type Writer interface {
	Put(ctx context.Context, key, value string) (revision int64, err error)
	PutWithTTL(ctx context.Context, key, value string, ttl time.Duration) (revision int64, err error)
	Delete(ctx context.Context, key string) (deleted int64, err error)
	DeletePrefix(ctx context.Context, prefix string) (deleted int64, err error)
	Txn(ctx context.Context) clientv3.Txn
	Update(ctx context.Context, key string, f func(old string, exists bool) (string, error)) (string, error)
}

type writer struct {
	client *Client
	fence  []string // the metadata with the fencing token; nil in a Client
	lock   *Lock    // the Lock that contains this writer, or nil
}

func fence(key string, token int64) []string {
	return []string{"pawl-fence-key-bin", key, "pawl-fence-token", strconv.FormatInt(token, 10)}
}

// Fenced returns a writer for a lock that was acquired elsewhere, given its [Lock.Key] and
// [Lock.Token]. The cluster applies its writes only while that lock is held, and otherwise they
// fail with [ErrFenced]. The writer neither renews nor releases the lock. Fenced sends no request,
// and fails only if key is empty or token is below 1.
func (c *Client) Fenced(key string, token int64) (Writer, error) {
	if key == "" || token < 1 {
		return nil, fmt.Errorf("%w: a fence needs a lock key and a positive token, not %q and %d", ErrNotApplied, key, token)
	}
	return &writer{client: c, fence: fence(key, token)}, nil
}

// Put sets the value of a key, and returns the revision of the write.
func (w *writer) Put(ctx context.Context, key, value string) (revision int64, err error) {
	return w.put(ctx, key, value, 0)
}

// PutWithTTL is like Put, but the key is deleted after ttl, rounded up to whole seconds, even if
// this process still runs. A later put replaces or removes the expiry. ttl must be positive.
// Do not attach other keys to the key's lease, which is revoked once it has no keys.
func (w *writer) PutWithTTL(ctx context.Context, key, value string, ttl time.Duration) (revision int64, err error) {
	if ttl <= 0 {
		return 0, fmt.Errorf("%w: the TTL must be positive, not %v", ErrNotApplied, ttl)
	}
	if err := w.check(); err != nil {
		return 0, err
	}
	// Nothing renews the lease, so it expires even if the put fails. The mark lets the member
	// revoke it as soon as the key has left it.
	grant, err := call[pb.LeaseGrantResponse](ctx, w.client, request{
		method:   pb.Lease_LeaseGrant_FullMethodName,
		in:       &pb.LeaseGrantRequest{TTL: seconds(ttl)},
		metadata: []string{"pawl-single-use", "true"},
	})
	if err != nil {
		return 0, w.notSent(err)
	}
	if grant.ID == 0 { // The key would never expire.
		return 0, fmt.Errorf("%w: the server granted a lease without an ID", ErrUnavailable)
	}
	return w.put(ctx, key, value, grant.ID)
}

func (w *writer) put(ctx context.Context, key, value string, lease int64) (revision int64, err error) {
	out, err := write[pb.PutResponse](ctx, w, "Put", &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
	return out.GetHeader().GetRevision(), err
}

// Delete deletes a key. It returns 1, or 0 if the key did not exist.
func (w *writer) Delete(ctx context.Context, key string) (deleted int64, err error) {
	return w.delete(ctx, span{key: []byte(key)})
}

var errEmptyPrefix = fmt.Errorf("%w: the prefix is empty; to delete all keys, use DeleteAll", ErrNotApplied)

// DeletePrefix deletes the keys that begin with prefix, and returns their
// number. It rejects the empty prefix.
func (w *writer) DeletePrefix(ctx context.Context, prefix string) (deleted int64, err error) {
	if prefix == "" {
		return 0, errEmptyPrefix
	}
	return w.delete(ctx, prefixSpan(prefix))
}

// DeleteAll deletes every key in the store, and returns their number.
func (w *writer) DeleteAll(ctx context.Context) (deleted int64, err error) {
	return w.delete(ctx, prefixSpan(""))
}

func (w *writer) delete(ctx context.Context, s span) (int64, error) {
	out, err := write[pb.DeleteRangeResponse](ctx, w, "DeleteRange", &pb.DeleteRangeRequest{Key: s.key, RangeEnd: s.end})
	return out.GetDeleted(), err
}

// Txn begins a transaction, with the comparisons and operations of clientv3.
// Its Commit returns the errors of this package. It rejects a delete of all keys.
func (w *writer) Txn(ctx context.Context) clientv3.Txn {
	return clientv3.NewKVFromKVClient(txnClient{w: w}, nil).Txn(ctx)
}

// txnClient receives the request that a clientv3.Txn has built.
type txnClient struct {
	pb.KVClient // nil, since a transaction calls no other method
	w           *writer
}

func (t txnClient) Txn(ctx context.Context, in *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if deletesAll(in) {
		return nil, errEmptyPrefix
	}
	return write[pb.TxnResponse](ctx, t.w, "Txn", in)
}

// deletesAll reports whether any branch deletes the range that clientv3 uses for the empty prefix.
func deletesAll(txn *pb.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(txn.GetSuccess(), txn.GetFailure()), func(op *pb.RequestOp) bool {
		in := op.GetRequestDeleteRange()
		return string(in.GetKey()) == "\x00" && string(in.GetRangeEnd()) == "\x00" || deletesAll(op.GetRequestTxn())
	})
}

// Update replaces the value of a key with the result of f, and returns the new value. If the
// value passed to f turns out to be stale, f is called again, so it should have no side
// effects. If f fails, Update writes nothing and returns f's error. The key keeps its lease.
func (w *writer) Update(ctx context.Context, key string, f func(old string, exists bool) (string, error)) (string, error) {
	if err := w.check(); err != nil {
		return "", err
	}
	c := w.client
	old, isGuess := c.lastUpdate.Swap(nil).guess(key)
	isKnown := isGuess   // old does not have to be read.
	isContended := false // A comparison has failed, so the next Update should not guess.
	for ; ; isGuess = false {
		if !isKnown {
			read, err := c.read(ctx, &pb.RangeRequest{Key: []byte(key)})
			if err != nil {
				return "", w.notSent(err)
			}
			old = first(read)
		}
		if old == nil {
			old = &KeyValue{}
		}
		value, err := f(old.Value, old.ModRevision != 0)
		if err != nil && isGuess { // Without a write, no comparison would reveal a wrong guess.
			isKnown = false
			continue
		}
		if err != nil {
			return "", err
		}
		put := clientv3.OpPut(key, value)
		if old.Lease != 0 {
			put = clientv3.OpPut(key, value, clientv3.WithIgnoreLease())
		}
		out, err := w.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", old.ModRevision)).
			Then(put).
			Else(clientv3.OpGet(key)).
			Commit()
		switch {
		case errors.Is(err, ErrResultLost):
			return value, nil
		case errors.Is(err, ErrComparisonFailed):
			isKnown, isContended = false, true
		case err != nil:
			return "", err
		case !out.Succeeded:
			old, isKnown, isContended = first(out.Responses[0].GetResponseRange()), true, true
		default:
			if !isContended {
				c.lastUpdate.Store(&update{KeyValue{Key: key, Value: value, ModRevision: out.Header.GetRevision(), Lease: old.Lease}, time.Now()})
			}
			return value, nil
		}
	}
}

// An update is the result of an Update that had no conflict with another writer.
type update struct {
	kv KeyValue
	at time.Time
}

// guess returns the probable state of key, if u was a write to that key. This saves the read in
// a series of updates. A wrong guess only makes the comparison fail.
func (u *update) guess(key string) (*KeyValue, bool) {
	isRecent := u != nil && time.Since(u.at) <= 100*time.Millisecond
	if !isRecent || u.kv.Key != key {
		return nil, false
	}
	return &u.kv, true
}

package pawl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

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

func keyValue(kv *mvccpb.KeyValue) KeyValue {
	return KeyValue{string(kv.Key), string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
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

// GetPrefix returns the keys that begin with prefix, sorted, as they were at one revision.
func (c *Client) GetPrefix(ctx context.Context, prefix string) ([]KeyValue, error) {
	kvs, _, err := c.readAll(ctx, prefixSpan(prefix))
	return kvs, err
}

const (
	pageBytes     = 1 << 20 // the target size of a page, which must arrive within one attempt
	firstPageKeys = 16
	pageKeysMax   = 1000
)

// readAll reads a span in pages. The size of each page sets the limit of the next.
func (c *Client) readAll(ctx context.Context, s span) (kvs []KeyValue, revision int64, err error) {
	in := &pb.RangeRequest{Key: s.key, RangeEnd: s.end, Limit: firstPageKeys}
	for {
		out, err := c.read(ctx, in)
		switch {
		case isNamed(err, "COMPACTED"):
			kvs, in.Key, in.Revision = nil, s.key, 0
			continue
		case errors.Is(err, errResourceExhausted) && in.Limit > 1:
			in.Limit /= 2
			continue
		case err != nil:
			return nil, 0, err
		case in.Revision == 0: // Later pages are read at the revision of the first.
			in.Revision = out.Header.GetRevision()
		}
		size := int64(1) // Start at 1 to avoid a division by zero.
		for _, kv := range out.Kvs {
			size += int64(len(kv.Key) + len(kv.Value))
			kvs = append(kvs, keyValue(kv))
			in.Key = append(kv.Key, 0)
		}
		if !out.More {
			return kvs, in.Revision, nil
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

// A Writer is a [Client] or a [Lock]. Each write takes effect at most once, even if it is
// retried on another member. Writes through a Lock are fenced.
type Writer interface {
	Put(ctx context.Context, key, value string) (revision int64, err error)
	Delete(ctx context.Context, key string) (deleted int64, err error)
	DeletePrefix(ctx context.Context, prefix string) (deleted int64, err error)
	Txn(ctx context.Context) clientv3.Txn
	Update(ctx context.Context, key string, f func(old string, exists bool) (string, error)) (string, error)
}

type writer struct {
	client *Client
	lock   *Lock // nil in a Client
}

// Put sets the value of a key, and returns the revision of the write.
func (w *writer) Put(ctx context.Context, key, value string) (revision int64, err error) {
	out, err := write[pb.PutResponse](ctx, w, "Put", &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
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

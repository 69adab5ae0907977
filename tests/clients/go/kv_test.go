package clientgo

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func keysOf(r *clientv3.GetResponse) string {
	keys := make([]string, 0, len(r.Kvs))
	for _, kv := range r.Kvs {
		keys = append(keys, string(kv.Key[strings.LastIndexByte(string(kv.Key), '/')+1:]))
	}
	return strings.Join(keys, " ")
}

func put(ctx context.Context, t *testing.T, kv clientv3.KV, key, value string) int64 {
	t.Helper()
	r, err := kv.Put(ctx, key, value)
	must(t, err)
	return r.Header.Revision
}

func TestRange(t *testing.T) {
	ctx, c, p := withClient(t)
	first := put(ctx, t, c, p+"a", "3")
	put(ctx, t, c, p+"b", "1")
	put(ctx, t, c, p+"c", "2")
	put(ctx, t, c, p+"a", "4")
	for _, test := range []struct {
		name, keys string
		count      int64
		more       bool
		optionsOf  []clientv3.OpOption
	}{
		{"all", "a b c", 3, false, nil},
		{"limit", "a b", 3, true, []clientv3.OpOption{clientv3.WithLimit(2)}},
		{"count only", "", 3, false, []clientv3.OpOption{clientv3.WithCountOnly()}},
		{"by value", "b c a", 3, false, []clientv3.OpOption{
			clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)}},
		{"newest first", "a c b", 3, false, []clientv3.OpOption{
			clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)}},
		{"oldest key", "a", 3, true, clientv3.WithFirstCreate()},
		{"an old revision", "a", 1, false, []clientv3.OpOption{clientv3.WithRev(first)}},
		{"changed since", "a c", 3, false, []clientv3.OpOption{clientv3.WithMinModRev(first + 2)}},
		{"serializable", "a b c", 3, false, []clientv3.OpOption{clientv3.WithSerializable()}},
	} {
		t.Run(test.name, func(t *testing.T) {
			r, err := c.Get(ctx, p, append([]clientv3.OpOption{clientv3.WithPrefix()},
				test.optionsOf...)...)
			must(t, err)
			if test.name == "serializable" && keysOf(r) != test.keys {
				t.Skip("this member is behind") // which is allowed
			}
			equal(t, "keys", keysOf(r), test.keys)
			equal(t, "count", r.Count, test.count)
			equal(t, "more", r.More, test.more)
		})
	}
}

// A stream gives what a range does, in pieces.
func TestRangeStream(t *testing.T) {
	ctx, c, p := withClient(t)
	value := strings.Repeat("v", 5000)
	for i := range 20 {
		var ops []clientv3.Op
		for j := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s%04d", p, 100*i+j), value))
		}
		_, err := c.Txn(ctx).Then(ops...).Commit()
		must(t, err)
	}
	want, err := c.Get(ctx, p, clientv3.WithPrefix())
	must(t, err)
	equal(t, "count", want.Count, int64(2000))

	stream, err := c.GetStream(ctx, p, clientv3.WithPrefix())
	must(t, err)
	pieces, keys := 0, 0
	var last clientv3.RangeStreamResponse
	for r := range stream {
		must(t, r.Err())
		for _, kv := range r.Kvs {
			equal(t, "key", string(kv.Key), string(want.Kvs[keys].Key))
			equal(t, "value", string(kv.Value), value)
			keys++
		}
		pieces++
		last = r
	}
	equal(t, "keys", keys, 2000)
	equal(t, "count", last.Count, int64(2000))
	if pieces < 3 {
		t.Errorf("10 MB came in %d pieces", pieces)
	}

	stream, err = c.GetStream(ctx, p, clientv3.WithPrefix(), clientv3.WithLimit(7))
	must(t, err)
	r, err := clientv3.GetStreamToGetResponse(stream)
	must(t, err)
	equal(t, "keys with a limit", len(r.Kvs), 7)
	equal(t, "more", r.More, true)

	stream, err = c.GetStream(ctx, p, clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend))
	if err == nil {
		_, err = clientv3.GetStreamToGetResponse(stream)
	}
	equal(t, "a sorted stream", status.Code(err), codes.Unimplemented)
}

func TestTxn(t *testing.T) {
	ctx, c, p := withClient(t)
	created := clientv3.Compare(clientv3.CreateRevision(p+"a"), "=", 0)
	create := func() *clientv3.TxnResponse {
		r, err := c.Txn(ctx).If(created).
			Then(clientv3.OpPut(p+"a", "1"), clientv3.OpPut(p+"b", "2"),
				clientv3.OpGet(p, clientv3.WithPrefix())).
			Else(clientv3.OpGet(p + "a")).Commit()
		must(t, err)
		return r
	}
	r := create()
	equal(t, "the first", r.Succeeded, true)
	kvs := r.Responses[2].GetResponseRange().Kvs
	equal(t, "it sees its own writes", len(kvs), 2)
	equal(t, "one revision", kvs[0].ModRevision, kvs[1].ModRevision)
	equal(t, "its revision", kvs[0].ModRevision, r.Header.Revision)
	r = create()
	equal(t, "the second", r.Succeeded, false)
	equal(t, "else", string(r.Responses[0].GetResponseRange().Kvs[0].Value), "1")

	r, err := c.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(p).WithPrefix(), ">", "0"),
			clientv3.Compare(clientv3.Version(p+"a"), "=", 1),
			clientv3.Compare(clientv3.LeaseValue(p+"a"), "=", 0)).
		Then(clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value(p+"b"), "!=", "2")},
			nil, []clientv3.Op{clientv3.OpDelete(p, clientv3.WithPrefix(), clientv3.WithPrevKV())})).
		Commit()
	must(t, err)
	inner := r.Responses[0].GetResponseTxn()
	equal(t, "the nested txn", inner.Succeeded, false)
	equal(t, "deleted", len(inner.Responses[0].GetResponseDeleteRange().PrevKvs), 2)
}

func TestErrors(t *testing.T) {
	ctx, c, p := withClient(t)
	_, err := c.Put(ctx, "", "v")
	fails(t, "an empty key", err, rpctypes.ErrEmptyKey)
	_, err = c.Put(ctx, p, "", clientv3.WithIgnoreValue())
	fails(t, "ignore_value without a value", err, rpctypes.ErrKeyNotFound)
	_, err = c.Put(ctx, p, "v", clientv3.WithLease(12345))
	fails(t, "an unknown lease", err, rpctypes.ErrLeaseNotFound)
	_, err = c.Put(ctx, p, strings.Repeat("v", 1600000))
	fails(t, "a large value", err, rpctypes.ErrRequestTooLarge)
	_, err = c.Txn(ctx).Then(clientv3.OpPut(p, "1"), clientv3.OpPut(p, "2")).Commit()
	fails(t, "one key twice", err, rpctypes.ErrDuplicateKey)
	_, err = c.Txn(ctx).Then(make129(p)...).Commit()
	fails(t, "129 operations", err, rpctypes.ErrTooManyOps)
	_, err = c.Get(ctx, p, clientv3.WithRev(1<<40))
	fails(t, "a future revision", err, rpctypes.ErrFutureRev)
	_, err = c.Compact(ctx, 1<<40)
	fails(t, "compaction of the future", err, rpctypes.ErrFutureRev)
	_, err = c.Revoke(ctx, 12345)
	fails(t, "revoke of an unknown lease", err, rpctypes.ErrLeaseNotFound)
}

func make129(p string) (ops []clientv3.Op) {
	for range 129 {
		ops = append(ops, clientv3.OpGet(p))
	}
	return ops
}

func TestCompaction(t *testing.T) {
	ctx, c, p := withClient(t)
	first := put(ctx, t, c, p, "1")
	second := put(ctx, t, c, p, "2")
	_, err := c.Compact(ctx, second, clientv3.WithCompactPhysical())
	must(t, err)
	_, err = c.Compact(ctx, second)
	fails(t, "the same again", err, rpctypes.ErrCompacted)
	for _, e := range members() {
		one := newClient(t, e)
		_, err = one.Get(ctx, p, clientv3.WithRev(first))
		fails(t, "a compacted revision at "+e, err, rpctypes.ErrCompacted)
		r, err := one.Get(ctx, p, clientv3.WithRev(second))
		must(t, err)
		equal(t, "the compact revision", string(r.Kvs[0].Value), "2")
		w := receive(t, "watch", one.Watch(ctx, p, clientv3.WithRev(first)))
		fails(t, "a watch of a compacted revision", w.Err(), rpctypes.ErrCompacted)
		equal(t, "compact revision", w.CompactRevision, second)
	}
}

// Members answer alike about the cluster, and give backups.
func TestMaintenance(t *testing.T) {
	ctx, c, p := withClient(t)
	revision := put(ctx, t, c, p, "1")
	list, err := c.MemberList(ctx)
	must(t, err)
	equal(t, "members", len(list.Members), 3)
	hashes, leaders := map[uint32]bool{}, map[uint64]bool{}
	for _, e := range members() {
		s, err := c.Status(ctx, e)
		must(t, err)
		leaders[s.Leader] = true
		_, err = newClient(t, e).Get(ctx, p) // it has applied the put now
		must(t, err)
		h, err := c.HashKV(ctx, e, revision)
		must(t, err)
		hashes[h.Hash] = true
		_, err = c.Defragment(ctx, e)
		must(t, err)
	}
	equal(t, "leaders", len(leaders), 1)
	equal(t, "hashes", len(hashes), 1)
	alarms, err := c.AlarmList(ctx)
	must(t, err)
	equal(t, "alarms", len(alarms.Alarms), 0)
}

func TestSync(t *testing.T) {
	ctx := withDeadline(t)
	c := newClient(t, members()[0])
	must(t, c.Sync(ctx))
	equal(t, "endpoints after Sync", len(c.Endpoints()), 3)
}

// The client's balancer leaves out an endpoint that does not answer.
func TestBalancer(t *testing.T) {
	ctx := withDeadline(t)
	c := newClient(t, "127.0.0.1:1", members()[1], members()[2])
	answered := map[uint64]bool{}
	for range 20 {
		r, err := c.Put(ctx, t.Name(), "v")
		must(t, err)
		answered[r.Header.MemberId] = true
	}
	equal(t, "members that answered", len(answered), 2)
}

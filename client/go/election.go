package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/btree"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Lead campaigns in an election, and calls f when this process becomes the leader. Other
// clients see value, such as an address, as the leader's value. The context passed to f is
// cancelled when ctx is done or the leadership is lost. After a loss, Lead waits for f to
// return, ignores its error, and campaigns again.
//
// If f returns while the process is still the leader, Lead resigns and returns f's error. Lead
// also returns if ctx is done or a campaign fails permanently, for example with [ErrDenied] or
// [ErrClusterIDMismatch]. [TTL], [Delay] and [Timeout] apply to each campaign.
func (c *Client) Lead(ctx context.Context, name, value string, f func(context.Context, *Lock) error, options ...LockOption) error {
	options = append(slices.Clone(options), func(o *lockOptions) {
		o.request.Campaign, o.request.Value = true, []byte(value)
	})
	for {
		l, err := c.Lock(ctx, name, options...)
		if err != nil {
			return err
		}
		err = l.run(ctx, f)
		wasLost := errors.Is(context.Cause(l.Context()), ErrLockLost)
		if !wasLost {
			return err
		}
	}
}

// reservedPrefix is the prefix of the values that pawl itself writes to a lock key.
const reservedPrefix = "pawl-lock: "

// Proclaim changes the leader's value with a fenced write. The token does not change. When
// [Client.Lead] campaigns again, it uses the original value.
func (l *Lock) Proclaim(ctx context.Context, value string) error {
	if !l.isLeadership || strings.HasPrefix(value, reservedPrefix) {
		return fmt.Errorf("%w: only an election leader can proclaim a value, and the value must not begin with %q", ErrNotApplied, reservedPrefix)
	}
	_, err := write[pb.PutResponse](ctx, &l.writer, "Put", &pb.PutRequest{Key: []byte(l.key), Value: []byte(value), IgnoreLease: true})
	return err
}

// A Leader is the leader of an election.
type Leader struct {
	Value string // the value passed to [Client.Lead] or [Lock.Proclaim]
	Key   string // its [Lock.Key]
	Token int64  // its [Lock.Token]
}

// Leader returns the leader of an election, or nil if there is none.
func (c *Client) Leader(ctx context.Context, name string) (*Leader, error) {
	in := &leaderRequest{Name: []byte(name)}
	out, err := call[leaderResponse](ctx, c, request{method: "/pawl.v1.Election/Leader", in: in})
	if err != nil || out.Kv == nil {
		return nil, err
	}
	return &Leader{string(out.Kv.Value), string(out.Kv.Key), out.Kv.CreateRevision}, nil
}

// Observe yields the current leader of an election and then each new one, or nil when there is
// no leader. It keeps retrying while the cluster is unavailable. The last element is an error,
// which means that ctx is done, the client has terminated, or a read was rejected.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[*Leader, error] {
	return func(yield func(*Leader, error) bool) {
		m := newMirror(prefixSpan(name + "/"))
		m.election = &election{name: name}
		var last Leader
		isFirst := true
		err := c.maintain(ctx, m, func(bool) bool {
			leader, exists := m.election.candidates.Min()
			if !isFirst && leader == last {
				return true
			}
			last, isFirst = leader, false
			if !exists {
				return yield(nil, nil)
			}
			return yield(&leader, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// An election holds the keys that are named "NAME/<their lease in hex>". The oldest one leads.
type election struct {
	name       string
	candidates *btree.BTreeG[Leader]
}

func (e *election) reset(kvs []KeyValue) {
	e.candidates = btree.NewBTreeG(func(a, b Leader) bool {
		return cmp.Or(cmp.Compare(a.Token, b.Token), cmp.Compare(a.Key, b.Key)) < 0
	})
	for _, kv := range kvs {
		e.replace(KeyValue{}, kv)
	}
}

// replace records a change of one key. A zero KeyValue means that the key does not exist.
func (e *election) replace(before, after KeyValue) {
	e.candidates.Delete(Leader{Key: before.Key, Token: before.CreateRevision})
	isCandidate := after.Lease != 0 && after.Key == e.name+"/"+strconv.FormatInt(after.Lease, 16)
	if isCandidate {
		e.candidates.Set(Leader{after.Value, after.Key, after.CreateRevision})
	}
}

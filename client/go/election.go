package pawl

import (
	"context"
	"errors"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Lead campaigns in an election, and calls f when this process leads. Others
// see value as the leader's, for example an address. The context of f ends when
// ctx does or the leadership is lost. After a loss, Lead waits until f has
// returned, ignores its error, and campaigns again.
//
// If f returns while it still leads, Lead resigns and returns the error of f.
// Lead also returns if ctx ends, or a campaign fails for good, as with
// [ErrDenied] or [ErrOtherCluster]. [TTL], [Delay] and [Timeout] apply to each campaign.
func (c *Client) Lead(ctx context.Context, name, value string, f func(context.Context, *Lock) error, options ...LockOption) error {
	options = append(options[:len(options):len(options)], func(o *lockOptions) {
		o.request.Campaign, o.request.Value = true, []byte(value)
	})
	for {
		l, err := c.Lock(ctx, name, options...)
		if err != nil {
			return err
		}
		if err = l.run(ctx, f); !errors.Is(context.Cause(l.Context()), ErrLockLost) {
			return err
		}
	}
}

// A Leader is the leader of an election.
type Leader struct {
	Value string // what it has passed to [Client.Lead]
	Key   string // its [Lock.Key]
	Token int64  // its [Lock.Token]
}

// Leader returns the leader of an election, or nil if there is none.
func (c *Client) Leader(ctx context.Context, name string) (*Leader, error) {
	s := prefixSpan(name + "/")
	out, err := c.read(ctx, &pb.RangeRequest{
		Key: s.key, RangeEnd: s.end, Limit: 1,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	})
	if kv := first(out); kv != nil {
		return &Leader{kv.Value, kv.Key, kv.CreateRevision}, nil
	}
	return nil, err
}

// Observe yields the present leader of an election and then each new one, with
// nil for a vacancy. It goes on while the cluster is unavailable. Its last
// element is an error: ctx or the client has ended, or a read was refused.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[*Leader, error] {
	return func(yield func(*Leader, error) bool) {
		m := &mirror{span: prefixSpan(name + "/")}
		last := Leader{Token: -1}
		err := c.follow(ctx, m, func([]*mvccpb.Event, bool) bool {
			var leader Leader
			for _, kv := range m.keys {
				if leader.Token == 0 || kv.CreateRevision < leader.Token || kv.CreateRevision == leader.Token && kv.Key < leader.Key {
					leader = Leader{kv.Value, kv.Key, kv.CreateRevision}
				}
			}
			if leader == last {
				return true
			}
			if last = leader; leader.Token == 0 {
				return yield(nil, nil)
			}
			return yield(&leader, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

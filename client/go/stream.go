package pawl

import (
	"context"
	"errors"
	"io"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// idleTimeout is three heartbeat intervals. A stream that is idle for this long has failed.
func (c *Client) idleTimeout() time.Duration { return max(c.timeout, 300*time.Millisecond) }

// progressBytes is the amount of data that counts as progress. It exceeds the control frames
// that a proxy sends on behalf of a dead member.
const progressBytes = 4096

// awaitIdleTimeout returns when ctx is done, or when a stream has received no message for
// idleTimeout. A large watch message may take longer as long as data keeps arriving, because a
// new stream would only start that message again.
func (c *Client) awaitIdleTimeout(ctx context.Context, class trafficClass, l *link, arrived signal) {
	for {
		before := l.received.Load()
		select {
		case <-arrived:
		case <-ctx.Done():
			return
		case <-time.After(c.idleTimeout()):
			isReceiving := class == classWatches && l.received.Load()-before >= progressBytes
			if !isReceiving {
				return
			}
		}
	}
}

// stream runs one stream until it fails or ctx is done. send runs in a separate goroutine, and
// may ignore errors, because they also terminate the stream. receive must not block.
func stream[T any, R response[T]](ctx context.Context, c *Client, class trafficClass, method string, send func(grpc.ClientStream), receive func(*T)) *failure {
	return c.attempt(ctx, class, c.timeout/3, func(ctx context.Context, l *link, token *string) *failure {
		interval := strconv.FormatInt(c.idleTimeout().Milliseconds()/3, 10)
		md := c.metadata(token, "hasleader", "true", "pawl-progress-ms", interval)
		ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, md))
		defer cancel()
		arrived := newSignal()
		go func() {
			defer cancel()
			c.awaitIdleTimeout(ctx, class, l, arrived)
		}()

		s, err := l.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method, anySize, ownCodec)
		if err != nil {
			return c.classify(method, err, nil)
		}
		go send(s)
		for {
			out := new(T)
			switch err := s.RecvMsg(out); {
			case ctx.Err() != nil:
				return &failure{err: errors.New("stream idle timeout exceeded"), kind: ErrNotApplied, mayRetry: true, isTimeout: true}
			case err == io.EOF:
				return &failure{err: errors.New("the server closed the stream"), kind: ErrNotApplied, mayRetry: true}
			case err != nil:
				return c.classify(method, err, s.Trailer())
			}
			if f := c.checkResponse(nil, R(out)); f != nil {
				return f
			}
			arrived.raise()
			l.member.recordArrival()
			c.recordServed()
			receive(out)
		}
	})
}

package pawl

import (
	"context"
	"sync/atomic"
	"time"
)

// A semaphore admits as many goroutines as its capacity, in arrival order.
type semaphore chan struct{}

func (s semaphore) take(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }

// A signal wakes one goroutine, now or at its next wait.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait waits for the signal. It returns false if ctx is done.
func (s signal) wait(ctx context.Context) bool {
	select {
	case <-s:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// shared is a value that one goroutine fetches for all that need it.
type shared[T any] struct{ value atomic.Pointer[T] }

// get returns the value, and fetches it if necessary. Callers that pass the same mutex fetch
// one at a time.
func (s *shared[T]) get(ctx context.Context, mutex semaphore, fetch func() (*T, error)) (*T, error) {
	if value := s.value.Load(); value != nil {
		return value, nil
	}
	if err := mutex.take(ctx); err != nil {
		return nil, err
	}
	defer mutex.release()
	if value := s.value.Load(); value != nil {
		return value, nil
	}
	value, err := fetch()
	if err == nil {
		s.value.Store(value)
	}
	return value, err
}

// forget makes the next get fetch a new value, unless old was replaced already.
func (s *shared[T]) forget(old *T) { s.value.CompareAndSwap(old, nil) }

// joined returns a child of ctx that is also cancelled when other is, with the same cause.
func joined(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// reason returns why ctx is done. The error matches both ctx.Err() and the cause.
func reason(ctx context.Context) error { return because(ctx.Err(), context.Cause(ctx)) }

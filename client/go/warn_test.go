package pawl_test

import (
	"context"
	"log"
	"strings"
	"testing"
	"time"

	"pawl.invalid/pawl"
)

// cancelAtWarning ends a wait when the warning about it is logged.
type cancelAtWarning context.CancelFunc

func (cancel cancelAtWarning) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "still waiting for a lock name=unreachable") {
		cancel()
	}
	return len(line), nil
}

func TestWaitWarnsWhileNoMemberResponds(t *testing.T) {
	client := connect(t, pawl.Config{Endpoints: []string{"127.0.0.1:1"}, Timeout: 100 * time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	defer log.SetOutput(log.Writer())
	log.SetOutput(cancelAtWarning(cancel)) // The default logger of slog writes there.
	_, err := client.Lock(ctx, "unreachable")
	matches(t, err, pawl.ErrNotAcquired, context.Canceled)
}

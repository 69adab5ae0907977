package pawl

import (
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestLoginsBackOffUntilOneSucceeds(t *testing.T) {
	logged := CaptureLog(t)
	var b loginBackoff
	logsIn := func(result *failure) (hasLoggedIn bool) {
		f := b.try(func() *failure { hasLoggedIn = true; return result })
		if !hasLoggedIn && (f.kind != ErrDenied || f.mayRetry || !isNamed(f.err, "AUTH_FAILED")) {
			t.Errorf("the failure is %+v", f)
		}
		return hasLoggedIn
	}
	rejected, unserved := classify(rpctypes.ErrGRPCAuthFailed, nil), classify(rpctypes.ErrGRPCNoLeader, nil)
	if logsIn(unserved); !logsIn(unserved) {
		t.Error("an outage delays the next login")
	}
	for _, want := range []time.Duration{250, 500, 1000, 2000, 4000, 8000, 10_000, 10_000} {
		b.retryAt = 0
		start := now()
		if !logsIn(rejected) || b.retryAt < start+want*time.Millisecond || b.retryAt > now()+want*time.Millisecond {
			t.Fatalf("the next login is due after %v, want %d ms", b.retryAt-start, int(want))
		}
	}
	if logsIn(nil) {
		t.Error("a login was not delayed")
	}
	b.retryAt = 0
	b.try(func() *failure {
		if logsIn(nil) {
			t.Error("two logins run at once")
		}
		return nil
	})
	if logsIn(nil); !logsIn(nil) || logged.Count("WARN pawl: the login was rejected") != 1 {
		t.Error("a success does not end the backoff, or the rejection was not logged once")
	}
}

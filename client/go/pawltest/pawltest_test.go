package pawltest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wrapPawld replaces pawld with a script, in which $pawld is the real program.
func wrapPawld(t *testing.T, commands string) {
	script := filepath.Join(t.TempDir(), "pawld")
	text := fmt.Sprintf("#!/usr/bin/env bash\npawld=%q\n%s", cmp.Or(os.Getenv("PAWLD"), "pawld"), commands)
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PAWLD", script)
}

func TestThePromisedLogLineSuffices(t *testing.T) {
	wrapPawld(t, `exec "$pawld" "$@" 2> >(grep --line-buffered -E 'ready to serve client requests|in use')`)
	Start(t)
}

func TestVariablesForAnotherClusterAreIgnored(t *testing.T) {
	t.Setenv("ETCD_INITIAL_CLUSTER", "other=http://127.0.0.1:1")
	t.Setenv("PAWL_CONFIG_FILE", "/nonexistent")
	t.Setenv("PAWLCTL_USER", "other:secret")
	Start(t)
}

// The first pawld finds its port taken, by another pawld that would respond.
func TestATakenPortIsReplaced(t *testing.T) {
	wrapPawld(t, `
mkdir "$0.other" 2>/dev/null || exec "$pawld" "$@"
"$pawld" --data-dir "$0.other/data" "$3" "$4" "$5" "$6" 2>"$0.other/log" &
until grep -qs 'ready to serve client requests' "$0.other/log"; do sleep 0.01; done
"$pawld" "$@"
kill $! && wait
`)
	if _, err := Start(t).Client.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
}

func TestAFailedStartShowsTheLog(t *testing.T) {
	if _, err := New("--no-such-flag"); !strings.Contains(fmt.Sprint(err), "no-such-flag") {
		t.Fatalf("got the error %v", err)
	}
}

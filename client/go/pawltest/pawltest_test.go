package pawltest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The first pawld finds its port taken, by another pawld that would respond.
func TestATakenPortIsReplaced(t *testing.T) {
	script := filepath.Join(t.TempDir(), "pawld")
	text := fmt.Sprintf(`#!/bin/sh
pawld=%q
mkdir "$0.other" 2>/dev/null || exec "$pawld" "$@"
"$pawld" --data-dir "$0.other/data" "$3" "$4" "$5" "$6" 2>"$0.other/log" &
until grep -qs 'serves clients' "$0.other/log"; do sleep 0.01; done
"$pawld" "$@"
kill $! && wait
`, cmp.Or(os.Getenv("PAWLD"), "pawld"))
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PAWLD", script)
	if _, err := Start(t).Client.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
}

func TestAFailedStartShowsTheLog(t *testing.T) {
	if _, err := New("--no-such-flag"); !strings.Contains(fmt.Sprint(err), "no-such-flag") {
		t.Fatalf("got the error %v", err)
	}
}

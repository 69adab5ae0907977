package pawl

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestNoPEMBlockIsSkippedSilently(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	for text, isValid := range map[string]bool{
		"\ufeff" + block + "\ufeff" + block:       true,
		"# -----BEGIN CERTIFICATE-----\n" + block: true,
		block + "  " + block:                      false,
		block + block[:40]:                        false,
	} {
		path := filepath.Join(t.TempDir(), "ca.crt")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readPEM(path)
		if (err == nil) != isValid || bytes.Contains(got, []byte("\ufeff")) {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
	}
}

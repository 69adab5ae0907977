package pawl

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

func TestEndpointURL(t *testing.T) {
	for endpoint, want := range map[string]string{
		" host ":            "https://host:2379",
		"[::1]:1":           "https://[::1]:1",
		"http://host/":      "http://host:2379",
		"unix:///run/pawld": "unix:///run/pawld",
		"":                  "",
		"host:port":         "",
		"ftp://host":        "",
		"host/path":         "",
	} {
		if got, err := endpointURL(endpoint, true); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q and %v, want %q", endpoint, got, err, want)
		}
	}
}

func TestEndpointVariablesMustAgreeUnlessEndpointsAreGiven(t *testing.T) {
	for _, row := range []struct{ own, etcd, domain, want string }{
		{"", "", "", "http://127.0.0.1:2379"},
		{"a", "", "", "http://a:2379"},
		{"", "b", "", "http://b:2379"},
		{"a", "a", "", "http://a:2379"},
		{"a", "b", "", "PAWLCTL_ENDPOINTS and ETCDCTL_ENDPOINTS"},
		{"a", "", "b", "PAWLCTL_ENDPOINTS and ETCDCTL_DISCOVERY_SRV"},
	} {
		t.Setenv("PAWLCTL_ENDPOINTS", row.own)
		t.Setenv("ETCDCTL_ENDPOINTS", row.etcd)
		t.Setenv("ETCDCTL_DISCOVERY_SRV", row.domain)
		for want, cfg := range map[string]Config{row.want: {}, "http://c:2379": {Endpoints: []string{"c"}}} {
			var got string
			if endpoints, err := cfg.endpoints(); err != nil {
				got = err.Error()
			} else {
				got = endpoints[0].url
			}
			if !strings.HasPrefix(got, want) {
				t.Errorf("%q: got %q, want %q", row, got, want)
			}
		}
	}
}

func TestVariables(t *testing.T) {
	t.Setenv("PAWLCTL_ENDPOINTS", "a,http://b")
	t.Setenv("PAWLCTL_USER", "")
	t.Setenv("ETCDCTL_USER", "name:pass:word")
	t.Setenv("PAWLCTL_INSECURE_TRANSPORT", "false")
	t.Setenv("ETCDCTL_INSECURE_TRANSPORT", "true")
	c := (&fake{}).connect(t, Config{})
	got := []string{c.links.endpoints[0].url, c.links.endpoints[1].url, c.user, c.password}
	if want := []string{"https://a:2379", "http://b:2379", "name", "pass:word"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoTextRevealsAPassword(t *testing.T) {
	for cfg, isValid := range map[*Config]bool{
		{User: "ann", Password: "secret"}:                    true,
		{User: "ann:secret"}:                                 true,
		{User: "ann", Password: "secret\x00more"}:            false,
		{User: "ann\x00more", Password: "secret"}:            false,
		{Endpoints: []string{"http://ann:secret@host/path"}}: false,
		{Endpoints: []string{"ann:secret", "more@host"}}:     false,
	} {
		c, err := Connect(*cfg)
		var text strings.Builder
		fmt.Fprintf(&text, "%v %+[1]v %#[1]v %v %+v %#[3]v %v", *cfg, cfg, c, err)
		slog.New(slog.NewJSONHandler(&text, nil)).Info("", "config", *cfg)
		if strings.Contains(text.String(), "secret") || (err == nil) != isValid {
			t.Error(text.String())
		}
		if err == nil {
			c.Close()
		}
	}
}

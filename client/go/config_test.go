package pawl

import (
	"slices"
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

func TestEmptyVariableOfAJobOverridesNothing(t *testing.T) {
	t.Setenv("PAWLCTL_ENDPOINTS", "outer")
	t.Setenv("ETCDCTL_ENDPOINTS", "")
	t.Setenv("PAWLCTL_INHERITED", "14fffa58")
	if got := variable("ENDPOINTS"); got != "outer" {
		t.Errorf("got the endpoints %q", got)
	}
}

func TestVariableOfAJobOverridesAnInheritedOne(t *testing.T) {
	t.Setenv("PAWLCTL_ENDPOINTS", "outer")
	t.Setenv("ETCDCTL_ENDPOINTS", "job")
	for inherited, want := range map[string]string{"14fffa58": "job", "14fffa58,675ba4ca": "outer"} {
		t.Setenv("PAWLCTL_INHERITED", inherited)
		if got := variable("ENDPOINTS"); got != want {
			t.Errorf("%s: got %q, want %q", inherited, got, want)
		}
	}
}

func TestVariables(t *testing.T) {
	t.Setenv("PAWLCTL_ENDPOINTS", "a,http://b")
	t.Setenv("ETCDCTL_ENDPOINTS", "c")
	t.Setenv("ETCDCTL_USER", "name:pass:word")
	t.Setenv("ETCDCTL_INSECURE_TRANSPORT", "false")
	c := (&fake{}).connect(t, Config{})
	got := []string{c.links.endpoints[0].url, c.links.endpoints[1].url, c.user, c.password}
	if want := []string{"https://a:2379", "http://b:2379", "name", "pass:word"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

package pawl

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Config holds the options for [Connect]. An empty field defaults to one of pawlctl's
// environment variables: PAWLCTL_NAME, or else ETCDCTL_NAME, where NAME is given in parentheses
// in the field's comment. If Endpoints is empty, the two prefixes must not name different
// endpoints.
type Config struct {
	// Endpoints lists the members, such as "host", "host:2379" or "https://host:2379"
	// (ENDPOINTS). The default is 127.0.0.1:2379. An endpoint without a scheme uses TLS if any
	// TLS option is set.
	Endpoints []string
	// Timeout limits a call with all its retries. The default is 5 s. It does
	// not limit the wait for a lock.
	Timeout time.Duration
	// CA is a PEM file with the certificate authorities that sign the members' certificates
	// (CACERT). By default, the system's CAs are trusted.
	CA string
	// Cert and Key are the PEM files of the client certificate for mTLS (CERT, KEY). They and
	// CA are reloaded for each connection. If that fails, the last valid files are used.
	Cert, Key string
	// User and Password are the login credentials (USER, PASSWORD). If Password is empty, User
	// may be "name:password".
	User, Password string
	// Etcd is an existing etcd client. If it is set, its endpoints, credentials and dial
	// options are used, and all other fields except Timeout are ignored. It must stay open as
	// long as the [Client] and its locks, and the Client does not close it. Its KV must not be
	// replaced, for example by a namespace wrapper.
	Etcd *clientv3.Client
}

// LogValue implements [slog.LogValuer], so that logging a Config reveals no password.
func (cfg Config) LogValue() slog.Value {
	user, _, _ := strings.Cut(cfg.User, ":")
	return slog.GroupValue(slog.String("endpoints", quoteEndpoints(cfg.Endpoints)), slog.String("user", user))
}

// Format implements [fmt.Formatter], and prints [Config.LogValue].
func (cfg Config) Format(f fmt.State, _ rune) { fmt.Fprint(f, cfg.LogValue()) }

// quoteEndpoints hides the whole list if it has a password, which a comma may have split.
func quoteEndpoints(endpoints []string) string {
	if list := strings.Join(endpoints, ","); !strings.Contains(list, "@") {
		return strconv.Quote(list)
	}
	return "(a list with a user or a password)"
}

func variable(name string) string {
	return cmp.Or(os.Getenv("PAWLCTL_"+name), os.Getenv("ETCDCTL_"+name))
}

// checkEndpointVariables fails if the environment is ambiguous; see pawlctl(1), ENVIRONMENT.
func checkEndpointVariables() error {
	const conflict = "PAWLCTL_ENDPOINTS and %s may name different clusters; unset one of them"
	switch own, etcd := os.Getenv("PAWLCTL_ENDPOINTS"), os.Getenv("ETCDCTL_ENDPOINTS"); {
	case own != "" && etcd != "" && etcd != own:
		return fmt.Errorf(conflict, "ETCDCTL_ENDPOINTS")
	case own != "" && os.Getenv("ETCDCTL_DISCOVERY_SRV") != "":
		return fmt.Errorf(conflict, "ETCDCTL_DISCOVERY_SRV")
	}
	return nil
}

func isTrue(text string) bool { return text == "1" || strings.EqualFold(text, "true") }

// login returns the user and the password.
func (cfg Config) login() (user, password string, err error) {
	user = cmp.Or(cfg.User, variable("USER"))
	password = cmp.Or(cfg.Password, variable("PASSWORD"))
	if strings.Contains(user+password, "\x00") {
		return "", "", errors.New("the user and the password must not contain a zero byte")
	}
	if user == "" || password != "" {
		return user, password, nil
	}
	user, password, ok := strings.Cut(user, ":")
	if !ok {
		return "", "", fmt.Errorf("no password was given for user %q", user)
	}
	return user, password, nil
}

// endpointURL adds the default scheme and port to an endpoint if they are missing.
func endpointURL(endpoint string, hasTLS bool) (string, error) {
	text := strings.TrimSpace(endpoint)
	switch scheme, rest, hasScheme := strings.Cut(text, "://"); {
	case hasScheme && (scheme == "unix" || scheme == "unixs"):
		path, err := filepath.Abs(rest) // The program may change its working directory.
		return scheme + "://" + path, err
	case hasScheme: // The scheme is validated below.
	case hasTLS:
		text = "https://" + text
	default:
		text = "http://" + text
	}
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || !isHostURL(u) {
		return "", errors.New("expected [http[s]://]host[:port] or unix[s]://path")
	}
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")), nil
}

// isHostURL reports whether u is an HTTP or HTTPS URL with a host and no path.
func isHostURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Hostname() != "" && u.Path == ""
}

func (cfg Config) endpoints() (endpoints []*endpoint, err error) {
	secure, err := cfg.tls()
	if err != nil {
		return nil, err
	}
	texts := cfg.Endpoints
	if len(texts) == 0 {
		if err := checkEndpointVariables(); err != nil {
			return nil, err
		}
		texts = strings.Split(cmp.Or(variable("ENDPOINTS"), "127.0.0.1"), ",")
	}
	for _, text := range texts {
		if text, err = endpointURL(text, secure != nil); err != nil {
			return nil, fmt.Errorf("invalid endpoint in %s: %w", quoteEndpoints(texts), err)
		}
		endpoints = append(endpoints, newEndpoint(text, secure))
	}
	return endpoints, nil
}

// etcdEndpoints returns endpoints that are dialled through the application's etcd client. That
// client's own connection is not used, because its load balancing keeps sending calls to a
// member that hangs. Requests do not pass through its KV, so they would bypass a namespace.
func etcdEndpoints(etcd *clientv3.Client) (endpoints []*endpoint, err error) {
	for _, text := range etcd.Endpoints() {
		endpoints = append(endpoints, &endpoint{url: text, dial: func(*link) (*grpc.ClientConn, error) { return etcd.Dial(text) }})
	}
	if len(endpoints) == 0 {
		return nil, errors.New("the etcd client has no endpoints")
	}
	if reflect.TypeOf(etcd.KV) != reflect.TypeOf(clientv3.NewKV(etcd)) {
		return nil, fmt.Errorf("an etcd client with a wrapped KV (%T) is not supported: "+
			"pass an unwrapped client, and add any namespace prefix to the keys yourself", etcd.KV)
	}
	return endpoints, nil
}

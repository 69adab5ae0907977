package pawl

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"reflect"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// Config has the options of [Connect]. An empty field gets its value from the
// variable of pawlctl that its comment names: PAWLCTL_NAME, or else ETCDCTL_NAME.
type Config struct {
	// Endpoints are the members, such as "host", "host:2379" or
	// "https://host:2379" (ENDPOINTS). The default is 127.0.0.1:2379. An
	// endpoint without a scheme uses TLS if there is any option for TLS.
	Endpoints []string
	// Timeout limits a call with all its retries. The default is 5 s. It does
	// not limit the wait for a lock.
	Timeout time.Duration
	// CA is a PEM file with the authorities that sign the members' certificates
	// (CACERT). The default is those of the system.
	CA string
	// Cert and Key are the PEM files of the client's certificate (CERT, KEY).
	// They are read again for each connection.
	Cert, Key string
	// User and Password are for the login (USER, PASSWORD). Without a Password,
	// User may be "name:password".
	User, Password string
	// Etcd is a client that the program has already. If it is set, its
	// endpoints, credentials and dial options are used, and of the other fields
	// only Timeout. It must stay open for as long as the [Client], which does
	// not close it. Its KV must not be replaced, for example by a namespace.
	Etcd *clientv3.Client
}

func variable(name string) string {
	if value, ok := os.LookupEnv("PAWLCTL_" + name); ok {
		return value
	}
	return os.Getenv("ETCDCTL_" + name)
}

func isTrue(text string) bool { return text == "1" || strings.EqualFold(text, "true") }

// login returns the user and the password.
func (cfg Config) login() (user, password string, err error) {
	user = cmp.Or(cfg.User, variable("USER"))
	password = cmp.Or(cfg.Password, variable("PASSWORD"))
	if user == "" || password != "" {
		return user, password, nil
	}
	user, password, ok := strings.Cut(user, ":")
	if !ok {
		return "", "", fmt.Errorf("the user %q has no password", user)
	}
	return user, password, nil
}

// tls returns nil if there is no option for TLS.
func (cfg Config) tls() (*tls.Config, error) {
	ca := cmp.Or(cfg.CA, variable("CACERT"))
	cert, key := cmp.Or(cfg.Cert, variable("CERT")), cmp.Or(cfg.Key, variable("KEY"))
	config := &tls.Config{InsecureSkipVerify: isTrue(variable("INSECURE_SKIP_TLS_VERIFY"))}
	if ca+cert+key == "" && !config.InsecureSkipVerify && isTrue(cmp.Or(variable("INSECURE_TRANSPORT"), "true")) {
		return nil, nil
	}
	if ca != "" {
		pem, err := os.ReadFile(ca)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s does not contain a certificate", ca)
		}
	}
	if cert+key != "" {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(cert, key)
			return &pair, err
		}
		if _, err := config.GetClientCertificate(nil); err != nil {
			return nil, fmt.Errorf("the client's certificate %q and key %q: %w", cert, key, err)
		}
	}
	return config, nil
}

// endpointURL adds the scheme and the port to an endpoint that lacks them.
func endpointURL(endpoint string, hasTLS bool) (string, error) {
	endpoint = strings.TrimSpace(endpoint)
	text := endpoint
	switch {
	case strings.HasPrefix(text, "unix://"), strings.HasPrefix(text, "unixs://"):
		return text, nil
	case strings.Contains(text, "://"):
	case hasTLS:
		text = "https://" + text
	default:
		text = "http://" + text
	}
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Hostname() == "" || u.Path != "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("the endpoint %q is not [http[s]://]host[:port] or unix[s]://path", endpoint)
	}
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")), nil
}

// newEtcd returns a client that serves only to dial. It has no user and no
// interceptors, so that logins and retries happen in [Client.call] alone.
func (cfg Config) newEtcd() (*clientv3.Client, error) {
	config, err := cfg.tls()
	if err != nil {
		return nil, err
	}
	endpoints := cfg.Endpoints
	if len(endpoints) == 0 {
		endpoints = strings.Split(cmp.Or(variable("ENDPOINTS"), "127.0.0.1"), ",")
	}
	urls := make([]string, len(endpoints))
	for i, endpoint := range endpoints {
		if urls[i], err = endpointURL(endpoint, config != nil); err != nil {
			return nil, err
		}
	}
	return clientv3.New(clientv3.Config{
		Endpoints:   urls,
		TLS:         config,
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(nil), grpc.WithStreamInterceptor(nil)},
	})
}

// checkEtcd refuses a client of the program that this package cannot use.
// Requests do not pass through its KV, so they would escape from a namespace.
func checkEtcd(etcd *clientv3.Client) error {
	if len(etcd.Endpoints()) == 0 {
		return errors.New("the etcd client has no endpoints")
	}
	if reflect.TypeOf(etcd.KV) != reflect.TypeOf(clientv3.NewKV(etcd)) {
		return fmt.Errorf("the KV of the etcd client is a %T, which would be bypassed: "+
			"pass a client without a wrapper, and put a namespace into the keys", etcd.KV)
	}
	return nil
}

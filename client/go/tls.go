package pawl

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// tlsFiles are transport credentials that reload their files for each connection.
type tlsFiles struct {
	credentials.TransportCredentials // used only to name the protocol

	ca, cert, key string // absolute paths, or empty
	skipsVerify   bool
	lastGood      atomic.Pointer[tls.Config]
}

// tls returns the TLS credentials, or nil if no TLS option is set.
func (cfg Config) tls() (_ credentials.TransportCredentials, err error) {
	f := &tlsFiles{
		TransportCredentials: credentials.NewTLS(nil),

		ca:          cmp.Or(cfg.CA, variable("CACERT")),
		cert:        cmp.Or(cfg.Cert, variable("CERT")),
		key:         cmp.Or(cfg.Key, variable("KEY")),
		skipsVerify: isTrue(variable("INSECURE_SKIP_TLS_VERIFY")),
	}
	hasFile := f.ca != "" || f.cert != "" || f.key != ""
	allowsPlainText := isTrue(cmp.Or(variable("INSECURE_TRANSPORT"), "true"))
	if !hasFile && !f.skipsVerify && allowsPlainText {
		return nil, nil
	}
	for _, path := range []*string{&f.ca, &f.cert, &f.key} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return f, f.read()
}

// read loads the files, and replaces lastGood if all of them are valid.
func (f *tlsFiles) read() error {
	config := &tls.Config{InsecureSkipVerify: f.skipsVerify}
	if f.ca != "" {
		pem, err := os.ReadFile(f.ca)
		if err != nil {
			return err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("%s does not contain a valid certificate", f.ca)
		}
	}
	if f.cert != "" || f.key != "" {
		pair, err := tls.LoadX509KeyPair(f.cert, f.key)
		if err != nil {
			return fmt.Errorf("cannot load client certificate %q and key %q: %w", f.cert, f.key, err)
		}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	f.lastGood.Store(config)
	return nil
}

func (f *tlsFiles) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := f.read(); err != nil {
		slog.Warn("pawl: TLS reload failed; still using the previous certificates", "error", err)
	}
	return credentials.NewTLS(f.lastGood.Load()).ClientHandshake(ctx, authority, conn)
}

// Clone overrides the embedded method, whose result would trust the system's CAs.
func (f *tlsFiles) Clone() credentials.TransportCredentials { return f }

package pawl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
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

// readPEM reads a file without its byte order marks. Go's decoder would skip a block that follows
// one, and it skips every other malformed block too, which is an error here.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\ufeff"), nil)
	left := len(blockStart.FindAll(text, -1))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		left--
	}
	if left > 0 {
		return nil, fmt.Errorf("%s has a PEM block that is indented or malformed", path)
	}
	return text, nil
}

var blockStart = regexp.MustCompile(`(?m)^[^#\n]*-----BEGIN `)

func loadKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, certErr := readPEM(certPath)
	key, keyErr := readPEM(keyPath)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// read loads the files, and replaces lastGood if all of them are valid.
func (f *tlsFiles) read() error {
	config := &tls.Config{InsecureSkipVerify: f.skipsVerify}
	if f.ca != "" {
		text, err := readPEM(f.ca)
		if err != nil {
			return err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return fmt.Errorf("%s does not contain a valid certificate", f.ca)
		}
	}
	if f.cert != "" || f.key != "" {
		pair, err := loadKeyPair(f.cert, f.key)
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

package host

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
)

// CertificateName is the default of TLS.Name. It differs from the DNS name in the certificates of silos, so a node that shares
// their CA cannot act as one.
const CertificateName = "overlay.martinelli"

// TLS names the files with which a node authenticates itself, and verifies other nodes. The zero value means no TLS. The files
// are read for each connection, so they can be replaced without a restart. If the new files cannot be used, the error is logged,
// and the previous certificates stay in use.
type TLS struct {
	// Cert and Key are this node's certificate, with any intermediate certificates, and its private key, in PEM.
	Cert, Key string
	// CA holds the root certificates, in PEM, to which the certificates of all nodes must chain.
	CA string
	// Name is the DNS name that the certificate of each node must have. Default CertificateName.
	Name string
}

func (t TLS) isZero() bool { return t.Cert == "" && t.Key == "" && t.CA == "" }

// certLoader holds the certificates in use, and reloads them when their files change.
type certLoader struct {
	files TLS

	mu           sync.Mutex
	lastContents [][]byte // the contents of the files when they were last read
	config       *tls.Config
}

// current returns the configuration for either end of a connection. It returns an error once for each change that makes the files
// unusable, together with the previous configuration.
func (k *certLoader) current() (*tls.Config, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	var contents [][]byte
	var errs []error
	for _, path := range []string{k.files.Cert, k.files.Key, k.files.CA} {
		content, err := os.ReadFile(path)
		contents = append(contents, content)
		errs = append(errs, err)
	}

	if slices.EqualFunc(contents, k.lastContents, bytes.Equal) {
		return k.config, nil
	}

	k.lastContents = contents
	if err := errors.Join(errs...); err != nil {
		return k.config, err
	}

	config, err := k.files.parse(contents[0], contents[1], contents[2])
	if err == nil {
		k.config = config
	}

	return k.config, err
}

// secure wraps a connection with tls.Client or tls.Server.
func (k *certLoader) secure(raw net.Conn, wrapTLS func(net.Conn, *tls.Config) *tls.Conn, logger *slog.Logger) net.Conn {
	config, err := k.current()
	if err != nil {
		logger.Error("the TLS files have changed and cannot be used: the previous certificates stay in use", slog.Any("error", err))
	}
	return wrapTLS(raw, config)
}

func (t TLS) parse(certPEM, keyPEM, caPEM []byte) (*tls.Config, error) {
	name := cmp.Or(t.Name, CertificateName)
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", t.Cert, t.Key, err)
	}
	if cert.Leaf != nil && cert.Leaf.VerifyHostname(name) != nil {
		return nil, fmt.Errorf("%s is a certificate without the DNS name %s, which other nodes require: issue one with that name", t.Cert, name)
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caPEM) {
		return nil, fmt.Errorf("CA %s holds no certificate in PEM", t.CA)
	}

	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, SessionTicketsDisabled: true,
		// VerifyConnection does the verification, in the same way at both ends, because a node uses one certificate to accept and
		// to dial.
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return errors.New("no certificate was presented")
			}

			options := x509.VerifyOptions{DNSName: name, Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
			for _, c := range s.PeerCertificates[1:] {
				options.Intermediates.AddCert(c)
			}

			_, err := s.PeerCertificates[0].Verify(options)
			return err
		},
	}, nil
}

// isLoopback reports whether a host:port is reachable only from this machine.
func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// Foreign is the error for a node at an address that does not belong to this overlay, or that refuses this node as not belonging
// to its own.
type Foreign struct {
	Addr   string
	Reason string
	Cause  error // may be nil
}

func (e *Foreign) Error() string {
	text := fmt.Sprintf("%s does not belong to this overlay: %s", e.Addr, e.Reason)
	if e.Cause != nil {
		text += ": " + e.Cause.Error()
	}
	return text
}

func (e *Foreign) Unwrap() error { return e.Cause }

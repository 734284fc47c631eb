package actor

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"
)

// The certificates of a node. The Guard (handshake.go) gets a tls.Config from certificateStore.config for each connection. TLS
// checks only that the other end's certificate chains to the CA. Whether the certificate belongs to a silo is checked
// afterwards, by certificateStore.isSilo.

// TLS names the files with which a node authenticates itself and verifies other nodes. All nodes of a cluster trust the same CA.
// The zero value disables TLS; otherwise all three files are required. The files are checked for changes on every new connection,
// so replacing them (the certificate and the key in quick succession) affects later connections without a restart. If the new
// files cannot be read, the error is logged and the previous certificates stay in use. Open connections stay open, even when
// their certificates expire. A silo raises a health warning before the expiry.
type TLS struct {
	// Cert and Key are this node's certificate, with any intermediate certificates, and its private key, in PEM.
	Cert, Key string
	// CA holds the root certificates, in PEM, to which the certificates of all nodes chain.
	CA string
	// SiloName is the DNS name in the certificates of silos. No other certificate may contain it: a node that presents this name
	// is a silo, and a node with any other certificate of the CA is a client. Addresses are not checked against certificates, so
	// that a silo can move. Default "silo.martinelli".
	SiloName string
}

// DefaultSiloName is the DNS name in the certificates of silos unless TLS says
// otherwise.
const DefaultSiloName = "silo.martinelli"

// IsZero reports whether TLS is disabled.
func (t TLS) IsZero() bool { return t.Cert == "" && t.Key == "" && t.CA == "" }

// Check reads the files, and returns an error if they cannot be used.
func (t TLS) Check() error {
	if t.IsZero() {
		return nil
	}
	_, err := newCertificateStore(t, slog.Default())
	return err
}

// BetweenSilos returns a TLS configuration for connections between silos in another protocol. It works at both ends, and refuses
// any peer that does not present a silo's certificate.
func (t TLS) BetweenSilos(logger *slog.Logger) (*tls.Config, error) {
	k, err := newCertificateStore(t, logger)
	if err != nil {
		return nil, err
	}

	c := k.config()
	c.Certificates = nil
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.config().Certificates[0], nil }
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &k.config().Certificates[0], nil }

	c.VerifyConnection = func(s tls.ConnectionState) error {
		if err := k.config().VerifyConnection(s); err != nil {
			return err
		}
		if !k.isSilo(s.PeerCertificates[0]) {
			return fmt.Errorf("the certificate of %q does not contain the name %s that those of silos do", principalOf(s.PeerCertificates[0]), k.siloName)
		}

		return nil
	}

	return c, nil
}

// certificateStore holds the certificates in use, and reads them again when their files change.
type certificateStore struct {
	files    TLS
	siloName string
	logger   *slog.Logger

	mu           sync.Mutex
	loadedStamps [3]fileStamp // the files' sizes and modification times at the last attempt to load them
	cert         *tls.Certificate
	pool         *x509.CertPool

	reloadErr   error               // the error of the last reload
	chain       []*x509.Certificate // cert, and the intermediate certificates that it needs
	authorities []*x509.Certificate // the CAs in pool that are in use: see Certificates.CA
}

// fileStamp is a file's size and modification time, which are used to detect changes.
type fileStamp struct {
	size    int64
	modTime time.Time
}

func newCertificateStore(files TLS, logger *slog.Logger) (*certificateStore, error) {
	for _, f := range []struct{ field, path string }{{"Cert", files.Cert}, {"Key", files.Key}, {"CA", files.CA}} {
		if f.path == "" {
			return nil, fmt.Errorf("TLS.%s is empty: certificate, key and CA belong together", f.field)
		}
	}

	k := &certificateStore{files: files, siloName: files.SiloName, logger: logger}
	if k.siloName == "" {
		k.siloName = DefaultSiloName
	}

	k.loadedStamps = k.stamps()
	if err := k.load(); err != nil {
		return nil, err
	}

	return k, nil
}

func (k *certificateStore) stamps() (s [3]fileStamp) {
	for i, path := range []string{k.files.Cert, k.files.Key, k.files.CA} {
		if info, err := os.Stat(path); err == nil {
			s[i] = fileStamp{info.Size(), info.ModTime()}
		}
	}

	return s
}

func (k *certificateStore) load() error {
	cert, err := tls.LoadX509KeyPair(k.files.Cert, k.files.Key)
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", k.files.Cert, k.files.Key, err)
	}

	var chain []*x509.Certificate
	for _, der := range cert.Certificate {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("certificate %s: %w", k.files.Cert, err)
		}
		chain = append(chain, parsed)
	}

	trusted, err := readAuthorities(k.files.CA)
	if err != nil {
		return err
	}

	k.cert = &cert
	k.pool = x509.NewCertPool()
	for _, ca := range trusted {
		k.pool.AddCert(ca)
	}

	needed, issuers := splitChain(chain, trusted)
	k.chain = needed
	k.authorities = nil
	k.useAuthority(issuers)

	return nil
}

// readAuthorities returns the certificates of a PEM file. It skips what x509.CertPool.AppendCertsFromPEM skips.
func readAuthorities(path string) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("CA: %w", err)
	}

	var all []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" || len(block.Headers) > 0 {
			continue
		}
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, ca)
		}
	}

	if len(all) == 0 {
		return nil, fmt.Errorf("CA %s holds no certificate in PEM", path)
	}
	return all, nil
}

// reload reads the files again if they have changed. k.mu is held.
func (k *certificateStore) reload() {
	now := k.stamps()
	if now == k.loadedStamps {
		return
	}

	k.loadedStamps = now
	k.reloadErr = k.load()
	if k.reloadErr != nil {
		k.logger.Error("the files of TLS have changed and cannot be used: the certificates read before stay in use", slog.Any("error", k.reloadErr))
	}
}

// config returns the TLS configuration for one connection, at either end. It uses custom verification, because the name that a
// certificate must contain depends on the role that its owner claims.
func (k *certificateStore) config() *tls.Config {
	k.mu.Lock()
	k.reload()
	cert := k.cert
	pool := k.pool
	k.mu.Unlock()

	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*cert}, SessionTicketsDisabled: true,
		// Small TLS records would not help, because a batch of envelopes is not read before it is complete.
		DynamicRecordSizingDisabled: true,
		ClientAuth:                  tls.RequireAnyClientCert, InsecureSkipVerify: true, // VerifyConnection verifies
		VerifyConnection: func(s tls.ConnectionState) error { return k.verify(s.PeerCertificates, pool) },
	}
}

var errNoCertificate = errors.New("no certificate was presented")

// verify checks a peer's chain against pool, and records which CA it needs.
func (k *certificateStore) verify(chain []*x509.Certificate, pool *x509.CertPool) error {
	if len(chain) == 0 {
		return errNoCertificate
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	paths, err := chain[0].Verify(x509.VerifyOptions{
		Roots: pool, Intermediates: intermediates,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, // a node accepts and dials with one certificate
	})
	if err != nil {
		return err
	}

	var issuers []*x509.Certificate
	for _, path := range paths {
		issuers = append(issuers, path[len(path)-1])
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if pool == k.pool { // the files have not changed meanwhile
		k.useAuthority(issuers)
	}
	return nil
}

// isSilo reports whether a verified certificate belongs to a silo.
func (k *certificateStore) isSilo(c *x509.Certificate) bool {
	return c.VerifyHostname(k.siloName) == nil
}

// principalOf names the owner of a certificate: its common name, or else the
// first of its alternative names.
func principalOf(c *x509.Certificate) string {
	switch {
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	case len(c.URIs) > 0:
		return c.URIs[0].String()
	case len(c.DNSNames) > 0:
		return c.DNSNames[0]
	case len(c.EmailAddresses) > 0:
		return c.EmailAddresses[0]
	}

	return ""
}

// Loopback reports whether a host:port is a loopback address, which no other machine can reach.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}

	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

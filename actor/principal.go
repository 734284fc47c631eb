package actor

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
)

// Principals returns a function that names the owner of a certificate, for connections that another server has
// accepted. It refuses a chain that does not lead to the CA. The files are read again when they change.
func (t TLS) Principals(logger *slog.Logger) (func(chain []*x509.Certificate) (string, error), error) {
	k, err := newCertificateStore(t, logger)
	if err != nil {
		return nil, err
	}

	return func(chain []*x509.Certificate) (string, error) {
		if err := k.config().VerifyConnection(tls.ConnectionState{PeerCertificates: chain}); err != nil {
			return "", err
		}
		return principalOf(chain[0]), nil
	}, nil
}

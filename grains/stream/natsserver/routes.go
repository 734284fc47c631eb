package natsserver

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/url"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
)

// This file secures and updates routes, the connections between the servers. A server keeps dialling the address of a silo
// that is away, and a silo of another cluster may get that address. So servers name their cluster in the TLS handshake, as
// the protocol (ALPN), and both ends compare it. Without certificates they use TLS for that alone.
//
// NATS's own means are not enough. A server without a password accepts any password, and streams cannot follow when their
// NATS cluster is renamed.

var errOtherCluster = errors.New("the server there belongs to another cluster")

// routeTLS returns what secures routes.
func (s *node) routeTLS() (c *tls.Config, err error) {
	if s.at.Cert != "" {
		c, err = actor.TLS{Cert: s.at.Cert, Key: s.at.Key, CA: s.at.CA, SiloName: s.at.SiloName}.BetweenSilos(s.at.Logger)
	} else {
		c, err = anonymous()
	}

	if err != nil {
		return nil, err
	}

	protocol := "martinelli/" + s.at.Cluster
	verify := c.VerifyConnection
	c.NextProtos = []string{protocol}

	c.VerifyConnection = func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != protocol {
			return errOtherCluster
		}
		if verify == nil {
			return nil
		}

		return verify(state)
	}

	return c, nil
}

// anonymous is TLS in which neither end proves who it is.
func anonymous() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}

	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, fmt.Errorf("make a certificate: %w", err)
	}

	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, InsecureSkipVerify: true,
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
	}, nil
}

// knowsMembers says that the silo serves. Before that, its members and zones may be old ones.
func (s *node) knowsMembers() bool {
	if s.at.Upgraded == nil {
		return true
	}
	_, known := s.at.Upgraded()
	return known
}

// redial has a spare's server dial the servers that have joined or moved since it started. Those do not dial spares.
func (s *node) redial(g serverSet) {
	if routes := s.routes(g.Servers); slices.ContainsFunc(routes, s.local.lacks) {
		s.reroute(g, routes)
	}
}

// reroute has this silo's server dial other routes. It keeps running, so nobody waits for an election.
func (s *node) reroute(g serverSet, routes []*url.URL) {
	s.local.routes = routes
	if len(g.Servers) == 1 {
		return
	}

	o, err := s.clustered(s.dirOf(g.Epoch), g)
	if err == nil {
		s.admit(o)
		o.Routes = slices.Clone(routes)
		s.local.cluster = o.Cluster
		err = s.local.ReloadOptions(o)
	}

	if err != nil {
		s.at.Logger.Warn("the server of streams starts again, because it cannot change its routes", slog.Any("error", err))
		s.stop()
	}
}

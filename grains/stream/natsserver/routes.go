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

// This file secures and updates routes, the connections between the servers. A server keeps dialling the address of a silo that
// is down, and a silo of another cluster may get that address. So servers name their cluster in the TLS handshake, as the
// protocol (ALPN), and both ends compare it. Without certificates they use TLS only for that purpose.
//
// The mechanisms of NATS itself are not enough. A server without a password accepts any password, and streams do not carry over
// when their NATS cluster is renamed.

var errOtherCluster = errors.New("the server there belongs to another cluster")

// routeTLS returns the TLS configuration of routes.
func (s *supervisor) routeTLS() (c *tls.Config, err error) {
	if s.site.Cert != "" {
		c, err = actor.TLS{Cert: s.site.Cert, Key: s.site.Key, CA: s.site.CA, SiloName: s.site.SiloName}.BetweenSilos(s.site.Logger)
	} else {
		c, err = anonymousTLS()
	}

	if err != nil {
		return nil, err
	}

	protocol := "martinelli/" + s.site.Cluster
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

// anonymousTLS returns a TLS configuration in which neither end is authenticated.
func anonymousTLS() (*tls.Config, error) {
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

// knowsMembers reports whether the silo has finished starting and serves calls. Before that, its lists of members and zones may
// be out of date.
func (s *supervisor) knowsMembers() bool {
	if s.site.Upgraded == nil {
		return true
	}

	// The second result of Upgraded is false while the silo starts, and true once it serves.
	_, known := s.site.Upgraded()
	return known
}

// redial makes a standby (a non-voting server) dial the servers that have joined or changed their address since it started. Those
// servers do not dial standbys.
func (s *supervisor) redial(set serverSet) {
	if routes := s.routes(set.Servers); slices.ContainsFunc(routes, s.local.lacksRoute) {
		s.reroute(set, routes)
	}
}

// reroute makes this silo's server dial different routes. The server keeps running, so nobody waits for an election.
func (s *supervisor) reroute(set serverSet, routes []*url.URL) {
	s.local.routes = routes
	if len(set.Servers) == 1 {
		return
	}

	o, err := s.clusterOptions(s.dirOf(set.Epoch), set)
	if err == nil {
		s.allowLocalClients(o)
		o.Routes = slices.Clone(routes)
		s.local.cluster = o.Cluster
		err = s.local.ReloadOptions(o)
	}

	if err != nil {
		s.site.Logger.Warn("the server of streams starts again, because it cannot change its routes", slog.Any("error", err))
		s.stop()
	}
}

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
	"slices"

	"github.com/martinelli-go/martinelli/actor"
)

// A server dials the address of a silo that is away for ever, and a silo of another cluster may get that address. So
// servers name their cluster in a TLS handshake, as the protocol that they speak, and both ends compare it.
//
// The means of NATS do not serve. A server without a password accepts any, and streams cannot follow when their cluster of
// NATS is renamed. For the time of an upgrade see strangers.go.

var errStranger = errors.New("the server there belongs to another cluster, or to an earlier release")

// routeTLS returns what secures routes. It is nil if silos have no certificates, and servers do not name their cluster.
func (s *node) routeTLS(named bool) (c *tls.Config, err error) {
	switch {
	case s.at.Cert != "":
		c, err = actor.TLS{Cert: s.at.Cert, Key: s.at.Key, CA: s.at.CA, SiloName: s.at.SiloName}.BetweenSilos(s.at.Logger)
	case named:
		c, err = anonymous()
	}
	if err != nil || !named {
		return c, err
	}
	protocol, verify := "martinelli/"+s.at.Cluster, c.VerifyConnection
	c.NextProtos = []string{protocol}
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != protocol {
			return errStranger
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

// upgraded is that of the silo's wire.EventSite.
func (s *node) upgraded() (yes, known bool) {
	if s.at.Upgraded == nil {
		return true, true
	}
	return s.at.Upgraded()
}

// redial has the server of a spare dial those that have joined or moved since it started. They do not dial spares.
func (s *node) redial(g group) {
	routes := s.routes(g.Servers)
	switch {
	case !slices.ContainsFunc(routes, s.mine.lacks):
	case g.Named:
		s.mine.routes = routes
		s.rename(g)
	default: // it has to ask who is there before it dials
		s.stop()
	}
}

// rename has this silo's server begin or cease to name its cluster, and dial s.mine.routes. It keeps running, so nobody waits
// for an election.
func (s *node) rename(g group) {
	if len(g.Servers) == 1 || len(s.mine.routes) == 0 {
		return
	}
	if s.mine.unfollow != nil {
		for _, route := range s.mine.unfollow() {
			if s.mine.lacks(route) { // NATS would close it
				s.mine.routes = append(s.mine.routes, route)
			}
		}
		s.mine.unfollow = nil
	}
	o, err := s.grouped(s.dirOf(g.Epoch), g)
	if err == nil {
		s.admit(o)
		o.Routes = slices.Clone(s.mine.routes)
		s.mine.cluster = o.Cluster
		err = s.mine.ReloadOptions(o)
	}
	if err == nil && !g.Named {
		dialled := s.newDialling(s.mine.routes, o.Cluster.TLSConfig)
		for i := range dialled.names {
			dialled.names[i] = unasked
		}
		s.mine.unfollow = dialled.follow(s.mine.Server, g)
	}
	if err != nil {
		s.at.Logger.Warn("the server of streams starts again, because it cannot change its routes", slog.Any("error", err))
		s.stop()
	}
}

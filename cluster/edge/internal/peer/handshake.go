//go:build !js

package peer

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// This file authenticates a native TCP connection, on both the dialling and the listening side (native.go). The steps are TLS, an
// exchange of node ids, an exchange of proofs between friends (handshake_friend.go), and an exchange of admission results. Peers
// authenticate within TLS, by a key that both derive from their tickets. The protocol name (ALPN) tells the listener whether a peer
// or a friend has dialled.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other, and has one secret seed
// per day. A link is the entry of a connection in Peers.links.

var errSelf = errors.New("the node has dialled itself")

// role is a node's side of a handshake: it has accepted the connection, or has dialled as a peer (a device of the same principal)
// or as a friend (a device of another principal).
type role int

const (
	roleListener role = iota
	rolePeerDialler
	roleFriendDialler
)

// handshake authenticates a new connection and returns its link, or closes the connection if that fails. It also returns the
// other node's name if it has learnt it.
func (p *Peers) handshake(raw net.Conn, side role) (l *link, c session.Conn, peer peering.NodeID, err error) {
	ctx, cancel := context.WithTimeout(p.lifetime, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	defer func() {
		if err != nil {
			_ = raw.Close()
		}
	}()

	ticket, _ := p.validTicket()
	credentials := p.credentials()
	if ticket == nil && credentials == nil || side == roleFriendDialler && credentials == nil {
		return nil, nil, peer, ErrNoTicket
	}

	keys := &dayKeys{ticket: ticket, today: p.today()}
	isFriend := side == roleFriendDialler
	var tlsConn *tls.Conn
	switch side {
	case rolePeerDialler:
		tlsConn = tls.Client(raw, keys.config())
	case roleFriendDialler:
		tlsConn = tls.Client(raw, friendTLS())
	case roleListener:
		tlsConn = tls.Server(raw, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			isFriend = credentials != nil && slices.Contains(hello.SupportedProtos, friendProtocol)
			if isFriend {
				return friendTLS(), nil
			}
			return keys.config(), nil
		}})
	}

	// The first write runs the TLS handshake. The dialler learns only from the first read whether its certificate was accepted.
	_, err = tlsConn.Write(p.id[:])
	if err == nil {
		_, err = io.ReadFull(tlsConn, peer[:])
	}

	if err != nil {
		return nil, nil, peering.NodeID{}, handshakeError(err)
	}
	if peer == p.id {
		return nil, nil, peer, errSelf
	}

	c = &stream{raw: raw, tlsConn: tlsConn}
	remote := p.peerIdentity(peer, ticket, keys.day) // TLS has proved this identity, unless the other node is a friend
	if isFriend {
		remote, err = p.authenticateFriend(ctx, c, tlsConn.ConnectionState(), credentials, peer, side == roleFriendDialler)
		if err != nil {
			return nil, nil, peering.NodeID{}, err
		}
	}

	l, err = p.exchangeAdmitResults(tlsConn, remote)
	return l, c, remote.name, err
}

// handshakeError turns an error of the connection into ErrStranger if a side has refused the other, or else into
// ErrUnreachable.
func handshakeError(err error) error {
	if errors.Is(err, ErrStranger) {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // a TLS alert
		return fmt.Errorf("%w (%v)", ErrStranger, err)
	}

	return fmt.Errorf("%w (%w). Check that a node listens there, and has a valid ticket", ErrUnreachable, err)
}

// exchangeAdmitResults has both nodes admit the connection and tell each other the result. The node with the lower id goes first,
// so two nodes that dial each other simultaneously keep the same connection.
func (p *Peers) exchangeAdmitResults(c io.ReadWriter, remote identity) (l *link, err error) {
	sendAdmitResult := func() error {
		var refusal error
		l, refusal = p.admit(remote)
		if _, err := c.Write([]byte{byte(slices.Index(admitResults, refusal))}); err != nil && refusal == nil {
			return handshakeError(err)
		}

		return refusal
	}

	receiveAdmitResult := func() error {
		var resultCode [1]byte
		if _, err := io.ReadFull(c, resultCode[:]); err != nil {
			return handshakeError(err)
		}
		if int(resultCode[0]) >= len(admitResults) {
			return session.ErrProtocol
		}

		return admitResults[resultCode[0]]
	}

	first, second := receiveAdmitResult, sendAdmitResult
	if remote.keepExisting { // this node has the lower id
		first = sendAdmitResult
		second = receiveAdmitResult
	}

	err = first()
	if err == nil {
		err = second()
	}
	if err != nil && l != nil {
		p.release(l)
	}

	return l, err
}

// dayKeys is the state of one TLS 1.3 handshake between peers. The dialler offers the days of its ticket from today on, as
// protocol names (ALPN). The listener chooses the latest of those days that its own ticket covers, and that has not passed by its
// own clock. Both sides then present the Ed25519 key derived from that day's seed, and accept no other key.
type dayKeys struct {
	ticket *peering.Ticket
	today  peering.Day

	day peering.Day // the negotiated day
	key ed25519.PrivateKey
}

func protocolName(day peering.Day) string { return fmt.Sprintf("martinelli-peer/1/%d", day) }

// days returns the days that this node accepts, latest first.
func (k *dayKeys) days() (days []peering.Day) {
	if k.ticket == nil {
		return nil
	}

	for day := max(k.ticket.First, k.today); day <= k.ticket.Last(); day++ {
		days = append(days, day)
	}

	slices.Reverse(days)
	return days
}

// choose sets day and key to the latest accepted day among the offered protocols.
func (k *dayKeys) choose(offered ...string) error {
	for _, day := range k.days() {
		if slices.Contains(offered, protocolName(day)) {
			k.day, k.key = day, ed25519.NewKeyFromSeed(k.ticket.Seeds[day-k.ticket.First][:])
			return nil
		}
	}

	return ErrStranger
}

func (k *dayKeys) config() *tls.Config {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		// There is no certificate authority and no host name. TLS proves that the other side has its private key, and verify
		// checks the public key.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, VerifyConnection: k.verify,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificateOf(k.key) },
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if err := k.choose(hello.SupportedProtos...); err != nil {
				return nil, err
			}
			return certificateOf(k.key)
		},
	}

	for _, day := range k.days() {
		config.NextProtos = append(config.NextProtos, protocolName(day))
	}

	return config
}

// verify checks that the other side has presented the key of the agreed day. Both sides run it. The dialler does so before it
// presents its own certificate, so verify also chooses the dialler's key.
func (k *dayKeys) verify(state tls.ConnectionState) error {
	if k.choose(state.NegotiatedProtocol) != nil || len(state.PeerCertificates) == 0 ||
		!k.key.Public().(ed25519.PublicKey).Equal(state.PeerCertificates[0].PublicKey) {
		return ErrStranger
	}
	return nil
}

// certificateOf returns a self-signed certificate for a key. The other node looks only at the key in it.
func certificateOf(key ed25519.PrivateKey) (*tls.Certificate, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Unix(0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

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

// This file authenticates a native TCP connection, on the side that has dialled and on the side that listens (native.go).
// The steps are TLS, an exchange of node ids, for friends their proofs (handshake_friend.go), and an exchange of verdicts.
// Siblings authenticate within TLS, by a key that both derive from their tickets. The name of the protocol (ALPN) tells the
// listener whether a sibling or a friend has dialled.

var errSelf = errors.New("the node has dialled itself")

// role is how a node takes part in a handshake.
type role int

const (
	listens role = iota
	dialsSibling
	dialsFriend
)

// greet turns a new connection into a link, or closes it. It returns the other node's name if it has learnt that.
func (p *Peers) greet(raw net.Conn, as role) (l *link, c session.Conn, peer peering.NodeID, err error) {
	ctx, cancel := context.WithTimeout(p.life, handshakeWithin)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	defer func() {
		if err != nil {
			_ = raw.Close()
		}
	}()

	ticket, _ := p.validTicket()
	own := p.credentials()
	if ticket == nil && own == nil || as == dialsFriend && own == nil {
		return nil, nil, peer, ErrNoTicket
	}

	keys := &dayKeys{ticket: ticket, today: p.today()}
	friend := as == dialsFriend
	var secured *tls.Conn
	switch as {
	case dialsSibling:
		secured = tls.Client(raw, keys.config())
	case dialsFriend:
		secured = tls.Client(raw, friendTLS())
	case listens:
		secured = tls.Server(raw, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			friend = own != nil && slices.Contains(hello.SupportedProtos, friendProtocol)
			if friend {
				return friendTLS(), nil
			}
			return keys.config(), nil
		}})
	}

	// The first write runs the TLS handshake. The dialler learns only from the first read whether its certificate was accepted.
	_, err = secured.Write(p.id[:])
	if err == nil {
		_, err = io.ReadFull(secured, peer[:])
	}

	if err != nil {
		return nil, nil, peering.NodeID{}, handshakeError(err)
	}
	if peer == p.id {
		return nil, nil, peer, errSelf
	}

	c = &stream{raw: raw, secured: secured}
	who := p.sibling(peer, ticket, keys.day) // TLS has proved this, unless the other is a friend
	if friend {
		who, err = p.proveFriends(ctx, c, secured.ConnectionState(), own, peer, as == dialsFriend)
		if err != nil {
			return nil, nil, peering.NodeID{}, err
		}
	}

	l, err = p.agree(secured, who)
	return l, c, who.name, err
}

// handshakeError turns an error of the connection into ErrStranger if a side has refused the other, or else into
// ErrUnreachable.
func handshakeError(err error) error {
	if errors.Is(err, ErrStranger) {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // an alert of TLS
		return fmt.Errorf("%w (%v)", ErrStranger, err)
	}

	return fmt.Errorf("%w (%w). Check that a node listens there, and has a valid ticket", ErrUnreachable, err)
}

// agree has both nodes admit the connection and exchange their verdicts. The node that leads goes first, so two nodes that
// dial each other at once keep the same connection.
func (p *Peers) agree(c io.ReadWriter, who identity) (l *link, err error) {
	say := func() error {
		var refusal error
		l, refusal = p.admit(who)
		if _, err := c.Write([]byte{byte(slices.Index(verdicts, refusal))}); err != nil && refusal == nil {
			return handshakeError(err)
		}

		return refusal
	}

	hear := func() error {
		var verdict [1]byte
		if _, err := io.ReadFull(c, verdict[:]); err != nil {
			return handshakeError(err)
		}
		if int(verdict[0]) >= len(verdicts) {
			return session.ErrProtocol
		}

		return verdicts[verdict[0]]
	}

	first, second := hear, say
	if who.keepsOld { // this node leads
		first = say
		second = hear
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

// dayKeys is the state of one TLS 1.3 handshake between siblings. The dialler offers the days of its ticket that are not
// past, as names of protocols (ALPN). The listener takes the last of those days that its own ticket has, and that is not
// past by its own clock. Both then show the Ed25519 key of that day's seed, and accept no other key.
type dayKeys struct {
	ticket *peering.Ticket
	today  peering.Day

	day peering.Day // as agreed
	key ed25519.PrivateKey
}

func protocol(day peering.Day) string { return fmt.Sprintf("martinelli-peer/1/%d", day) }

// days returns the days that this node accepts, the last first.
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

// choose sets day and key to the last accepted day among the offered protocols.
func (k *dayKeys) choose(offered ...string) error {
	for _, day := range k.days() {
		if slices.Contains(offered, protocol(day)) {
			k.day, k.key = day, ed25519.NewKeyFromSeed(k.ticket.Seeds[day-k.ticket.First][:])
			return nil
		}
	}

	return ErrStranger
}

func (k *dayKeys) config() *tls.Config {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		// There is no authority and no name. TLS proves that the other side has its key, and verify looks at the key.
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
		config.NextProtos = append(config.NextProtos, protocol(day))
	}

	return config
}

// verify checks that the other side has shown the key of the agreed day. Both sides run it. The dialler does so before it
// shows its own certificate, so verify also chooses the dialler's key.
func (k *dayKeys) verify(state tls.ConnectionState) error {
	if k.choose(state.NegotiatedProtocol) != nil || len(state.PeerCertificates) == 0 ||
		!k.key.Public().(ed25519.PublicKey).Equal(state.PeerCertificates[0].PublicKey) {
		return ErrStranger
	}
	return nil
}

// certificateOf returns a self-signed certificate for a key. Peers look only at the key in it.
func certificateOf(key ed25519.PrivateKey) (*tls.Certificate, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Unix(0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

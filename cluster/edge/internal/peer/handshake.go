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

var errSelf = errors.New("the node has dialled itself")

// greet turns a new connection into a link, or closes it. It returns the other node's id if it has learnt that.
func (p *Peers) greet(raw net.Conn, dialled bool) (l *link, c session.Conn, peer peering.NodeID, err error) {
	ctx, cancel := context.WithTimeout(p.life, handshakeWithin)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	defer func() {
		if err != nil {
			_ = raw.Close()
		}
	}()
	ticket, _ := p.validTicket()
	if ticket == nil {
		return nil, nil, peer, ErrNoTicket
	}
	keys := &dayKeys{ticket: ticket, today: p.today()}
	secured := keys.secure(raw, dialled)
	// The first write makes the handshake. Who has dialled learns by the first read whether it was accepted.
	if _, err = secured.Write(p.id[:]); err == nil {
		_, err = io.ReadFull(secured, peer[:])
	}
	if err != nil {
		return nil, nil, peering.NodeID{}, handshakeError(err)
	}
	if peer == p.id {
		return nil, nil, peer, errSelf
	}
	if l, err = p.agree(secured, peer, ticket, keys.day); err != nil {
		return nil, nil, peer, err
	}
	return l, &stream{raw: raw, secured: secured}, peer, nil
}

func handshakeError(err error) error {
	if errors.Is(err, ErrStranger) {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // an alert of TLS
		return fmt.Errorf("%w (%v)", ErrStranger, err)
	}
	return fmt.Errorf("%w (%w). Check that a node listens there, and has a valid ticket", ErrUnreachable, err)
}

// verdicts are what a node may say of a connection. Their positions travel.
var verdicts = []error{nil, errLinked, ErrTooMany, ErrNoTicket}

// agree has both nodes admit the connection, the leader first. So two nodes that dial each other keep the same one.
func (p *Peers) agree(c io.ReadWriter, peer peering.NodeID, by *peering.Ticket, last peering.Day) (l *link, err error) {
	say := func() error {
		var refusal error
		l, refusal = p.admit(peer, by, last)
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
	if p.leads(peer) {
		first, second = say, hear
	}
	if err = first(); err == nil {
		err = second()
	}
	if err != nil && l != nil {
		p.release(l)
	}
	return l, err
}

// dayKeys makes one handshake of TLS 1.3. Who has dialled offers the days of its ticket that are not past, as names of
// protocols (ALPN). The other takes the last of them that it has too and does not call past. Both then show the
// Ed25519 key of that day's seed, and accept no other.
type dayKeys struct {
	ticket *peering.Ticket
	today  peering.Day

	day peering.Day // as agreed
	key ed25519.PrivateKey
}

func protocol(day peering.Day) string { return fmt.Sprintf("martinelli-peer/1/%d", day) }

// days returns those that this node accepts, the last first.
func (k *dayKeys) days() (days []peering.Day) {
	for day := max(k.ticket.First, k.today); day <= k.ticket.Last(); day++ {
		days = append(days, day)
	}
	slices.Reverse(days)
	return days
}

func (k *dayKeys) choose(offered ...string) error {
	for _, day := range k.days() {
		if slices.Contains(offered, protocol(day)) {
			k.day, k.key = day, ed25519.NewKeyFromSeed(k.ticket.Seeds[day-k.ticket.First][:])
			return nil
		}
	}
	return ErrStranger
}

func (k *dayKeys) secure(raw net.Conn, dialled bool) *tls.Conn {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		// There is no authority and no name. TLS proves that the other side has its key, and verify looks at the key.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, VerifyConnection: k.verify,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return k.certificate() },
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if err := k.choose(hello.SupportedProtos...); err != nil {
				return nil, err
			}
			return k.certificate()
		},
	}
	for _, day := range k.days() {
		config.NextProtos = append(config.NextProtos, protocol(day))
	}
	if dialled {
		return tls.Client(raw, config)
	}
	return tls.Server(raw, config)
}

// verify runs on the dialling side before that shows its own certificate.
func (k *dayKeys) verify(state tls.ConnectionState) error {
	if k.choose(state.NegotiatedProtocol) != nil || len(state.PeerCertificates) == 0 ||
		!k.key.Public().(ed25519.PublicKey).Equal(state.PeerCertificates[0].PublicKey) {
		return ErrStranger
	}
	return nil
}

// certificate wraps the day's key. Nobody reads the rest of it.
func (k *dayKeys) certificate() (*tls.Certificate, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Unix(0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.key.Public(), k.key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: k.key}, err
}

package actor

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The handshake tells each end of a new connection who the other is. tcp.go calls
// Guard.dial and Guard.accept for a node's connections. The connections of the Raft
// logs use Guard.Dial and Guard.Accept.
//
// A connection begins with these messages, inside TLS if that is enabled:
//
//	dialler:  protocol magic, channel (1 byte), role (1), nonce (16)
//	acceptor: result code (1), role (1), nonce (16)
//	dialler:  identity message, proof (32)
//	acceptor: result code (1), identity message, proof (32)
//
// An identity message holds the sender's identity and its intended destination: see handshake_identity.go. A proof is an
// HMAC-SHA256 under the cluster's secret. It covers the side that gives the proof, the channel, both roles, both nonces, the
// identity messages so far (which include the dialled address), and a key of the TLS session, so a relayed proof is worthless.
// Proofs are checked only between two silos. A client has no secret, so on a connection with a client both ends send random bytes
// in place of a proof. If no secret is configured, the HMAC key is empty.
//
// Nodes of release 0.1 use the legacy handshake, which has no identity messages, and whose proofs cover less. The suffix of a
// nonce shows whether its sender supports identity messages. They are used if both ends support them.
const (
	protocolMagic       = "martinelli\x02" // the last byte is the protocol version
	nonceSize           = 16
	identityNonceSuffix = "mrtnl\x03" // the suffix of the nonce of a node that supports identity messages
	handshakeTimeout    = 5 * time.Second
)

// A role is what a node claims to be in the handshake: a client or a silo.
const (
	roleClient byte = iota
	roleSilo
)

// These are the acceptor's result codes. Those after codeWrongProtocol are sent only to nodes that support identity messages.
const (
	codeAccepted byte = iota + 1
	codeConnectionLimit
	codeWrongSecret
	codeBadCertificate
	codeWrongProtocol
	codeWrongCluster // the acceptor belongs to another cluster, whose id follows
	codeWrongStore   // the acceptor has another store, whose id follows
	codeOldCopy      // Identity.Meet refuses the dialler, which runs on an outdated copy of its store; sent with a proof
	codeWrongAddress // the acceptor must be dialled at another address, which follows
)

func newNonce(into []byte) {
	_, _ = rand.Read(into) // never returns an error: it crashes the program instead
	copy(into[nonceSize-len(identityNonceSuffix):], identityNonceSuffix)
}

func supportsIdentityMessages(nonce []byte) bool {
	return string(nonce[nonceSize-len(identityNonceSuffix):]) == identityNonceSuffix
}

// logChannel is the channel number of connections that do not belong to a Node, such as those of the Raft logs: see [Guard.Dial].
const logChannel = 0xff

// Foreign is the error for a failed authentication: the node at the other end of a connection does not belong to this cluster, or
// does not accept this node. Nothing was sent, and retrying does not help.
type Foreign struct {
	Addr   string
	Reason string
	Cause  error
	// Cluster is the id of the other end's cluster, if the clusters differ.
	Cluster string
}

func (e *Foreign) Error() string {
	if e.Cause != nil {
		return fmt.Sprintf("%s: %s: %v", e.Addr, e.Reason, e.Cause)
	}
	return e.Addr + ": " + e.Reason
}

func (e *Foreign) Unwrap() error { return e.Cause }

// Guard performs the handshakes of connections, at both ends. Each node has one. Other connections of its process may use it too.
type Guard struct {
	certificates *certificateStore // nil without TLS
	secret       []byte
	role         byte
	logger       *slog.Logger

	self         Identity               // Config.Identity; if nil, the node does not identify itself
	cluster      atomic.Pointer[string] // a client's cluster id, once it is known
	addr         string                 // the advertised address; set before the node accepts connections
	firstRelease func(string) error     // Config.FirstRelease: decides whether to accept a silo of release 0.1
	limit        int64                  // the maximum number of incoming connections
	open         atomic.Int64           // incoming connections that have been admitted
	handshakes   handshakeLimiter       // incoming connections that are still in the handshake
}

func newGuard(cfg Config) (*Guard, error) {
	g := &Guard{
		secret:       []byte(cfg.Secret),
		logger:       cfg.Logger,
		limit:        int64(cfg.Connections),
		self:         cfg.Identity,
		firstRelease: cfg.FirstRelease,
		addr:         cfg.Advertise,
	}
	g.handshakes.limit = max(cfg.Connections/4, minHandshakes)
	g.handshakes.maxWaiting = max(cfg.Connections, minHandshakes)

	if cfg.Silo {
		g.role = roleSilo
	}

	if !cfg.TLS.IsZero() {
		var err error
		g.certificates, err = newCertificateStore(cfg.TLS, cfg.Logger)
		if err != nil {
			return nil, fmt.Errorf("actor: Config.TLS: %w", err)
		}
	}

	return g, nil
}

// identity describes the other end of a connection, as far as the handshake has established it.
type identity struct {
	silo           bool
	principal      string
	cluster        string // a silo's cluster, or the cluster that a client expects; empty if not stated
	store          string // a silo's store; empty if not stated
	legacy         bool   // the other end has proved knowledge of the secret in the legacy handshake
	knowsIdleClose bool   // the other end understands frameIdleClose
}

// Dial performs the handshake with another silo on conn, which was dialled to addr and does not belong to a Node. It returns the
// connection to use in place of conn. If store is not empty, a silo with another store is refused. Dial closes conn on errors.
// The error is a [*Foreign] if the other end is not a silo of this cluster.
func (g *Guard) Dial(conn net.Conn, addr, store string) (net.Conn, error) {
	out, peerID, err := g.dial(conn, logChannel, destination{addr: addr, store: store}, time.Now().Add(handshakeTimeout))
	if err == nil && !peerID.silo {
		err = &Foreign{Addr: addr, Reason: "it is not a silo"}
	}

	if err != nil {
		_ = conn.Close()
		return nil, err
	}

	return out, nil
}

// Accept is the other end of [Guard.Dial].
func (g *Guard) Accept(conn net.Conn) (net.Conn, error) {
	in, channel, peerID, err := g.accept(conn)
	switch {
	case err != nil:
	case channel != logChannel:
		err = &Foreign{Addr: conn.RemoteAddr().String(), Reason: "it has connected to the wrong port: compare addresses and ports"}
	case !peerID.silo:
		err = &Foreign{Addr: conn.RemoteAddr().String(), Reason: "it is not a silo"}
	}

	if err != nil {
		if in != nil {
			_ = in.Close()
		}
		_ = conn.Close()
		return nil, err
	}

	return in, nil
}

// dial performs the dialler's side of the handshake. The returned connection has no deadline. dial does not close conn.
func (g *Guard) dial(conn net.Conn, channel byte, dest destination, deadline time.Time) (net.Conn, identity, error) {
	addr := dest.addr
	conn = newSocket(conn)
	_ = conn.SetDeadline(deadline)
	remote := conn.RemoteAddr().String()

	if g.certificates != nil {
		secure := tls.Client(conn, g.certificates.config())
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		defer cancel()

		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, identity{}, wrapTLSError(addr, err)
		}

		conn = secure
	}

	var hello [len(protocolMagic) + 2 + nonceSize]byte
	n := copy(hello[:], protocolMagic)
	hello[n], hello[n+1] = channel, g.role
	ownNonce := hello[n+2:]
	newNonce(ownNonce)

	if _, err := conn.Write(hello[:]); err != nil {
		return nil, identity{}, wrapTLSError(addr, err)
	}

	var answer [2 + nonceSize]byte
	if err := readResultCode(conn, addr, answer[:]); err != nil {
		return nil, identity{}, err
	}

	role := answer[1]
	peerNonce := answer[2:]
	peerID, err := g.identify(conn, addr, role)
	if err != nil {
		return nil, identity{}, err
	}

	exchange := transcript{channel: channel, dialler: g.role, acceptor: role, diallersNonce: ownNonce, acceptorsNonce: peerNonce}
	if supportsIdentityMessages(peerNonce) {
		peerID, err = g.sendIdentity(conn, dest, remote, peerID, exchange)
		peerID.knowsIdleClose = true
	} else {
		err = g.dialLegacy(conn, dest, peerID, exchange)
	}

	if err != nil {
		return nil, identity{}, err
	}

	return conn, peerID, conn.SetDeadline(time.Time{})
}

// dialLegacy completes the dialler's side of the legacy handshake, with a node of release 0.1.
func (g *Guard) dialLegacy(conn net.Conn, dest destination, peerID identity, exchange transcript) error {
	addr := dest.addr
	bothSilos := peerID.silo && g.role == roleSilo

	// The legacy handshake proves less, and a man in the middle may have forced the downgrade. So Config.FirstRelease is
	// consulted before the proof is sent, unless a node from that address has itself proved knowledge of the secret in a legacy
	// handshake.
	if bothSilos && !dest.legacy {
		if err := g.checkFirstRelease(addr); err != nil {
			return err
		}
	}

	if _, err := conn.Write(g.proof("dialler", exchange, bothSilos)); err != nil {
		return err
	}

	var last [1 + sha256.Size]byte
	if err := readResultCode(conn, addr, last[:]); err != nil {
		return err
	}
	if bothSilos && !g.verifyProof("acceptor", exchange, last[1:]) {
		return wrongSecretError(addr)
	}

	return nil
}

// checkFirstRelease asks Config.FirstRelease whether to accept the release 0.1 silo at addr.
func (g *Guard) checkFirstRelease(addr string) error {
	if g.firstRelease == nil {
		return nil
	}
	if err := g.firstRelease(addr); err != nil {
		return &Foreign{Addr: addr, Reason: "this silo refuses a connection with it", Cause: err}
	}

	return nil
}

func wrongSecretError(addr string) error {
	return &Foreign{Addr: addr, Reason: "it does not know this cluster's secret: give all silos the same Secret"}
}

// accept performs the acceptor's side of the handshake. The returned connection counts in Guard.open until it is closed. accept
// does not close raw on errors.
func (g *Guard) accept(raw net.Conn) (_ net.Conn, channel byte, peerID identity, err error) {
	addr := raw.RemoteAddr().String()
	leave, err := g.handshakes.enter(addr, handshakeTimeout)
	if err != nil {
		return nil, 0, peerID, err
	}
	defer leave()

	conn := newSocket(raw)
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	if g.certificates != nil {
		secure := tls.Server(conn, g.certificates.config())
		if err := secure.Handshake(); err != nil {
			if errors.As(err, new(tls.RecordHeaderError)) { // the dialler does not use TLS, so send the refusal in plaintext
				_, _ = raw.Write(append([]byte{codeWrongProtocol}, make([]byte, 1+nonceSize)...))
			}
			return nil, 0, peerID, wrapTLSError(addr, err)
		}

		conn = secure
	}

	var hello [len(protocolMagic) + 2 + nonceSize]byte
	if _, err := io.ReadFull(conn, hello[:]); err != nil {
		return nil, 0, peerID, fmt.Errorf("no handshake from %s: %w", addr, err)
	}

	var answer [2 + nonceSize]byte
	refuse := func(code byte, err error) (net.Conn, byte, identity, error) {
		answer[0] = code
		_, _ = conn.Write(answer[:])
		return nil, 0, identity{}, err
	}

	n := len(protocolMagic)
	if string(hello[:n]) != protocolMagic {
		return refuse(codeWrongProtocol, &Foreign{
			Addr:   addr,
			Reason: "it does not speak this build's protocol: either TLS is set on one side only, or the builds are incompatible",
		})
	}

	channel = hello[n]
	role := hello[n+1]
	peerNonce := hello[n+2:]
	limit := g.limit
	if role != roleSilo { // reserve connections for silos, so that clients cannot lock them out
		limit -= g.limit / 8
	}

	open := g.open.Add(1)
	defer func() {
		if err != nil {
			g.open.Add(-1)
		}
	}()

	if open > limit {
		binary.BigEndian.PutUint32(answer[2:], uint32(min(limit, 1<<31)))
		return refuse(codeConnectionLimit, &LimitReached{What: "incoming connections (Config.Connections), one more from " + addr, Limit: int(limit)})
	}

	peerID, err = g.identify(conn, addr, role)
	if err != nil {
		return refuse(codeBadCertificate, err)
	}

	answer[0], answer[1] = codeAccepted, g.role
	newNonce(answer[2:])
	if _, err := conn.Write(answer[:]); err != nil {
		return nil, 0, peerID, err
	}

	exchange := transcript{channel: channel, dialler: role, acceptor: g.role, diallersNonce: peerNonce, acceptorsNonce: answer[2:]}
	if supportsIdentityMessages(peerNonce) {
		peerID, err = g.receiveIdentity(conn, raw.LocalAddr().String(), addr, peerID, exchange)
	} else {
		peerID, err = g.acceptLegacy(conn, addr, peerID, exchange)
	}

	if err != nil {
		return nil, 0, peerID, err
	}

	return &countedConn{Conn: conn, guard: g}, channel, peerID, conn.SetDeadline(time.Time{})
}

// acceptLegacy completes the acceptor's side of the legacy handshake, with a node of release 0.1.
func (g *Guard) acceptLegacy(conn net.Conn, addr string, peerID identity, exchange transcript) (identity, error) {
	bothSilos := peerID.silo && g.role == roleSilo
	var proof [sha256.Size]byte
	if _, err := io.ReadFull(conn, proof[:]); err != nil {
		return peerID, fmt.Errorf("no proof from %s: %w", addr, err)
	}

	var last [1 + sha256.Size]byte
	if bothSilos && !g.verifyProof("dialler", exchange, proof[:]) {
		last[0] = codeWrongSecret
		_, _ = conn.Write(last[:])
		return peerID, wrongSecretError(addr)
	}

	if bothSilos && exchange.channel == logChannel { // on other channels the dialler may be an administrator's tool
		if err := g.checkFirstRelease(addr); err != nil {
			last[0] = codeWrongProtocol
			_, _ = conn.Write(last[:])
			return peerID, err
		}
	}

	last[0] = codeAccepted
	copy(last[1:], g.proof("acceptor", exchange, bothSilos))
	_, err := conn.Write(last[:])
	peerID.legacy = bothSilos

	return peerID, err
}

// identify returns the identity of the other end, which claims the given role. With TLS, it checks a claim to be a silo against
// the certificate.
func (g *Guard) identify(conn net.Conn, addr string, role byte) (identity, error) {
	peerID := identity{silo: role == roleSilo}
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return peerID, nil
	}

	cert := secure.ConnectionState().PeerCertificates[0]
	peerID.principal = principalOf(cert)
	if peerID.silo && !g.certificates.isSilo(cert) {
		return identity{}, &Foreign{Addr: addr, Reason: fmt.Sprintf(
			"it says that it is a silo, and its certificate, of %q, does not contain the name %s that those of silos do",
			peerID.principal, g.certificates.siloName)}
	}

	return peerID, nil
}

// transcript is the handshake data that a proof covers.
type transcript struct {
	channel, dialler, acceptor    byte
	diallersNonce, acceptorsNonce []byte
	// The legacy handshake does not have the following fields.
	identityMessages []byte // the identity messages exchanged so far
	session          []byte // a key that both ends of the TLS session know; nil without TLS
}

// proof returns the proof that the given side ("dialler" or "acceptor") sends to another silo. If forSilo is false, it returns
// random bytes, from which the secret cannot be guessed.
func (g *Guard) proof(side string, t transcript, forSilo bool) []byte {
	if !forSilo {
		b := make([]byte, sha256.Size)
		_, _ = rand.Read(b)
		return b
	}

	h := hmac.New(sha256.New, g.secret)
	h.Write([]byte("martinelli " + side))
	h.Write([]byte{0, t.channel, t.dialler, t.acceptor})
	h.Write(t.diallersNonce)
	h.Write(t.acceptorsNonce)
	h.Write(t.session)
	h.Write(t.identityMessages)

	return h.Sum(nil)
}

func (g *Guard) verifyProof(side string, t transcript, proof []byte) bool {
	return subtle.ConstantTimeCompare(g.proof(side, t, true), proof) == 1
}

// readResultCode reads into answer, and converts its first byte, the result code, to an error. A response in another protocol may
// be shorter than answer.
func readResultCode(conn net.Conn, addr string, answer []byte) error {
	// A truncated answer is a network error if it begins with a code up to codeWrongProtocol. Any other first byte belongs to
	// another protocol.
	if n, err := io.ReadFull(conn, answer); err != nil && n == 0 {
		return wrapTLSError(addr,
			fmt.Errorf("it accepts connections but does not answer; if this is the Raft port of a silo, use the one before it: %w", err))
	} else if err != nil && answer[0] <= codeWrongProtocol {
		return fmt.Errorf("%s: %w", addr, err)
	}

	switch answer[0] {
	case codeAccepted:
		return nil
	case codeConnectionLimit:
		return &LimitReached{What: "incoming connections of " + addr + " (its Config.Connections)", Limit: int(binary.BigEndian.Uint32(answer[2:]))}
	case codeWrongSecret:
		return &Foreign{Addr: addr, Reason: "this silo does not know the secret of the cluster there: give all silos the same Secret"}
	case codeBadCertificate:
		return &Foreign{
			Addr:   addr,
			Reason: "this node says that it is a silo, and its certificate does not contain the name that those of silos do (TLS.SiloName)",
		}
	}

	return &Foreign{Addr: addr, Reason: "it does not speak this build's protocol: either TLS is set on one side only, or the builds are incompatible"}
}

// wrapTLSError converts a TLS or certificate error to a *Foreign. A network error is only wrapped.
func wrapTLSError(addr string, err error) error {
	var verification *tls.CertificateVerificationError
	var header tls.RecordHeaderError
	var op *net.OpError
	switch {
	case errors.As(err, &header):
		return &Foreign{Addr: addr, Reason: "it does not speak TLS: give TLS to both sides, or to neither", Cause: err}
	case errors.As(err, &verification), errors.Is(err, errNoCertificate):
		return &Foreign{Addr: addr, Reason: "its certificate is not one of this cluster's", Cause: err}
	case errors.As(err, &op) && op.Op == "remote error":
		return &Foreign{Addr: addr, Reason: "it refuses this node's certificate: is it of the same CA, and valid?", Cause: err}
	case isCertificateError(err):
		return &Foreign{Addr: addr, Reason: "its certificate is not one of this cluster's", Cause: err}
	}

	return fmt.Errorf("%s: %w", addr, err)
}

// isCertificateError reports whether err is a certificate error. It is needed because package tls does not wrap the errors of our
// own verification.
func isCertificateError(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError)) ||
		errors.As(err, new(x509.HostnameError))
}

// countedConn is an incoming connection that counts in Guard.open until it is closed.
type countedConn struct {
	net.Conn
	guard *Guard
	once  sync.Once
}

func (c *countedConn) Close() error {
	c.once.Do(func() { c.guard.open.Add(-1) })
	return c.Conn.Close()
}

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
// A connection begins, inside TLS where there is any, with
//
//	dialler:  greeting, channel (1 byte), role (1), nonce (16)
//	acceptor: verdict (1), role (1), nonce (16)
//	dialler:  statement, proof (32)
//	acceptor: verdict (1), statement, proof (32)
//
// A statement says who speaks and whom it means to reach, see statement.go. A
// proof is the HMAC-SHA256, under the cluster's secret, of who gives it, the
// channel, both roles, both nonces, the statements so far, the address dialled
// among them, and a key of the TLS session. So a relayed proof is worthless. Only
// two silos check each other's proofs. A client has no secret, so with a client
// both ends send random bytes in place of a proof. Without a secret the key is
// empty.
//
// Nodes of the first release leave the statements out, and their proofs cover
// less. The end of a nonce says whether its sender knows the newer form; it is
// used where both do.
const (
	greeting      = "martinelli\x02" // and the version of what follows
	nonceSize     = 16
	newerNonce    = "mrtnl\x03" // ends the nonce of a node that knows the newer form
	handshakeTime = 5 * time.Second
)

// Roles.
const (
	roleClient byte = iota
	roleSilo
)

// Verdicts. Those after verdictGreeting are sent only to nodes that know the newer form.
const (
	verdictWelcome byte = iota + 1
	verdictFull
	verdictSecret
	verdictCertificate
	verdictGreeting
	verdictCluster // another cluster is here, by name
	verdictStore   // another store is here, by name
	verdictOldCopy // Identity.Meet refuses the dialler, whose store has run elsewhere since; with a proof
	verdictAddress // this is the silo at another address, by name
)

func newNonce(into []byte) {
	_, _ = rand.Read(into) // never fails: the program ends instead
	copy(into[nonceSize-len(newerNonce):], newerNonce)
}

func knowsNewer(nonce []byte) bool { return string(nonce[nonceSize-len(newerNonce):]) == newerNonce }

// logChannel is the channel of connections that are not a node's: [Guard.Dial].
const logChannel = 0xff

// Foreign says that the node at the other end of a connection is not of this cluster, or takes this node for a stranger.
// Nothing was sent. Trying again does not help.
type Foreign struct {
	Addr   string
	Reason string
	Cause  error
	// Cluster is the id of the other end's cluster, if that is what differs.
	Cluster string
}

func (e *Foreign) Error() string {
	if e.Cause != nil {
		return fmt.Sprintf("%s: %s: %v", e.Addr, e.Reason, e.Cause)
	}
	return e.Addr + ": " + e.Reason
}

func (e *Foreign) Unwrap() error { return e.Cause }

// Guard makes the handshakes of connections, at both ends. Each node has one. Other connections of its process may use it
// too.
type Guard struct {
	keys   *keys // nil without TLS
	secret []byte
	role   byte
	logger *slog.Logger

	self       Identity               // nil: it says nothing
	cluster    atomic.Pointer[string] // of a client, once it knows
	addr       string                 // by which others reach the node; set before it accepts
	first      func(string) error     // Config.FirstRelease
	limit      int64                  // incoming connections
	open       atomic.Int64           // incoming connections that have been let in
	handshakes handshakeLimiter       // incoming connections that are still in the handshake
}

func newGuard(cfg Config) (*Guard, error) {
	g := &Guard{secret: []byte(cfg.Secret), logger: cfg.Logger, limit: int64(cfg.Connections), self: cfg.Identity, first: cfg.FirstRelease, addr: cfg.Advertise}
	g.handshakes.limit = max(cfg.Connections/4, minHandshakes)
	g.handshakes.queue = max(cfg.Connections, minHandshakes)

	if cfg.Silo {
		g.role = roleSilo
	}

	if !cfg.TLS.IsZero() {
		var err error
		g.keys, err = newKeys(cfg.TLS, cfg.Logger)
		if err != nil {
			return nil, fmt.Errorf("actor: Config.TLS: %w", err)
		}
	}

	return g, nil
}

// identity is who is at the other end of a connection, as far as it was shown.
type identity struct {
	silo           bool
	principal      string
	cluster        string // of a silo, or that a client means; empty: not said
	store          string // of a silo; empty: not said
	older          bool   // it has proved that it knows the secret, in the older form
	knowsIdleClose bool   // it understands frameIdleClose
}

// Dial makes the handshake with another silo on conn, which was dialled to addr and does not belong to a Node. It returns
// the connection to use in place of conn. If store is not empty, a silo with another store is refused. Dial closes conn on
// errors. The error is a [*Foreign] if the other end is no silo of this cluster.
func (g *Guard) Dial(conn net.Conn, addr, store string) (net.Conn, error) {
	out, who, err := g.dial(conn, logChannel, destination{addr: addr, store: store}, time.Now().Add(handshakeTime))
	if err == nil && !who.silo {
		err = &Foreign{Addr: addr, Reason: "it is no silo"}
	}

	if err != nil {
		_ = conn.Close()
		return nil, err
	}

	return out, nil
}

// Accept is the other end of [Guard.Dial].
func (g *Guard) Accept(conn net.Conn) (net.Conn, error) {
	in, channel, who, err := g.accept(conn)
	switch {
	case err != nil:
	case channel != logChannel:
		err = &Foreign{Addr: conn.RemoteAddr().String(), Reason: "it takes this port for another: compare addresses and ports"}
	case !who.silo:
		err = &Foreign{Addr: conn.RemoteAddr().String(), Reason: "it is no silo"}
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

// dial is the dialler's end. The returned connection has no deadline. It does
// not close conn.
func (g *Guard) dial(conn net.Conn, channel byte, to destination, until time.Time) (net.Conn, identity, error) {
	addr := to.addr
	conn = newSocket(conn)
	_ = conn.SetDeadline(until)
	remote := conn.RemoteAddr().String()

	if g.keys != nil {
		secure := tls.Client(conn, g.keys.config())
		ctx, cancel := context.WithDeadline(context.Background(), until)
		defer cancel()

		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, identity{}, foreignTLS(addr, err)
		}

		conn = secure
	}

	var hello [len(greeting) + 2 + nonceSize]byte
	n := copy(hello[:], greeting)
	hello[n], hello[n+1] = channel, g.role
	mine := hello[n+2:]
	newNonce(mine)

	if _, err := conn.Write(hello[:]); err != nil {
		return nil, identity{}, foreignTLS(addr, err)
	}

	var answer [2 + nonceSize]byte
	if err := readVerdict(conn, addr, answer[:]); err != nil {
		return nil, identity{}, err
	}

	role := answer[1]
	theirs := answer[2:]
	who, err := g.identify(conn, addr, role)
	if err != nil {
		return nil, identity{}, err
	}

	said := transcript{channel: channel, dialler: g.role, acceptor: role, diallersNonce: mine, acceptorsNonce: theirs}
	if knowsNewer(theirs) {
		who, err = g.introduce(conn, to, remote, who, said)
		who.knowsIdleClose = true
	} else {
		err = g.proveOld(conn, to, who, said)
	}

	if err != nil {
		return nil, identity{}, err
	}

	return conn, who, conn.SetDeadline(time.Time{})
}

// proveOld ends a dialler's handshake with a node of the first release.
func (g *Guard) proveOld(conn net.Conn, to destination, who identity, said transcript) error {
	addr := to.addr
	both := who.silo && g.role == roleSilo

	// The older form proves less, and somebody in between may have asked for it. So Config.FirstRelease is asked before the
	// proof is given, unless a node from that address has itself proved the secret in that form.
	if both && !to.older {
		if err := g.meetFirst(addr); err != nil {
			return err
		}
	}

	if _, err := conn.Write(g.proof("dialler", said, both)); err != nil {
		return err
	}

	var last [1 + sha256.Size]byte
	if err := readVerdict(conn, addr, last[:]); err != nil {
		return err
	}
	if both && !g.proves("acceptor", said, last[1:]) {
		return noSecret(addr)
	}

	return nil
}

// meetFirst asks Config.FirstRelease whether to speak with the silo of the first release at addr.
func (g *Guard) meetFirst(addr string) error {
	if g.first == nil {
		return nil
	}
	if err := g.first(addr); err != nil {
		return &Foreign{Addr: addr, Reason: "it is not to be spoken with", Cause: err}
	}

	return nil
}

func noSecret(addr string) error {
	return &Foreign{Addr: addr, Reason: "it does not know this cluster's secret: give all silos the same Secret"}
}

// accept is the acceptor's end. The connection that it returns counts as open
// until it is closed. It does not close conn on errors.
func (g *Guard) accept(raw net.Conn) (_ net.Conn, channel byte, who identity, err error) {
	addr := raw.RemoteAddr().String()
	leave, err := g.handshakes.enter(addr, handshakeTime)
	if err != nil {
		return nil, 0, who, err
	}
	defer leave()

	conn := newSocket(raw)
	_ = conn.SetDeadline(time.Now().Add(handshakeTime))
	if g.keys != nil {
		secure := tls.Server(conn, g.keys.config())
		if err := secure.Handshake(); err != nil {
			if errors.As(err, new(tls.RecordHeaderError)) { // the dialler speaks no TLS, so refuse it without
				_, _ = raw.Write(append([]byte{verdictGreeting}, make([]byte, 1+nonceSize)...))
			}
			return nil, 0, who, foreignTLS(addr, err)
		}

		conn = secure
	}

	var hello [len(greeting) + 2 + nonceSize]byte
	if _, err := io.ReadFull(conn, hello[:]); err != nil {
		return nil, 0, who, fmt.Errorf("no greeting from %s: %w", addr, err)
	}

	var answer [2 + nonceSize]byte
	refuse := func(verdict byte, err error) (net.Conn, byte, identity, error) {
		answer[0] = verdict
		_, _ = conn.Write(answer[:])
		return nil, 0, identity{}, err
	}

	n := len(greeting)
	if string(hello[:n]) != greeting {
		return refuse(verdictGreeting, &Foreign{
			Addr:   addr,
			Reason: "it does not speak this build's protocol: either TLS is set on one side only, or the builds do not fit",
		})
	}

	channel = hello[n]
	role := hello[n+1]
	theirs := hello[n+2:]
	limit := g.limit
	if role != roleSilo { // clients do not keep silos out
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
		return refuse(verdictFull, &LimitReached{What: "incoming connections (Config.Connections), one more from " + addr, Limit: int(limit)})
	}

	who, err = g.identify(conn, addr, role)
	if err != nil {
		return refuse(verdictCertificate, err)
	}

	answer[0], answer[1] = verdictWelcome, g.role
	newNonce(answer[2:])
	if _, err := conn.Write(answer[:]); err != nil {
		return nil, 0, who, err
	}

	said := transcript{channel: channel, dialler: role, acceptor: g.role, diallersNonce: theirs, acceptorsNonce: answer[2:]}
	if knowsNewer(theirs) {
		who, err = g.receive(conn, raw.LocalAddr().String(), addr, who, said)
	} else {
		who, err = g.checkOld(conn, addr, who, said)
	}

	if err != nil {
		return nil, 0, who, err
	}

	return &counted{Conn: conn, guard: g}, channel, who, conn.SetDeadline(time.Time{})
}

// checkOld ends an acceptor's handshake with a node of the first release.
func (g *Guard) checkOld(conn net.Conn, addr string, who identity, said transcript) (identity, error) {
	both := who.silo && g.role == roleSilo
	var proof [sha256.Size]byte
	if _, err := io.ReadFull(conn, proof[:]); err != nil {
		return who, fmt.Errorf("no proof from %s: %w", addr, err)
	}

	var last [1 + sha256.Size]byte
	if both && !g.proves("dialler", said, proof[:]) {
		last[0] = verdictSecret
		_, _ = conn.Write(last[:])
		return who, noSecret(addr)
	}

	if both && said.channel == logChannel { // on other channels it may be an administrator's command
		if err := g.meetFirst(addr); err != nil {
			last[0] = verdictGreeting
			_, _ = conn.Write(last[:])
			return who, err
		}
	}

	last[0] = verdictWelcome
	copy(last[1:], g.proof("acceptor", said, both))
	_, err := conn.Write(last[:])
	who.older = both

	return who, err
}

// identify returns who is at the other end, which claims that role. With TLS, it checks a claim to be a silo against the
// certificate.
func (g *Guard) identify(conn net.Conn, addr string, role byte) (identity, error) {
	who := identity{silo: role == roleSilo}
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return who, nil
	}

	cert := secure.ConnectionState().PeerCertificates[0]
	who.principal = principalOf(cert)
	if who.silo && !g.keys.isSilo(cert) {
		return identity{}, &Foreign{Addr: addr, Reason: fmt.Sprintf(
			"it says that it is a silo, and its certificate, of %q, does not bear the name %s that those of silos do", who.principal, g.keys.siloName)}
	}

	return who, nil
}

// transcript is what a proof is about.
type transcript struct {
	channel, dialler, acceptor    byte
	diallersNonce, acceptorsNonce []byte
	// Of the newer form:
	statements []byte // so far
	session    []byte // a key that both ends of the TLS session know; nil without TLS
}

// proof returns the proof that one side (by) gives to another silo. Without forSilo it returns random bytes, from which no
// secret can be guessed.
func (g *Guard) proof(by string, t transcript, forSilo bool) []byte {
	if !forSilo {
		b := make([]byte, sha256.Size)
		_, _ = rand.Read(b)
		return b
	}

	h := hmac.New(sha256.New, g.secret)
	h.Write([]byte("martinelli " + by))
	h.Write([]byte{0, t.channel, t.dialler, t.acceptor})
	h.Write(t.diallersNonce)
	h.Write(t.acceptorsNonce)
	h.Write(t.session)
	h.Write(t.statements)

	return h.Sum(nil)
}

func (g *Guard) proves(by string, t transcript, proof []byte) bool {
	return subtle.ConstantTimeCompare(g.proof(by, t, true), proof) == 1
}

// readVerdict fills answer and says what its first byte means. A foreign answer may
// be shorter than answer.
func readVerdict(conn net.Conn, addr string, answer []byte) error {
	// An answer that ends early is a network error if it begins with a verdict up to verdictGreeting. Any other first byte
	// is of another protocol.
	if n, err := io.ReadFull(conn, answer); err != nil && n == 0 {
		return foreignTLS(addr, fmt.Errorf("it accepts connections but does not answer; if this is the second port of a silo, use the one before it: %w", err))
	} else if err != nil && answer[0] <= verdictGreeting {
		return fmt.Errorf("%s: %w", addr, err)
	}

	switch answer[0] {
	case verdictWelcome:
		return nil
	case verdictFull:
		return &LimitReached{What: "incoming connections of " + addr + " (its Config.Connections)", Limit: int(binary.BigEndian.Uint32(answer[2:]))}
	case verdictSecret:
		return &Foreign{Addr: addr, Reason: "this silo does not know the secret of the cluster there: give all silos the same Secret"}
	case verdictCertificate:
		return &Foreign{
			Addr:   addr,
			Reason: "this node says that it is a silo, and its certificate does not bear the name that those of silos do (TLS.SiloName)",
		}
	}

	return &Foreign{Addr: addr, Reason: "it does not speak this build's protocol: either TLS is set on one side only, or the builds do not fit"}
}

// foreignTLS turns an error of TLS or of a certificate into a *Foreign. An error of the network stays what it is.
func foreignTLS(addr string, err error) error {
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
	case isCertificate(err):
		return &Foreign{Addr: addr, Reason: "its certificate is not one of this cluster's", Cause: err}
	}

	return fmt.Errorf("%s: %w", addr, err)
}

// isCertificate says that err is about a certificate: what our own
// verification returns is not wrapped by package tls.
func isCertificate(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError)) ||
		errors.As(err, new(x509.HostnameError))
}

// counted is an incoming connection that counts in Guard.open until it is closed.
type counted struct {
	net.Conn
	guard *Guard
	once  sync.Once
}

func (c *counted) Close() error {
	c.once.Do(func() { c.guard.open.Add(-1) })
	return c.Conn.Close()
}

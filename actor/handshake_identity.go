package actor

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

// The second half of the handshake, which the legacy handshake lacks. It keeps a node from talking to the wrong cluster or store,
// or to a silo that has started on an old copy of its data directory. The first half (handshake.go) has exchanged roles and
// nonces, which are in the parameter exchange, and has checked certificates, whose result is in the parameter peerID.
//
//  1. The dialler (Guard.sendIdentity) sends its identity message, and a proof of the transcript with that identity message.
//  2. The acceptor (Guard.receiveIdentity) checks the proof, then the address, the cluster and the store that the dialler
//     intended, and then asks Identity.Meet. It answers with a result code, and with its own identity message and proof if it
//     agrees.
//  3. The dialler checks that proof, the cluster and the store, and asks its own Identity.Meet.
//
// Proofs are checked, and Meet is called, only if both ends are silos. A refusal has a text and no proof. The exception is
// codeOldCopy, which is sent for every error of Meet, and has a proof: Identity.Refused may stop the dialler's silo, so an
// unauthenticated peer must not be able to cause it. Guard.self is Config.Identity, and Guard.certificates is nil without TLS.

// Introduction is how a silo identifies itself when a connection begins.
type Introduction struct {
	Cluster string // the cluster's id; empty while the silo belongs to no cluster
	Store   string // the id of its data directory
	Run     []byte // opaque to this package; distinguishes this incarnation from one that started on a copy of that directory
}

// Identity identifies a silo, and checks other nodes that claim to be silos of its cluster. An address does not identify a silo:
// another cluster, another store or an older copy of a store may answer there. The methods may be called from any goroutine.
type Identity interface {
	// Introduce returns this silo's current introduction.
	Introduce() Introduction
	// Meet checks another silo's introduction. An error refuses that silo. If that silo is the dialler, its Refused method is
	// then called with refusal.
	Meet(other Introduction) (refusal []byte, err error)
	// Refused converts the refusal that another silo's Meet returned for this silo to an error.
	Refused(refusal []byte) error
}

// destination is the node that a dialler intends to reach.
type destination struct {
	addr  string
	store string // if empty, any store is accepted
	// legacy is not sent. It reports whether a node from addr has proved knowledge of the secret in the legacy handshake. If so,
	// dialLegacy uses that handshake without asking Config.FirstRelease.
	legacy bool
}

// identityMessage is what a node declares in the handshake. On the wire it is a total length (2 bytes), followed by strings that each
// have a length prefix (2 bytes). The first three strings are the sender's Introduction. A dialler adds the address and the store
// that it intends to reach, and the host:port to which the address has resolved. Further strings are reserved for later versions.
type identityMessage struct {
	Introduction
	destination
	remote string
}

const maxIdentityMessage = 1<<16 - 1

func (s identityMessage) encode() ([]byte, error) {
	b := make([]byte, 2)
	for _, text := range []string{s.Cluster, s.Store, string(s.Run), s.addr, s.destination.store, s.remote} {
		if len(text) > maxIdentityMessage {
			return nil, errors.New("this node's identity message is too long")
		}
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...)
	}

	if len(b)-2 > maxIdentityMessage {
		return nil, errors.New("this node's identity message is too long")
	}

	binary.BigEndian.PutUint16(b, uint16(len(b)-2))
	return b, nil
}

func decodeIdentityMessage(b []byte) (s identityMessage, err error) {
	var run string
	b = b[2:]
	for _, text := range []*string{&s.Cluster, &s.Store, &run, &s.addr, &s.destination.store, &s.remote} {
		if len(b) < 2 || len(b)-2 < int(binary.BigEndian.Uint16(b)) {
			return s, errors.New("truncated identity message")
		}

		n := 2 + int(binary.BigEndian.Uint16(b))
		*text = string(b[2:n])
		b = b[n:]
	}

	s.Run = []byte(run)
	return s, nil
}

// readLengthPrefixed reads a two-byte length and that many bytes. The result includes the length prefix.
func readLengthPrefixed(conn net.Conn) ([]byte, error) {
	b := make([]byte, 2)
	if _, err := io.ReadFull(conn, b); err != nil {
		return nil, err
	}

	b = append(b, make([]byte, binary.BigEndian.Uint16(b))...)
	_, err := io.ReadFull(conn, b[2:])
	return b, err
}

// sessionKey returns a key exported from the TLS session, or nil without TLS.
func sessionKey(conn net.Conn) ([]byte, error) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return nil, nil
	}

	state := secure.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-martinelli-proof", nil, sha256.Size)
}

// introduction returns this node's Introduction. A client has only the id of its cluster, once Node.Belong has set it.
func (g *Guard) introduction() Introduction {
	var i Introduction
	if g.self != nil {
		i = g.self.Introduce()
	}
	if c := g.cluster.Load(); c != nil && i.Cluster == "" {
		i.Cluster = *c
	}

	return i
}

// sendIdentity completes the dialler's side of a handshake with identity messages.
func (g *Guard) sendIdentity(conn net.Conn, dest destination, remote string, peerID identity, exchange transcript) (identity, error) {
	bothSilos := peerID.silo && g.role == roleSilo
	own := g.introduction()
	b, err := identityMessage{own, dest, remote}.encode()
	if err == nil {
		exchange.session, err = sessionKey(conn)
	}

	if err != nil {
		return identity{}, err
	}

	exchange.identityMessages = b
	if _, err := conn.Write(append(b[:len(b):len(b)], g.proof("dialler", exchange, bothSilos)...)); err != nil {
		return identity{}, err
	}

	code := make([]byte, 1)
	if _, err := io.ReadFull(conn, code); err != nil {
		return identity{}, fmt.Errorf("%s: %w", dest.addr, err)
	}

	answer, err := readLengthPrefixed(conn)
	if err != nil {
		return identity{}, fmt.Errorf("%s: %w", dest.addr, err)
	}
	if code[0] != codeAccepted && code[0] != codeOldCopy {
		return identity{}, g.refusalError(code[0], dest, own, string(answer[2:]))
	}

	proof := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, proof); err != nil {
		return identity{}, fmt.Errorf("%s: %w", dest.addr, err)
	}

	exchange.identityMessages = append(b, answer...)
	if bothSilos && !g.verifyProof("acceptor", exchange, proof) {
		return identity{}, wrongSecretError(dest.addr)
	}
	if code[0] == codeOldCopy { // this code may stop this silo, so it is trusted only after the proof
		return identity{}, g.refusalError(code[0], dest, own, string(answer[2:]))
	}

	theirs, err := decodeIdentityMessage(answer)
	if err != nil {
		return identity{}, fmt.Errorf("%s: %w", dest.addr, err)
	}
	if !peerID.silo {
		return peerID, nil
	}

	peerID.cluster = theirs.Cluster
	peerID.store = theirs.Store
	switch {
	case differ(own.Cluster, peerID.cluster):
		return identity{}, otherCluster(dest.addr, peerID.cluster, own.Cluster)
	case differ(dest.store, peerID.store):
		return identity{}, otherStore(dest.addr, dest.store, peerID.store)
	}

	if bothSilos && g.self != nil {
		if _, err := g.self.Meet(theirs.Introduction); err != nil {
			return identity{}, &Foreign{Addr: dest.addr, Reason: "this silo refuses a connection with it", Cause: err}
		}
	}

	return peerID, nil
}

// receiveIdentity completes the acceptor's side of a handshake with identity messages. local and remote are the addresses of the
// connection's two ends.
func (g *Guard) receiveIdentity(conn net.Conn, local, remote string, peerID identity, exchange transcript) (identity, error) {
	bothSilos := peerID.silo && g.role == roleSilo
	b, err := readLengthPrefixed(conn)
	if err != nil {
		return peerID, fmt.Errorf("no identity message from %s: %w", remote, err)
	}

	proof := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, proof); err != nil {
		return peerID, fmt.Errorf("no proof from %s: %w", remote, err)
	}

	refuse := func(code byte, text string, err error) (identity, error) {
		_, _ = conn.Write(append([]byte{code, byte(len(text) >> 8), byte(len(text))}, text...))
		return peerID, err
	}

	exchange.identityMessages = b
	exchange.session, err = sessionKey(conn)
	if err != nil {
		return peerID, err
	}
	if bothSilos && !g.verifyProof("dialler", exchange, proof) {
		return refuse(codeWrongSecret, "", wrongSecretError(remote))
	}

	theirs, err := decodeIdentityMessage(b)
	if err != nil {
		return peerID, fmt.Errorf("%s: %w", remote, err)
	}

	own := g.introduction()
	switch {
	// With a secret and without TLS, only the address in the identity message shows that a proof was relayed.
	case bothSilos && len(g.secret) > 0 && g.certificates == nil && !g.isIntendedDestination(theirs, local, exchange.channel):
		return refuse(codeWrongAddress, g.addr, &Foreign{Addr: remote, Reason: fmt.Sprintf("it means to reach %s, and this is %s", theirs.addr, g.addr)})
	case differ(own.Cluster, theirs.Cluster):
		return refuse(codeWrongCluster, own.Cluster, otherCluster(remote, theirs.Cluster, own.Cluster))
	case differ(own.Store, theirs.destination.store):
		return refuse(codeWrongStore, own.Store, &Foreign{
			Addr:   remote,
			Reason: fmt.Sprintf("it means to reach store %s, and this is %s", theirs.destination.store, own.Store),
		})
	}

	peerID.cluster = theirs.Cluster
	if bothSilos {
		peerID.store = theirs.Store
		if g.self != nil {
			if reason, err := g.self.Meet(theirs.Introduction); err != nil {
				reason = reason[:min(len(reason), maxIdentityMessage)]
				text := append([]byte{byte(len(reason) >> 8), byte(len(reason))}, reason...)
				exchange.identityMessages = append(b, text...)
				_, _ = conn.Write(append(append([]byte{codeOldCopy}, text...), g.proof("acceptor", exchange, bothSilos)...))
				return peerID, &Foreign{Addr: remote, Reason: "this silo refuses a connection with it", Cause: err}
			}
		}
	}

	answer, err := identityMessage{Introduction: own}.encode()
	if err != nil {
		return peerID, err
	}

	exchange.identityMessages = append(b, answer...)
	_, err = conn.Write(append(append([]byte{codeAccepted}, answer...), g.proof("acceptor", exchange, bothSilos)...))
	return peerID, err
}

// isIntendedDestination reports whether the dialler intended to reach this silo. If not, the node that was dialled may be
// relaying the dialler's proof. TLS prevents that by itself. logChannel marks the connections of the Raft logs. They use a
// different port from the node, so the same host is enough there.
func (g *Guard) isIntendedDestination(s identityMessage, local string, channel byte) bool {
	if s.remote == local || s.addr == g.addr || g.addr == "" {
		return true
	}

	host, _, err := net.SplitHostPort(s.addr)
	own, _, ownErr := net.SplitHostPort(g.addr)
	return channel == logChannel && err == nil && ownErr == nil && host == own
}

// refusalError converts the result code with which the acceptor refuses an identity message to an error.
func (g *Guard) refusalError(code byte, dest destination, own Introduction, text string) error {
	switch code {
	case codeWrongSecret:
		return &Foreign{Addr: dest.addr, Reason: "this silo does not know the secret of the cluster there: give all silos the same Secret"}
	case codeWrongCluster:
		return otherCluster(dest.addr, text, own.Cluster)
	case codeWrongStore:
		return otherStore(dest.addr, dest.store, text)
	case codeWrongAddress:
		return &redirectError{Foreign{Addr: dest.addr, Reason: "it is the silo at " + text + ": name that address"}, text}
	case codeOldCopy:
		err := &Foreign{Addr: dest.addr, Reason: "it refuses a connection with this silo"}
		if g.self != nil {
			err.Cause = g.self.Refused([]byte(text))
		}
		return err
	}

	return &Foreign{Addr: dest.addr, Reason: fmt.Sprintf("it refuses this node, for a reason of a newer version (%d)", code)}
}

// redirectError reports the address at which the dialled silo wants to be reached.
type redirectError struct {
	Foreign
	addr string
}

func (e *redirectError) Unwrap() error { return &e.Foreign }

// differ reports whether two ids are both known, and not equal.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

func otherCluster(addr, theirs, own string) error {
	return &Foreign{
		Addr:    addr,
		Cluster: theirs,
		Reason:  fmt.Sprintf("it is of cluster %s, and this node of %s: compare the addresses and the data directories", theirs, own),
	}
}

func otherStore(addr, want, got string) error {
	return &Foreign{Addr: addr, Reason: fmt.Sprintf("expected store %s at this address, but found %s", want, got)}
}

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

// The second half of the handshake, in its newer form. It keeps a node from talking to the wrong cluster or store, or to a
// silo that has started on an old copy of its data directory. The first half (handshake.go) has exchanged roles and
// nonces, which are in the transcript said, and has checked certificates, whose result is who.
//
//  1. The dialler (Guard.introduce) sends its statement, and a proof of the transcript with that statement.
//  2. The acceptor (Guard.receive) checks the proof, then the address, the cluster and the store that the dialler meant,
//     and then asks Identity.Meet. It answers with a verdict, and with its own statement and proof if it agrees.
//  3. The dialler checks that proof, the cluster and the store, and asks its own Identity.Meet.
//
// Proofs are checked, and Meet is asked, only if both ends are silos. A refusal has a text and no proof. The exception is
// verdictOldCopy, which answers every error of Meet: Identity.Refused may stop the dialler's silo, so a stranger must not
// be able to cause it. Guard.self is Config.Identity, and Guard.keys is nil without TLS.

// Introduction is what a silo says of itself when a connection begins.
type Introduction struct {
	Cluster string // its id; empty while the silo belongs to none
	Store   string // the id of its data directory
	Run     []byte // opaque here: what tells this incarnation from one that started on a copy of that directory
}

// Identity says who a silo is and judges others who say that they are silos of
// its cluster. An address names nobody: another cluster, another store or an
// older copy may answer there. Its methods may be called from any goroutine.
type Identity interface {
	// Introduce returns what to say of this silo now.
	Introduce() Introduction
	// Meet checks what another silo says of itself. An error refuses that silo. If that silo has dialled, its Refused is
	// then called with refusal.
	Meet(other Introduction) (refusal []byte, err error)
	// Refused takes what another silo's Meet said of this one, and returns it as an
	// error.
	Refused(refusal []byte) error
}

// destination is whom a dialler means to reach.
type destination struct {
	addr  string
	store string // empty: whoever is there
	// older is not sent. It says that a node from addr has proved the secret in the older form of the handshake. proveOld
	// then answers in that form without asking Config.FirstRelease.
	older bool
}

// statement is what a node says in the handshake. On the wire it is the length of what follows (2 bytes), and then texts,
// each after its length (2). The first three are the speaker's Introduction. A dialler adds the address and the store that
// it means to reach, and the host:port to which the address has resolved. Further texts are for later versions.
type statement struct {
	Introduction
	destination
	remote string
}

const maxStatement = 1<<16 - 1

func (s statement) encode() ([]byte, error) {
	b := make([]byte, 2)
	for _, text := range []string{s.Cluster, s.Store, string(s.Run), s.addr, s.destination.store, s.remote} {
		if len(text) > maxStatement {
			return nil, errors.New("what this node says of itself is too long")
		}
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...)
	}

	if len(b)-2 > maxStatement {
		return nil, errors.New("what this node says of itself is too long")
	}

	binary.BigEndian.PutUint16(b, uint16(len(b)-2))
	return b, nil
}

func decodeStatement(b []byte) (s statement, err error) {
	var run string
	b = b[2:]
	for _, text := range []*string{&s.Cluster, &s.Store, &run, &s.addr, &s.destination.store, &s.remote} {
		if len(b) < 2 || len(b)-2 < int(binary.BigEndian.Uint16(b)) {
			return s, errors.New("a statement that ends early")
		}

		n := 2 + int(binary.BigEndian.Uint16(b))
		*text = string(b[2:n])
		b = b[n:]
	}

	s.Run = []byte(run)
	return s, nil
}

// readLong reads a length of two bytes and as many bytes, and returns both.
func readLong(conn net.Conn) ([]byte, error) {
	b := make([]byte, 2)
	if _, err := io.ReadFull(conn, b); err != nil {
		return nil, err
	}

	b = append(b, make([]byte, binary.BigEndian.Uint16(b))...)
	_, err := io.ReadFull(conn, b[2:])
	return b, err
}

// session is a key of the TLS session, or nil.
func session(conn net.Conn) ([]byte, error) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return nil, nil
	}

	state := secure.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-martinelli-proof", nil, sha256.Size)
}

// introduction is what this node says of itself. A client has only the id of its cluster, once Node.Belong has set that.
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

// introduce ends a dialler's handshake in the newer form.
func (g *Guard) introduce(conn net.Conn, to destination, remote string, who identity, said transcript) (identity, error) {
	both := who.silo && g.role == roleSilo
	own := g.introduction()
	b, err := statement{own, to, remote}.encode()
	if err == nil {
		said.session, err = session(conn)
	}

	if err != nil {
		return identity{}, err
	}

	said.statements = b
	if _, err := conn.Write(append(b[:len(b):len(b)], g.proof("dialler", said, both)...)); err != nil {
		return identity{}, err
	}

	verdict := make([]byte, 1)
	if _, err := io.ReadFull(conn, verdict); err != nil {
		return identity{}, fmt.Errorf("%s: %w", to.addr, err)
	}

	answer, err := readLong(conn)
	if err != nil {
		return identity{}, fmt.Errorf("%s: %w", to.addr, err)
	}
	if verdict[0] != verdictWelcome && verdict[0] != verdictOldCopy {
		return identity{}, g.refused(verdict[0], to, own, string(answer[2:]))
	}

	proof := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, proof); err != nil {
		return identity{}, fmt.Errorf("%s: %w", to.addr, err)
	}

	said.statements = append(b, answer...)
	if both && !g.proves("acceptor", said, proof) {
		return identity{}, noSecret(to.addr)
	}
	if verdict[0] == verdictOldCopy { // this verdict may end this silo, so it counts only after the proof
		return identity{}, g.refused(verdict[0], to, own, string(answer[2:]))
	}

	theirs, err := decodeStatement(answer)
	if err != nil {
		return identity{}, fmt.Errorf("%s: %w", to.addr, err)
	}
	if !who.silo {
		return who, nil
	}

	who.cluster = theirs.Cluster
	who.store = theirs.Store
	switch {
	case differ(own.Cluster, who.cluster):
		return identity{}, otherCluster(to.addr, who.cluster, own.Cluster)
	case differ(to.store, who.store):
		return identity{}, otherStore(to.addr, to.store, who.store)
	}

	if both && g.self != nil {
		if _, err := g.self.Meet(theirs.Introduction); err != nil {
			return identity{}, &Foreign{Addr: to.addr, Reason: "it is not to be spoken with", Cause: err}
		}
	}

	return who, nil
}

// receive ends an acceptor's handshake in the newer form. local and remote are
// the ends of the connection.
func (g *Guard) receive(conn net.Conn, local, remote string, who identity, said transcript) (identity, error) {
	both := who.silo && g.role == roleSilo
	b, err := readLong(conn)
	if err != nil {
		return who, fmt.Errorf("no statement from %s: %w", remote, err)
	}

	proof := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, proof); err != nil {
		return who, fmt.Errorf("no proof from %s: %w", remote, err)
	}

	refuse := func(verdict byte, text string, err error) (identity, error) {
		_, _ = conn.Write(append([]byte{verdict, byte(len(text) >> 8), byte(len(text))}, text...))
		return who, err
	}

	said.statements = b
	said.session, err = session(conn)
	if err != nil {
		return who, err
	}
	if both && !g.proves("dialler", said, proof) {
		return refuse(verdictSecret, "", noSecret(remote))
	}

	theirs, err := decodeStatement(b)
	if err != nil {
		return who, fmt.Errorf("%s: %w", remote, err)
	}

	own := g.introduction()
	switch {
	// With a secret and without TLS, only the address in the statement shows that a proof was relayed.
	case both && len(g.secret) > 0 && g.keys == nil && !g.isHere(theirs, local, said.channel):
		return refuse(verdictAddress, g.addr, &Foreign{Addr: remote, Reason: fmt.Sprintf("it means to reach %s, and this is %s", theirs.addr, g.addr)})
	case differ(own.Cluster, theirs.Cluster):
		return refuse(verdictCluster, own.Cluster, otherCluster(remote, theirs.Cluster, own.Cluster))
	case differ(own.Store, theirs.destination.store):
		return refuse(verdictStore, own.Store, &Foreign{
			Addr:   remote,
			Reason: fmt.Sprintf("it means to reach store %s, and this is %s", theirs.destination.store, own.Store),
		})
	}

	who.cluster = theirs.Cluster
	if both {
		who.store = theirs.Store
		if g.self != nil {
			if why, err := g.self.Meet(theirs.Introduction); err != nil {
				why = why[:min(len(why), maxStatement)]
				text := append([]byte{byte(len(why) >> 8), byte(len(why))}, why...)
				said.statements = append(b, text...)
				_, _ = conn.Write(append(append([]byte{verdictOldCopy}, text...), g.proof("acceptor", said, both)...))
				return who, &Foreign{Addr: remote, Reason: "it is not to be spoken with", Cause: err}
			}
		}
	}

	answer, err := statement{Introduction: own}.encode()
	if err != nil {
		return who, err
	}

	said.statements = append(b, answer...)
	_, err = conn.Write(append(append([]byte{verdictWelcome}, answer...), g.proof("acceptor", said, both)...))
	return who, err
}

// isHere says whether the dialler meant to reach this silo. If not, the node that was dialled may be relaying the dialler's
// proof. TLS prevents that by itself. logChannel marks the connections of the Raft logs. Those have another port than the
// node, so the same host is enough there.
func (g *Guard) isHere(s statement, local string, channel byte) bool {
	if s.remote == local || s.addr == g.addr || g.addr == "" {
		return true
	}

	host, _, err := net.SplitHostPort(s.addr)
	own, _, wrong := net.SplitHostPort(g.addr)
	return channel == logChannel && err == nil && wrong == nil && host == own
}

// refused says what a verdict of the newer form means.
func (g *Guard) refused(verdict byte, to destination, own Introduction, text string) error {
	switch verdict {
	case verdictSecret:
		return &Foreign{Addr: to.addr, Reason: "this silo does not know the secret of the cluster there: give all silos the same Secret"}
	case verdictCluster:
		return otherCluster(to.addr, text, own.Cluster)
	case verdictStore:
		return otherStore(to.addr, to.store, text)
	case verdictAddress:
		return &moved{Foreign{Addr: to.addr, Reason: "it is the silo at " + text + ": name that address"}, text}
	case verdictOldCopy:
		err := &Foreign{Addr: to.addr, Reason: "it does not speak with this silo"}
		if g.self != nil {
			err.Cause = g.self.Refused([]byte(text))
		}
		return err
	}

	return &Foreign{Addr: to.addr, Reason: fmt.Sprintf("it refuses this node, for a reason of a newer version (%d)", verdict)}
}

// moved says at which address the silo that was dialled wants to be reached.
type moved struct {
	Foreign
	to string
}

func (e *moved) Unwrap() error { return &e.Foreign }

// differ says that two ids are both known, and not equal.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

func otherCluster(addr, theirs, own string) error {
	return &Foreign{
		Addr:    addr,
		Cluster: theirs,
		Reason:  fmt.Sprintf("it is of cluster %s, and this node of %s: compare the addresses and the data directories", theirs, own),
	}
}

func otherStore(addr, meant, is string) error {
	return &Foreign{Addr: addr, Reason: fmt.Sprintf("store %s was to be there, and it is %s", meant, is)}
}

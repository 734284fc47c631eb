package host

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// Both ends begin a connection with a hello, inside TLS if TLS is used. A hello consists of the magic string, whose last byte is
// the protocol version; the membership protocol, the id and the incarnation; the lengths of the name and the address; and then the
// name and the address.
const (
	magic        = "martinelli overlay\x01"
	helloTimeout = 5 * time.Second
)

var errSelf = errors.New("the address is this node's own")

type hello struct {
	name        string
	membership  overlay.Membership
	peer        overlay.Peer
	incarnation machine.Incarnation
}

func (h hello) encode() []byte {
	b := append([]byte(magic), byte(h.membership))
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(h.peer.ID)), uint64(h.incarnation))
	return append(append(append(b, byte(len(h.name)), byte(len(h.peer.Addr))), h.name...), h.peer.Addr...)
}

func readHello(r io.Reader, addr string) (hello, error) {
	// After the magic: the membership protocol (1 byte), the id (8), the incarnation (8), and the lengths of name (1) and address
	// (1).
	var head [len(magic) + 19]byte
	if _, err := io.ReadFull(r, head[:len(magic)]); err != nil {
		return hello{}, err
	}
	if string(head[:len(magic)]) != magic {
		return hello{}, &Foreign{Addr: addr, Reason: "it is not an overlay node of this version, or only one of the two has TLS"}
	}

	fixed := head[len(magic):]
	if _, err := io.ReadFull(r, fixed); err != nil {
		return hello{}, err
	}

	texts := make([]byte, int(fixed[17])+int(fixed[18]))
	if _, err := io.ReadFull(r, texts); err != nil {
		return hello{}, err
	}

	return hello{
		name: string(texts[:fixed[17]]), membership: overlay.Membership(fixed[0]),
		peer:        overlay.Peer{ID: machine.NodeID(binary.BigEndian.Uint64(fixed[1:])), Addr: string(texts[fixed[17]:])},
		incarnation: machine.Incarnation(binary.BigEndian.Uint64(fixed[9:])),
	}, nil
}

func (n *Node) dial(ctx context.Context, addr string) (net.Conn, hello, error) {
	if err := n.cfg.checkAddr("a peer", addr); err != nil {
		return nil, hello{}, err
	}

	socket, err := (&net.Dialer{Timeout: helloTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, hello{}, err
	}

	return n.handshake(ctx, socket, addr, tls.Client)
}

// handshake exchanges hellos, and returns the connection to use instead of raw. It closes raw on errors. wrapTLS is tls.Client or
// tls.Server.
func (n *Node) handshake(ctx context.Context, raw net.Conn, addr string,
	wrapTLS func(net.Conn, *tls.Config) *tls.Conn) (socket net.Conn, other hello, err error) {
	defer context.AfterFunc(ctx, func() { raw.Close() })()

	defer func() {
		if err != nil {
			raw.Close()
		}
	}()

	socket = raw
	if n.certLoader != nil {
		socket = n.certLoader.secure(raw, wrapTLS, n.cfg.Logger)
	}

	raw.SetDeadline(time.Now().Add(helloTimeout))
	_, err = socket.Write(n.hello.encode())
	if err == nil {
		other, err = readHello(socket, addr)
	}

	if err != nil {
		return nil, hello{}, classifyError(err, addr)
	}

	raw.SetDeadline(time.Time{})
	return socket, other, n.hello.checkPeer(other, addr)
}

// classifyError distinguishes a refusal from a connection that broke. Package tls reports the peer's alert as a net.OpError whose
// Op is "remote error", so that counts as a refusal, and other OpErrors do not.
func classifyError(err error, addr string) error {
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case isForeign(err):
		return err
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || op != nil && op.Op != "remote error":
		return fmt.Errorf("%s did not send a hello: it is busy, is not an overlay node, or only one of the two has TLS: %w", addr, err)
	}

	return &Foreign{Addr: addr, Reason: "TLS failed: give both nodes certificates of the same CA", Cause: err}
}

// checkPeer returns an error unless other is the hello of another node of the same overlay.
func (h hello) checkPeer(other hello, addr string) error {
	reason := ""
	switch {
	case other == h:
		return errSelf
	case other.name != h.name:
		reason = fmt.Sprintf("its overlay is named %q, and this node's %q: give all nodes the same Name", other.name, h.name)
	case other.membership != h.membership:
		reason = fmt.Sprintf("its membership is %v, and this node's %v: give all nodes the same", other.membership, h.membership)
	case other.peer.ID == h.peer.ID:
		reason = fmt.Sprintf("it advertises %s too: give each node an Advertise of its own", h.peer.Addr)
	case other.peer.ID == 0 || other.peer.Addr != "" && other.peer != PeerAt(other.peer.Addr):
		reason = "its id does not belong to its address"
	default:
		return nil
	}

	return &Foreign{Addr: addr, Reason: reason}
}

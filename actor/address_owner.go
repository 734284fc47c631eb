package actor

import (
	"fmt"
	"log/slog"
)

// A client names its own address in its envelopes (messages), and replies go there. So a client could name another's address, and
// disturb that client's requests. To prevent that, an address belongs to one principal (the name in the TLS certificate),
// and the reader of a connection (incoming.go) refuses all others.

// owner is the principal that a client's address belongs to. The first principal that names the address owns it while its
// connections last. A principal that this node has reached by dialling the address replaces the first owner, and its field
// reached is set.
type owner struct {
	principal string
	reached   bool
}

// claim records that a principal names p's address as its own, or was reached there. It reports false if the address belongs to
// another principal.
func (p *peer) claim(principal string, reached bool) bool {
	for {
		current := p.owner.Load()
		switch {
		case current == nil || reached && current.principal != principal: // no owner yet, or dialling has found another principal: replace it
		case current.principal != principal:
			return false
		case current.reached || !reached: // the same principal, and nothing new to record
			return true
		}

		if p.owner.CompareAndSwap(current, &owner{principal, reached}) {
			return true
		}
	}
}

// isSpoofing reports whether the client on this connection names an address that belongs to another principal.
func (in *incoming) isSpoofing() bool {
	if in.from.silo || in.from.peer == nil {
		return false
	}
	o := in.from.peer.owner.Load()
	return o != nil && o.principal != in.from.principal
}

// refuseSpoofing returns the error that ends the connection of a client that names another principal's address. It also dials the
// address, to learn who is really there. The refused client may be the real owner, and is then admitted when it reconnects.
func (in *incoming) refuseSpoofing(addr string) error {
	err := &Foreign{Addr: in.conn.RemoteAddr().String(), Reason: fmt.Sprintf(
		"%q says that it is at %s, an address that another principal uses: give each client an address of its own", in.from.principal, addr)}
	in.node.warn("a connection was refused", err)

	if o := (outgoing{to: addr, env: in.node.hello(Service(in.from.channel) << channelShift)}); in.tcp.send(o) != nil {
		in.node.cfg.Logger.Debug("cannot send hello to peer", slog.String("addr", addr))
	}

	return err
}

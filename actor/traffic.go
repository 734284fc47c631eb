package actor

import "sync/atomic"

// Traffic counts what has arrived from a silo: requests, replies and notifications, and the bytes of their payloads.
type Traffic struct{ Messages, Bytes uint64 }

// traffic is written by the goroutines that read a peer's connections. It has a cache line of its own, which callers never touch.
type traffic struct {
	_               [48]byte
	messages, bytes atomic.Uint64
	_               [48]byte
}

func (t *traffic) count(env *Envelope) {
	t.messages.Add(1)
	t.bytes.Add(uint64(len(env.Payload)))
}

// Received returns what has arrived from the silo at addr. The counts restart from zero when all connections with it have ended.
func (n *Node) Received(addr string) Traffic {
	p, ok := n.peers.Load(addr)
	if !ok {
		return Traffic{}
	}

	t := &p.(*peer).received
	return Traffic{t.messages.Load(), t.bytes.Load()}
}

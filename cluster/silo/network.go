package silo

import (
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
)

// Network connects silos and clients of one process in memory.
type Network struct {
	Messages  *actor.Network
	log       *consensus.Network
	events    memoryOfEvents
	files     memoryOfFiles
	idleClock idle.Clock
	first     *Network      // whose idle period counts in place of this one's; nil if Another has not made this network
	lag       time.Duration // see Lag
	seed      uint64
	// ahead says how wrong the clock is that a silo shows to others. Only tests of this package set it. It is a pointer, so
	// that a Network can be compared.
	ahead *func(addr string) time.Duration
}

// NewNetwork returns a network without nodes.
func NewNetwork() *Network {
	return &Network{Messages: &actor.Network{}, log: &consensus.Network{}}
}

// Kill cuts off the silo at addr for good, as the death of its process would: it answers nothing, and
// nothing that it does reaches anybody. Start another at the same address to bring it back.
func (n *Network) Kill(addr string) {
	n.Wake()
	n.Messages.Kill(addr)
	if at, err := address.OfLog(addr); err == nil {
		n.log.Kill(at)
	}
}

// Cut severs everything between two silos, until Heal.
func (n *Network) Cut(a, b string) {
	n.Wake()
	n.Messages.Cut(a, b)
	n.logs(a, b, n.log.Cut)
}

// Heal undoes Cut.
func (n *Network) Heal(a, b string) {
	n.Wake()
	n.Messages.Heal(a, b)
	n.logs(a, b, n.log.Mend)
}

// Block acts like a firewall that rejects the connections which one node opens to another, or stops doing so. All messages in
// that direction are lost. A Raft log goes on while the other node leads it, because followers answer over their leader's connection.
func (n *Network) Block(from, to string, blocked bool) {
	n.Wake()
	n.Messages.Drop(from, to, blocked)
	n.logs(from, to, func(from, to string) { n.log.Block(from, to, blocked) })
}

func (n *Network) logs(a, b string, do func(a, b string)) {
	at, err := address.OfLog(a)
	to, err2 := address.OfLog(b)
	if err == nil && err2 == nil {
		do(at, to)
	}
}

// Pause makes the silo at addr look to all others as if its process stood still, until Resume. Messages from it and to
// it wait, and it takes no part in the cluster's logs.
func (n *Network) Pause(addr string) {
	n.Wake()
	n.Messages.Pause(addr)
	if at, err := address.OfLog(addr); err == nil {
		n.log.Pause(at)
	}
}

// Resume undoes Pause: the messages that waited arrive.
func (n *Network) Resume(addr string) {
	n.Wake()
	n.Messages.Resume(addr)
	if at, err := address.OfLog(addr); err == nil {
		n.log.Resume(at)
	}
}

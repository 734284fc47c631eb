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
	events    inMemoryEvents
	files     inMemoryFiles
	idleClock idle.Clock
	root      *Network      // the network whose idle clock this one uses; nil unless Another has created this network
	lag       time.Duration // see Lag
	seed      uint64
	// clockSkew returns how far ahead the clock is that a silo shows to other silos. Only tests of this package set it. It is a
	// pointer, so that Network is comparable.
	clockSkew *func(addr string) time.Duration
}

// NewNetwork returns a network without nodes.
func NewNetwork() *Network {
	return &Network{Messages: &actor.Network{}, log: &consensus.Network{}}
}

// Kill cuts off the silo at addr permanently, as the death of its process would: it answers nothing, and nothing that it does
// reaches anybody. Start another silo at the same address to bring it back.
func (n *Network) Kill(addr string) {
	n.Wake() // makes the silos resume the periodic work that they skip while idle
	n.Messages.Kill(addr)
	if logAddr, err := address.OfLog(addr); err == nil {
		n.log.Kill(logAddr)
	}
}

// Cut severs everything between two silos, until Heal.
func (n *Network) Cut(a, b string) {
	n.Wake()
	n.Messages.Cut(a, b)
	n.withLogAddrs(a, b, n.log.Cut)
}

// Heal undoes Cut.
func (n *Network) Heal(a, b string) {
	n.Wake()
	n.Messages.Heal(a, b)
	n.withLogAddrs(a, b, n.log.Mend) // Mend undoes Cut
}

// Block acts like a firewall that rejects the connections which one node opens to another, or removes that firewall if blocked is
// false. All messages in that direction are lost. A Raft log keeps working while the other node leads it, because followers
// answer over their leader's connection.
func (n *Network) Block(from, to string, blocked bool) {
	n.Wake()
	n.Messages.Drop(from, to, blocked)
	n.withLogAddrs(from, to, func(from, to string) { n.log.Block(from, to, blocked) })
}

// withLogAddrs calls apply with the Raft log addresses of the silos at a and b, if both addresses are valid.
func (n *Network) withLogAddrs(a, b string, apply func(a, b string)) {
	logA, err := address.OfLog(a)
	logB, err2 := address.OfLog(b)
	if err == nil && err2 == nil {
		apply(logA, logB)
	}
}

// Pause makes the silo at addr look to all others as if its process were suspended, until Resume. Messages from it and to it
// wait, and it takes no part in the cluster's logs.
func (n *Network) Pause(addr string) {
	n.Wake()
	n.Messages.Pause(addr)
	if logAddr, err := address.OfLog(addr); err == nil {
		n.log.Pause(logAddr)
	}
}

// Resume undoes Pause: the messages that waited arrive.
func (n *Network) Resume(addr string) {
	n.Wake()
	n.Messages.Resume(addr)
	if logAddr, err := address.OfLog(addr); err == nil {
		n.log.Resume(logAddr)
	}
}

// Package circle is the seam between an edge node and package friends. The node calls only this interface, so a page that does not
// import friends links nothing of it.
package circle

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// Option is what friends.Enable returns.
type Option struct{ open func(Node) Circle }

// NewOption returns the option that gives a node such a circle.
func NewOption(open func(Node) Circle) *Option { return &Option{open} }

// Open makes the circle of a node whose machine has loaded nothing. It is nil unless NewOption has made the option.
func Open(o *Option, n Node) Circle {
	if o == nil || o.open == nil {
		return nil
	}
	return o.open(n)
}

// Node is what a Circle needs of its node.
type Node struct {
	Machine *device.Machine
	// Step calls f under the node's lock, and does what follows from that.
	Step func(f func(*device.Machine))
	// Line returns what sends notifications of session.ServiceFriends without waiting.
	Line func(*session.Session) (put func([]byte))
	Warn func(message string, args ...any)
}

// Circle drives device.Friends, which describes the methods of the same names.
type Circle interface {
	// These are called under the node's lock. Act follows each Take of the machine. Attach takes a session with a silo, and Meet one
	// with a peer, before it starts. The lock is not held when leave is called.
	Start()
	Act()
	Attach(*session.Session)
	Meet(device.PeerID, *session.Session) (leave func())
	Forget()
	Share(grant.Scope) error
	Shares(grant.Scope) (bool, error)
	Unshare(grant.Scope)
	Connected() []string
	Why() string

	// These are called without it. The first two are those of peer.Config.
	Credentials() *grant.Credentials
	ServeFriend(context.Context, session.Conn, grant.Certificate)
	// Admit returns who another in this process proves to be.
	Admit(other Circle, now time.Time) (grant.Certificate, error)
}

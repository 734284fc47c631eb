// Package circle (as in "circle of friends") is the interface between an edge node and package friends. Friends are devices of
// other principals, with which the node shares variables. Package friends implements [Driver], and the node calls only that
// interface. So a web page that does not import friends links none of its code.
package circle

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// Option is the result of friends.Enable.
type Option struct{ open func(Node) Driver }

// NewOption returns an option that gives each node the Driver that open creates.
func NewOption(open func(Node) Driver) *Option { return &Option{open} }

// Open creates the Driver of a node, before the node's state machine loads any record. It returns nil unless NewOption created
// the option.
func Open(o *Option, n Node) Driver {
	if o == nil || o.open == nil {
		return nil
	}
	return o.open(n)
}

// Node is the part of an edge node that a Driver uses.
type Node struct {
	// Machine is the node's state machine. The node's lock guards it.
	Machine *device.Machine
	// Step calls f under the node's lock, and then carries out the state machine's effects.
	Step func(f func(*device.Machine))
	// Line creates an outgoing queue for a session. It returns a function that queues a notification of session.ServiceFriends on
	// that session. That function does not block.
	Line func(*session.Session) (put func([]byte))
	Warn func(message string, args ...any)
}

// Driver does the I/O for device.Friends, the state machine that exchanges changes with friends. Methods that device.Friends also
// has are documented there. A grant.Scope is a variable or a range of variables that may be shared.
type Driver interface {
	// These methods are called under the node's lock. Act carries out the effects of device.Friends, and is called each time the
	// node has collected its state machine's effects with Take. Attach registers a session with a silo, and Meet a session with a
	// peer (another device of the same principal), before the session starts. The caller of leave must not hold the lock.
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

	// These methods are called without the lock. Credentials and ServeFriend are the functions of those names in
	// peer.Config.
	Credentials() *grant.Credentials
	ServeFriend(context.Context, session.Conn, grant.Certificate)
	// Admit checks the credentials of another node in this process, and returns its certificate.
	Admit(other Driver, now time.Time) (grant.Certificate, error)
}

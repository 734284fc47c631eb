// Package seam is the interface between a node of a mesh and its network, clock and randomness. Package mesh implements it
// over TCP, and package meshtest in the simulator.
package seam

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// World is the environment of one incarnation of a node.
type World interface {
	// Start returns the node's overlay. After it has returned, it calls event with the overlay's events, and tick once per
	// period.
	Start(period time.Duration, event func(overlay.Event), tick func()) (overlay.Overlay, machine.Incarnation, error)
	// Stop ends those calls.
	Stop()
	Now() time.Time
	Random() uint64
	// Troubles returns health warnings that explain why the node has not found the other nodes, or cannot be found.
	Troubles() []error
	// Simulated reports whether the node is simulated. Such a node sends and runs processes only inside event and tick, and
	// writes to its store without a goroutine.
	Simulated() bool
}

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
	// Start returns the node's overlay. After it has returned, it calls event with the overlay's events, and tick once a period.
	Start(period time.Duration, event func(overlay.Event), tick func()) (overlay.Overlay, machine.Incarnation, error)
	// Stop ends those calls.
	Stop()
	Now() time.Time
	Random() uint64
	// Troubles says why the node has not found the others, or cannot be found.
	Troubles() []error
	// Simulated says that the node sends and runs processes only inside event and tick, and stores without a goroutine.
	Simulated() bool
}

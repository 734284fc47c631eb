package edge

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	// ErrOffline says that something requires a silo, and none can be reached. Nothing was done: it is a
	// grains.ErrNotExecuted too.
	ErrOffline = session.ErrOffline
	// ErrNotHeld says that the node has no copy of a variable or a view, or only one that is older than Config.Keep.
	ErrNotHeld = device.ErrNotHeld
	// ErrFull says that a change was not made, because the disk or the browser's quota is full, or Config.MaxPending is reached.
	ErrFull = store.ErrFull
	// ErrInUse says that the store is open already, in this or another process or tab.
	ErrInUse = store.ErrInUse
	// ErrRefused is what every [Refusal] is.
	ErrRefused = errors.New("the silos have not applied the change")
	// ErrDropped says that the silos no longer declare a variable. It is the error of reads, and what the [Refusal] of a change is.
	ErrDropped = device.ErrDropped
	// ErrDismissed says that Redo was given a refusal that is not in Node.Refused any more.
	ErrDismissed = device.ErrDismissed
	// ErrOtherCluster says that Redo cannot make a change, because that names elements as another cluster did.
	ErrOtherCluster = device.ErrOtherCluster
	// ErrPartOfGroup says that Redo cannot make a group, because only some of its changes are in Node.Refused.
	ErrPartOfGroup = device.ErrPartOfGroup
	// ErrLost is what the [Refusal] of a change is that the silos have lost, and that HandBack cannot hand in again.
	ErrLost = device.ErrLost
	// ErrClosed says that the node was closed. It is a grains.ErrNotExecuted too.
	ErrClosed = fmt.Errorf("the edge node is closed: %w", wire.ErrNotExecuted)
)

type (
	// SessionRefused says that a silo does not admit this node. Its fields are Reason and Detail. It is a grains.ErrDenied if
	// the application does not know who asks.
	SessionRefused = session.Refused
	// Mismatch says that the store belongs to another cluster, or another principal, than the silo names. Its fields are What,
	// Stored and Found; and Earlier, which says that the cluster has gone back in time. The node stays offline and keeps
	// everything; see [Node.HandBack] and [Node.StartOver].
	Mismatch = device.Mismatch
	// Damaged says that the store does not hold what was written to it.
	Damaged = store.DamagedError
	// NewerStore says that a later build has written the store.
	NewerStore = device.NewerStore
)

// ConfigError says which field of a Config is wrong, and how to mend it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "edge: Config." + e.Field + ": " + e.Reason }

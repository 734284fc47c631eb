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
	//
	// A variable also counts as dropped if all silos go back to a build from before it. The device deletes its copy, but the silos
	// keep their data. If they declare the variable again, they send it again and take its changes, and Redo makes the refused ones.
	//
	// While only some silos declare a variable, its changes wait for the end of the upgrade. At a silo that lacks it, the copy
	// stands still, and CatchUp returns grains.ErrNoSuchKind after the other copies have caught up. While no silo declares it yet,
	// Hold and reads fail with ErrNotHeld unless there is a copy. A waiting change is then refused if the device that made it drops
	// the variable first.
	//
	// For variables that the device's own build lacks, see [Node.Undeclared].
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
	// SessionRefused says that a silo does not admit this node. It is a grains.ErrDenied if the login or the origin is refused.
	//
	//	Reason uint8  // 1: the login is refused; 2: the silo is full; 3: it starts or stops; 4: no common version of the protocol;
	//	              // 5: the page's origin is not allowed; 6: the handler is set up wrongly
	//	Detail string // what the silo says
	SessionRefused = session.Refused
	// Mismatch says that the store belongs to another cluster, or another principal, than the silo names. The node stays
	// offline and keeps everything; see [Node.HandBack] and [Node.StartOver].
	//
	//	What    string // "cluster" or "principal"
	//	Stored  string // the one that the store belongs to
	//	Found   string // the one that the silo has named
	//	Earlier bool   // the cluster has gone back in time: it was restored, or started from old copies of its directories
	Mismatch = device.Mismatch
	// Damaged says that the store does not hold what was written to it.
	//
	//	Dir   string // Config.Dir
	//	Cause error  // what is wrong with it
	Damaged = store.DamagedError
	// NewerStore says that a later build has written the store. Its field Format is the number of the store's format.
	NewerStore = device.NewerStore
)

// ConfigError says which field of a Config is wrong, and how to mend it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "edge: Config." + e.Field + ": " + e.Reason }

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
	// ErrOffline means that an operation requires a silo, and none can be reached. Nothing was done, so it also matches
	// grains.ErrNotExecuted.
	ErrOffline = session.ErrOffline
	// ErrNotHeld means that the node has no copy of a variable or a view, or only one that is older than Config.Keep.
	ErrNotHeld = device.ErrNotHeld
	// ErrFull means that a change was not made, because the disk or the browser's quota is full, or Config.MaxPending is reached.
	ErrFull = store.ErrFull
	// ErrInUse means that the store is already open, in this or another process or tab.
	ErrInUse = store.ErrInUse
	// ErrRefused matches every [Refusal].
	ErrRefused = errors.New("the silos have not applied the change")
	// ErrDropped means that the silos no longer declare a variable. Reads of the variable return it, and the [Refusal] of a
	// change to the variable matches it.
	//
	// Such a variable is called dropped. A variable also counts as dropped if all silos are rolled back to a build that predates
	// it. The device deletes its copy, but the silos keep their data. If they declare the variable again, they send it again and
	// accept its changes, and Redo can retry the refused changes.
	//
	// While only some silos declare a variable, its changes wait for the end of the upgrade. If the node's silo lacks the
	// variable, the copy is not updated, and CatchUp returns grains.ErrNoSuchKind after the other copies have caught up. While no
	// silo declares it yet, Hold and reads fail with ErrNotHeld unless there is a copy. A pending change is then refused if the
	// device that made it first moves to a build without the variable.
	//
	// For variables that the device's own build lacks, see [Node.Undeclared].
	ErrDropped = device.ErrDropped
	// ErrDismissed means that Redo was given a refusal that is not in Node.Refused any more.
	ErrDismissed = device.ErrDismissed
	// ErrOtherCluster means that Redo cannot repeat a change, because the change refers to elements by ids from another cluster.
	ErrOtherCluster = device.ErrOtherCluster
	// ErrPartOfGroup means that Redo cannot repeat a group, because only some of its changes are in Node.Refused.
	ErrPartOfGroup = device.ErrPartOfGroup
	// ErrLost matches the [Refusal] of a change that the silos have lost, and that HandBack cannot resubmit.
	ErrLost = device.ErrLost
	// ErrClosed means that the node was closed. It also matches grains.ErrNotExecuted.
	ErrClosed = fmt.Errorf("the edge node is closed: %w", wire.ErrNotExecuted)
)

type (
	// SessionRefused means that a silo does not admit this node. It matches grains.ErrDenied if the login or the origin is
	// refused.
	//
	//	Reason uint8  // 1: the login is refused; 2: the silo is full; 3: it is starting or stopping;
	//	              // 4: no common version of the protocol; 5: the page's origin is not allowed;
	//	              // 6: the handler is misconfigured
	//	Detail string // the silo's explanation
	SessionRefused = session.Refused
	// Mismatch means that the store belongs to another cluster, or another principal, than the silo reports. The node stays
	// offline and keeps everything; see [Node.HandBack] and [Node.StartOver].
	//
	//	What    string // "cluster" or "principal"
	//	Stored  string // the cluster or principal that the store belongs to
	//	Found   string // the cluster or principal that the silo has reported
	//	Earlier bool   // the cluster has reverted to an earlier state: it was restored, or started from old copies of its directories
	Mismatch = device.Mismatch
	// Damaged means that the store is corrupt: it does not contain what was written to it.
	//
	//	Dir   string // Config.Dir
	//	Cause error  // what is wrong with it
	Damaged = store.DamagedError
	// NewerStore means that the store was written by a newer build than the running one. Its field Format is the number of the
	// store's format.
	NewerStore = device.NewerStore
)

// ConfigError reports which field of a Config is wrong, and how to fix it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "edge: Config." + e.Field + ": " + e.Reason }

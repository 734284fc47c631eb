package consensus

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

var (
	// ErrNotLeader matches *NotLeader: this replica is not the leader, and the operation has not been performed and will not be.
	ErrNotLeader = errors.New("not the leader")

	// ErrInDoubt matches *InDoubt: the entry may have been applied or may be applied later. To find out, query the state machine
	// with an id that the entry carries.
	ErrInDoubt = errors.New("outcome unknown")

	// ErrNotSubmitted matches *NotSubmitted: the entry was withdrawn before it
	// reached the log.
	ErrNotSubmitted = errors.New("not submitted")

	// ErrClosed is returned for entries that had not reached the log when the group was closed, and for every call after that.
	ErrClosed = errors.New("consensus group is closed")
)

// NotLeader reports that this replica is not the leader, and identifies the leader if this replica knows it.
type NotLeader struct {
	// Leader is the zero Server while no leader is known: an election is running, or this replica is cut off. Retry after a
	// delay.
	Leader Server
}

func (e *NotLeader) Error() string {
	if e.Leader == (Server{}) {
		return "not the leader, and none is known: try again"
	}
	return fmt.Sprintf("not the leader: ask %s at %s", e.Leader.ID, e.Leader.Addr)
}

// Is makes errors.Is(err, ErrNotLeader) hold.
func (e *NotLeader) Is(target error) bool { return target == ErrNotLeader }

// InDoubt reports that an entry was submitted to the log, and that this replica does not know its outcome.
type InDoubt struct{ Cause error }

func (e *InDoubt) Error() string {
	return fmt.Sprintf("outcome unknown, the entry may be applied: %v", e.Cause)
}

// Is makes errors.Is(err, ErrInDoubt) hold.
func (e *InDoubt) Is(target error) bool { return target == ErrInDoubt }

func (e *InDoubt) Unwrap() error { return e.Cause }

// NotSubmitted reports why an entry was withdrawn before it reached the log. The cause is the caller's context, or a queue that
// did not accept the entry in time.
type NotSubmitted struct{ Cause error }

func (e *NotSubmitted) Error() string {
	return fmt.Sprintf("not submitted, the entry will not be applied: %v", e.Cause)
}

// Is makes errors.Is(err, ErrNotSubmitted) hold.
func (e *NotSubmitted) Is(target error) bool { return target == ErrNotSubmitted }

func (e *NotSubmitted) Unwrap() error { return e.Cause }

// TooLarge is returned for an entry over the limit. Nothing was submitted.
type TooLarge struct{ Size, Limit int }

func (e *TooLarge) Error() string {
	return fmt.Sprintf("entry of %d bytes is over the limit of %d: split it, or raise Config.MaxEntry on every silo", e.Size, e.Limit)
}

// Corrupt reports that the committed log holds an entry that this version cannot read. The replica applies nothing after that
// entry, because guessing would let replicas diverge.
type Corrupt struct{ Cause error }

func (e *Corrupt) Error() string {
	return fmt.Sprintf("committed log is not readable by this version, replica stopped: %v", e.Cause)
}

func (e *Corrupt) Unwrap() error { return e.Cause }

// classify translates raft's result for one submitted entry into this package's errors. Only the errors that raft returns for
// entries that it never appended are definite. Everything else, including unknown errors of the log's storage, is in doubt.
func classify(err error, leader Server) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return &NotLeader{Leader: leader}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return &NotSubmitted{Cause: err}
	default:
		return &InDoubt{Cause: err}
	}
}

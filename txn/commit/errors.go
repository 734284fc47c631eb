package commit

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The texts of these errors reach peers of other releases, so they must not change. In them, "block" means transaction.
var (
	// ErrWounded reports that an older transaction needed a lock or turn that this attempt held. The transaction is retried.
	ErrWounded = errors.New("wounded by an older block")
	// ErrContradiction reports that the participants' records are inconsistent: the attempt read two versions of one state, or a
	// participant's activation was replaced during the attempt. The transaction is retried.
	ErrContradiction = errors.New("contradictory reads")
	// ErrConflict reports that another transaction changed something that the attempt had read. The transaction is retried.
	ErrConflict = errors.New("a state that was read has changed")
	// ErrRefused reports that an inquiry about the transaction's outcome caused its abort to be recorded.
	ErrRefused = errors.New("the block had been aborted by an inquiry")
	// ErrCallOver reports that the transaction was caused by an external call (one that no grain has made), and that this call has
	// been reported as aborted or has been retried.
	ErrCallOver = errors.New("the call that the block is a part of was made again, or its outcome was asked for")
	// ErrTakenOver reports that another coordinator has taken over the transaction's ID, so the outcome is in doubt for this
	// coordinator.
	ErrTakenOver = errors.New("another coordinator has taken the block over")
	// ErrClientGone reports that the coordinator's client number has ended, so it must register again.
	ErrClientGone = wire.ErrClientGone
)

// InDoubtError reports that a transaction was submitted, but that its outcome could not be determined. A later [Inquire] with
// this ID either returns the outcome or aborts the transaction, as long as the ledger has not forgotten it.
type InDoubtError struct {
	ID  ID
	Err error // why the outcome could not be determined; may be nil
}

func (e *InDoubtError) Error() string {
	s := fmt.Sprintf("transaction %v: in doubt: it was submitted and its outcome is not known", e.ID)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *InDoubtError) Unwrap() error { return e.Err }

// Unknown reports that a log entry requires something that this build lacks. A replica that skipped the entry would diverge from
// the others. So the replica halts until the silo is started with a build that can apply the entry.
type Unknown struct {
	// Format is the entry's format, or 0 if this build knows that format. Variable is an unknown variable that the entry
	// changes, or "".
	Format   int
	Variable string
}

func (e *Unknown) Error() string {
	if e.Variable != "" {
		return fmt.Sprintf("an entry of the ledger changes variable %q, which this build does not have: "+
			"start the silo with a build whose Config.Grains has it", e.Variable)
	}

	return fmt.Sprintf("an entry of the ledger has format %d, this build knows formats up to %d: "+
		"start the silo with the build that the others have, or a newer one", e.Format, newestFormat)
}

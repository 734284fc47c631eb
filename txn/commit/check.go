package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file validates reads of variables. Variables have no versions, so a read names the log position that its replica had
// reached, and the ledger looks for later deltas in its recent past (past.go). That past is a list of eras, the oldest
// first. Each has the deltas after its position "after". The list is empty until the first late decision. If the past does
// not reach back to a read, the ledger cannot tell, and the check fails as Missed.

// Check says that an attempt has read a variable at a replica that had applied the log up to At. It holds while no entry
// after At has changed the variable. Writes outside of blocks are not in the log, and do not count.
type Check struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	At       uint64  `pb:"3"`
}

// Since says what has happened to the variables of some checks since they were read.
type Since struct {
	// Pos is the position of the ledger.
	Pos uint64
	// Changed says that a check does not hold, or that Missed is set.
	Changed bool
	// Missed says that the ledger does not remember that far back, or that the deltas are too large.
	Missed bool
	// Deltas bring the variables up to Pos.
	Deltas []Delta
}

// Since says whether checks hold. If room is positive it returns the deltas too, of so many bytes at most. As with
// [Ledger.Validate], the caller first makes sure that this replica is current.
func (l *Ledger) Since(checks []Check, room int) Since {
	l.mu.RLock()
	defer l.mu.RUnlock()

	if l.halt() != nil {
		return Since{Changed: true, Missed: true}
	}

	return l.variables.since(checks, room)
}

// since is [Ledger.Since] for a caller that holds the lock.
func (v *variables) since(checks []Check, room int) Since {
	s := Since{Pos: v.progress.pos}
	collect := room > 0
	missed := Since{Pos: v.progress.pos, Changed: true, Missed: true}
	for _, c := range checks {
		// The variable was deleted after the read, or is a global one that takes no operations now.
		if c.At < v.closedAt(c.Variable) {
			return missed
		}

		// A read that is as new as the ledger holds without any past.
		if v.faults.skipChecks.On() || c.At >= v.progress.pos && len(v.past.eras) == 0 {
			continue
		}
		if len(v.past.eras) == 0 || v.past.eras[0].after > c.At {
			return missed
		}

		for _, e := range v.past.eras {
			of := e.since(c.Variable, c.At)
			if of == nil {
				continue
			}

			s.Changed = true
			if !collect {
				return s
			}

			// of.at locates the variable's deltas in this era, the oldest first.
			for _, i := range slices.Backward(of.at) {
				d := e.log.delta(i, c.Variable)
				if d.Pos <= c.At {
					break
				}

				room -= d.cost()
				if room < 0 {
					return missed
				}

				s.Deltas = append(s.Deltas, d)
			}
		}
	}

	return s
}

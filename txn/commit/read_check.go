package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file validates reads of variables. Variables have no versions, so a read records the log position that its replica had
// reached, and the ledger looks for later deltas among its recent deltas (variables_recent.go). These are a list of segments, oldest first,
// each of which holds the deltas after its position "after". The list is empty until the first decision that needs it
// (Decision.Late). If it does not reach back to a read, the ledger cannot validate the read, and the check fails as Missed.

// Check records that an attempt has read a variable at a replica that had applied the log up to At. It holds as long as no entry
// after At has changed the variable. Writes outside of transactions are not in the log, and are ignored.
type Check struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	At       uint64  `pb:"3"`
}

// Since describes what has happened to the variables of a set of checks since they were read.
type Since struct {
	// Pos is the position of the ledger.
	Pos uint64
	// Changed is set if a check does not hold, or if Missed is set.
	Changed bool
	// Missed is set if the ledger's recent deltas do not go back far enough, or if the deltas are too large.
	Missed bool
	// Deltas bring the variables up to Pos.
	Deltas []Delta
}

// Since reports whether checks hold. If maxBytes is positive, it also returns the deltas, up to that size. As with
// [Ledger.Validate], the caller must first make sure that this replica is up to date.
func (l *Ledger) Since(checks []Check, maxBytes int) Since {
	l.mu.RLock()
	defer l.mu.RUnlock()

	if l.haltErr() != nil {
		return Since{Changed: true, Missed: true}
	}

	return l.variables.since(checks, maxBytes)
}

// since is [Ledger.Since] for a caller that holds the lock.
func (v *variables) since(checks []Check, maxBytes int) Since {
	s := Since{Pos: v.progress.pos}
	collect := maxBytes > 0
	missed := Since{Pos: v.progress.pos, Changed: true, Missed: true}
	for _, c := range checks {
		// The variable was deleted after the read, or is a global variable that currently accepts no operations.
		if c.At < v.closedAt(c.Variable) {
			return missed
		}

		// A read at the ledger's current position holds even if no recent deltas are kept.
		if v.faults.skipChecks.On() || c.At >= v.progress.pos && len(v.recent.segments) == 0 {
			continue
		}
		if len(v.recent.segments) == 0 || v.recent.segments[0].after > c.At {
			return missed
		}

		for _, segment := range v.recent.segments {
			changes := segment.since(c.Variable, c.At)
			if changes == nil {
				continue
			}

			s.Changed = true
			if !collect {
				return s
			}

			// changes.at locates the variable's deltas in this segment, oldest first.
			for _, i := range slices.Backward(changes.at) {
				d := segment.log.delta(i, c.Variable)
				if d.Pos <= c.At {
					break
				}

				maxBytes -= d.cost()
				if maxBytes < 0 {
					return missed
				}

				s.Deltas = append(s.Deltas, d)
			}
		}
	}

	return s
}

package recovery

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A log may end with entries of a deposed leader, which the old cluster has discarded. Then each of two ledgers may have its
// branch of a transaction that the other lacks. Each ledger counts the transactions that it shares with each other ledger. Before
// format 8 these counts have no hashes, so they would mistake one transaction for the other. So recovery also compares the
// transactions that the logs name.
//
// It cannot compare transactions that are only in a snapshot, or whose outcomes the other ledger has forgotten. Only the hashes
// of format 8 cover them.

// branch is a transaction branch: what one ledger has committed of a transaction that it shares with another.
type branch struct {
	position       uint64
	attempt        commit.Attempt
	other          int  // the number of the other ledger
	isCoordinating bool // this is the coordinating ledger, and the other is a participant
}

// isMissingIn reports whether the other ledger certainly lacks its branch of the transaction. When a ledger answers
// commit.Recall, a query for an outcome, the result Done means that the ledger has never seen the attempt.
func (b branch) isMissingIn(other *commit.Ledger) bool {
	outcome := commit.Recall(other, b.attempt)
	if b.isCoordinating {
		return outcome == commit.Done
	}

	return outcome != commit.Committed && outcome != commit.Forgotten
}

// firstUnmatched returns the position at which a ledger first has a branch of a transaction that another ledger certainly lacks. It
// returns math.MaxUint64 if there is none.
func (r *recovery) firstUnmatched(number int) uint64 {
	for _, b := range r.branches[number] {
		if b.other < len(r.ledgers) && !r.isMissing(b.other) && b.isMissingIn(r.ledgers[b.other]) {
			return b.position
		}
	}

	return math.MaxUint64
}

// applyAndRecord applies an entry, and records the branches that it commits and the prepared transactions that it aborts.
func (p *replayer) applyAndRecord(position uint64, entry []byte) {
	commands, _ := commit.DecodeEntry(entry) // Apply handles an invalid entry
	coordinatingLedgers := coordinatingLedgersOf(p.ledger, commands)
	results, _ := commit.DecodeResults(p.ledger.Apply(position, entry))
	if len(results) != len(commands) { // the entry is invalid, or the ledger has halted
		return
	}

	for i, command := range commands {
		// In the two-phase commit, Conclude is the coordinating ledger's decision, and Finish gives that decision to a
		// participant.
		switch c := command.(type) {
		case commit.Conclude:
			if results[i].Code == commit.Committed {
				p.recordCommit(position, c)
			}
		case commit.Finish:
			// Without a prepare, the command is a late duplicate, and carries no information.
			if coordinatingLedger, isPrepared := coordinatingLedgers[sumPrefix(c.Sum)]; isPrepared {
				p.recordFinish(position, c, coordinatingLedger)
			}
		}
	}
}

func (p *replayer) recordCommit(position uint64, c commit.Conclude) {
	for _, participant := range c.Participants {
		p.branches[p.number] = append(p.branches[p.number], branch{position: position, attempt: c.Share.Attempt, other: participant, isCoordinating: true})
	}
}

func (p *replayer) recordFinish(position uint64, c commit.Finish, coordinatingLedger int) {
	if c.Commit {
		p.branches[p.number] = append(p.branches[p.number], branch{position: position, attempt: c.Attempt, other: coordinatingLedger})
	} else {
		p.aborted[sumPrefix(c.Sum)] = true
	}
}

// coordinatingLedgersOf returns the coordinating ledger of each prepare that a ledger holds, keyed by the prepare's checksum. It
// returns nil if no command finishes a prepare.
func coordinatingLedgersOf(ledger *commit.Ledger, commands []commit.Command) map[uint64]int {
	finishes := func(c commit.Command) bool {
		_, ok := c.(commit.Finish)
		return ok
	}
	if !slices.ContainsFunc(commands, finishes) {
		return nil
	}

	coordinatingLedgers := map[uint64]int{}
	for _, counts := range ledger.Tallies().All {
		for _, sum := range counts.Prepared {
			coordinatingLedgers[sum] = counts.Other
		}
	}

	return coordinatingLedgers
}

// sumPrefix returns the first eight bytes of a checksum, which is the form that a commit.Tally stores.
func sumPrefix(sum commit.Sum) uint64 { return binary.BigEndian.Uint64(sum[:]) }

package recovery

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A log may end with entries of a deposed leader, which the old cluster has discarded. Then each of two ledgers may have its part
// of a transaction that the other lacks. Before format 8 the tallies only count, so they would take one transaction for the other.
// So recovery also compares the transactions that the logs name.
//
// It cannot compare those that are only in a snapshot, or whose outcomes the other ledger has forgotten. Only the hashes of
// format 8 cover those.

// part is what one ledger has committed of a transaction that it shares with another.
type part struct {
	position uint64
	attempt  commit.Attempt
	other    int  // the number of the other ledger
	isHome   bool // this ledger has decided, and the other is a participant
}

// isMissingIn reports whether the other ledger surely lacks its part of the transaction.
func (p part) isMissingIn(other *commit.Ledger) bool {
	memory := commit.Recall(other, p.attempt)
	if p.isHome {
		return memory == commit.Done
	}

	return memory != commit.Committed && memory != commit.Forgotten
}

// firstUnmatched returns the position at which a ledger first has a part of a transaction that another ledger surely lacks.
// It returns math.MaxUint64 if there is none.
func (r *recovery) firstUnmatched(number int) uint64 {
	for _, p := range r.parts[number] {
		if p.other < len(r.ledgers) && !r.isMissing(p.other) && p.isMissingIn(r.ledgers[p.other]) {
			return p.position
		}
	}

	return math.MaxUint64
}

// applyAndNote applies an entry, and records the parts that it commits and the prepared transactions that it aborts.
func (p *replayer) applyAndNote(position uint64, entry []byte) {
	commands, _ := commit.DecodeEntry(entry) // Apply judges an invalid entry
	homes := homesOfPrepares(p.ledger, commands)
	results, _ := commit.DecodeResults(p.ledger.Apply(position, entry))
	if len(results) != len(commands) { // the entry is invalid, or the ledger has halted
		return
	}

	for i, command := range commands {
		switch c := command.(type) {
		case commit.Conclude:
			if results[i].Code == commit.Committed {
				p.noteCommit(position, c)
			}
		case commit.Finish:
			// Without a prepare, it is a late copy, and says nothing.
			if home, isPrepared := homes[startOf(c.Sum)]; isPrepared {
				p.noteFinish(position, c, home)
			}
		}
	}
}

func (p *replayer) noteCommit(position uint64, c commit.Conclude) {
	for _, participant := range c.Participants {
		p.parts[p.number] = append(p.parts[p.number], part{position: position, attempt: c.Share.Attempt, other: participant, isHome: true})
	}
}

func (p *replayer) noteFinish(position uint64, c commit.Finish, home int) {
	if c.Commit {
		p.parts[p.number] = append(p.parts[p.number], part{position: position, attempt: c.Attempt, other: home})
	} else {
		p.aborted[startOf(c.Sum)] = true
	}
}

// homesOfPrepares returns the home of each prepare that a ledger holds, by its sum. It returns nil if no command finishes one.
func homesOfPrepares(ledger *commit.Ledger, commands []commit.Command) map[uint64]int {
	finishes := func(c commit.Command) bool {
		_, ok := c.(commit.Finish)
		return ok
	}
	if !slices.ContainsFunc(commands, finishes) {
		return nil
	}

	homes := map[uint64]int{}
	for _, tally := range ledger.Tallies().All {
		for _, sum := range tally.Prepared {
			homes[sum] = tally.Other
		}
	}

	return homes
}

// startOf returns a sum as a commit.Tally has it.
func startOf(sum commit.Sum) uint64 { return binary.BigEndian.Uint64(sum[:]) }

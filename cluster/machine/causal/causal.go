// Package causal, which is internal, checks histories of linked regions for transactional causal consistency.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is for tests, in the simulator and on real processes. It imports nothing of the module, so it shares no code with what it checks.
//
// Each transaction of a history (a [Block]) adds its own number to some sets, and an amount to one counter. Each read returns all
// sets and the counter atomically. So a read reveals which transactions are visible.
//
// A region is a cluster. A transaction commits in one region and reaches the others later. A history passes if each read shows
// whole transactions with all their causes, no region loses what an earlier read has returned, and all regions end in the same
// state, which includes everything that has committed. A transaction in doubt may or may not be visible, but in the end all
// regions must agree on it.
package causal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// The errors of [History.Check] wrap one of these.
var (
	ErrPart     = errors.New("a read shows a part of a transaction")
	ErrOrder    = errors.New("a read shows an effect without its cause")
	ErrInvented = errors.New("a read shows what no committed transaction or deletion has done")
	ErrBack     = errors.New("a region has reverted to an earlier state")
	ErrLost     = errors.New("a committed transaction or deletion is lost")
	ErrDiverged = errors.New("the regions end unequal")
)

// Outcome is what the writer of a transaction has learned.
type Outcome uint8

// The outcomes. A transaction that has committed in a region that was lost or restored afterwards counts as InDoubt.
const (
	InDoubt Outcome = iota
	Committed
	Aborted
)

// Block is one transaction.
type Block struct {
	// Sets lists the sets to which the transaction adds its number. At least one of them is never deleted.
	Sets   []string
	Amount int64
	// Causes are transactions that its region had applied before it, such as those of the writer's last read.
	Causes  []int
	Outcome Outcome
}

// Read is what one atomic read has returned.
type Read struct {
	// Reader names a region between two restores. The reads of one reader are listed in the order in which they took place.
	Reader  string
	Sets    map[string][]int
	Deleted []string // the names of the deleted sets
	Counter int64
}

// Blocks returns the transaction numbers in all sets, sorted.
func (r Read) Blocks() []int {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(r.Sets))...))))
}

// History is what a test has recorded.
type History struct {
	// Blocks are numbered by their index.
	Blocks []Block
	// Deletions has the sets that somebody has tried to delete.
	Deletions map[string]Outcome
	Reads     []Read
	// Final has a read of each region that is left, after writes have ended and the links have become idle.
	Final []Read
}

// Check returns the first violation, or nil.
func (h *History) Check() error {
	last := map[string]Read{}
	for _, r := range slices.Concat(h.Reads, h.Final) {
		if err := errors.Join(h.checkRead(r), checkProgress(last[r.Reader], r)); err != nil {
			return fmt.Errorf("%s: %w", r.Reader, err)
		}
		last[r.Reader] = r
	}

	if len(h.Final) == 0 {
		return fmt.Errorf("%w: no region has a final read", ErrLost)
	}

	for _, r := range h.Final {
		if err := h.checkFinal(r); err != nil {
			return fmt.Errorf("%s: %w", r.Reader, err)
		}
	}

	return nil
}

func (h *History) checkRead(r Read) error {
	transactions := r.Blocks()
	visible := make([]bool, len(h.Blocks))
	sum := int64(0)
	for _, n := range transactions {
		if n < 0 || n >= len(h.Blocks) || h.Blocks[n].Outcome == Aborted {
			return fmt.Errorf("%w: transaction %d", ErrInvented, n)
		}
		visible[n] = true
		sum = sum + h.Blocks[n].Amount
	}

	if err := h.checkSets(r); err != nil {
		return err
	}

	for _, n := range transactions {
		for _, set := range h.Blocks[n].Sets {
			if !slices.Contains(r.Sets[set], n) && !slices.Contains(r.Deleted, set) {
				return fmt.Errorf("%w: set %s lacks transaction %d", ErrPart, set, n)
			}
		}

		for _, cause := range h.Blocks[n].Causes {
			if !visible[cause] {
				return fmt.Errorf("%w: transaction %d without transaction %d", ErrOrder, n, cause)
			}
		}
	}

	if sum != r.Counter {
		return fmt.Errorf("%w: the counter is %d, and the transactions in the sets have added %d", ErrPart, r.Counter, sum)
	}

	return nil
}

// checkSets looks for changes to a set that no transaction or deletion has made.
func (h *History) checkSets(r Read) error {
	for _, set := range r.Deleted {
		if outcome, tried := h.Deletions[set]; !tried || outcome == Aborted {
			return fmt.Errorf("%w: set %s is deleted", ErrInvented, set)
		}
		if len(r.Sets[set]) > 0 {
			return fmt.Errorf("%w: the deleted set %s has transactions", ErrBack, set)
		}
	}

	for set, transactions := range r.Sets {
		if i := slices.IndexFunc(transactions, func(n int) bool { return !slices.Contains(h.Blocks[n].Sets, set) }); i >= 0 {
			return fmt.Errorf("%w: set %s has transaction %d", ErrInvented, set, transactions[i])
		}
	}

	return nil
}

// checkProgress compares two reads of one reader.
func checkProgress(before, r Read) error {
	for _, set := range before.Deleted {
		if !slices.Contains(r.Deleted, set) {
			return fmt.Errorf("%w: set %s was deleted", ErrBack, set)
		}
	}

	transactions := r.Blocks()
	for _, n := range before.Blocks() {
		if _, found := slices.BinarySearch(transactions, n); !found {
			return fmt.Errorf("%w: it has shown transaction %d", ErrBack, n)
		}
	}

	return nil
}

// checkFinal relies on checkRead: reads with the same transactions and deletions are equal.
func (h *History) checkFinal(r Read) error {
	transactions := r.Blocks()
	first := h.Final[0]

	for n, b := range h.Blocks {
		if _, found := slices.BinarySearch(transactions, n); !found && b.Outcome == Committed {
			return fmt.Errorf("%w: transaction %d", ErrLost, n)
		}
	}

	for set, outcome := range h.Deletions {
		if outcome == Committed && !slices.Contains(r.Deleted, set) {
			return fmt.Errorf("%w: the deletion of set %s", ErrLost, set)
		}
	}

	deleted := func(r Read) []string { return slices.Sorted(slices.Values(r.Deleted)) }
	if !slices.Equal(transactions, first.Blocks()) || !slices.Equal(deleted(r), deleted(first)) {
		return fmt.Errorf("%w: it has %v without the sets %v, and %s has %v without %v",
			ErrDiverged, transactions, r.Deleted, first.Reader, first.Blocks(), first.Deleted)
	}

	return nil
}

package reminder

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file shows the ledger's indexes (indexes.go) to administrators.

// Group is the grains of one kind that have reminders or durable calls of one method.
type Group struct {
	Kind string `json:"kind"`
	List string `json:"list"`
	// Is is "once", "recurring" or "always active" for reminders, and otherwise "durable call" or "delayed call".
	Is     string `json:"is"`
	Method string `json:"method"`
	// Count is the number of rows in the index. The durable calls that one grain has stored within a second count as one.
	Count int64 `json:"count"`
}

// DelayedCalls is the Group.Is of delayed calls.
const DelayedCalls = "delayed call"

// Groups returns the groups of a kind, in the whole cluster. It leaves out the methods that this build lacks.
func (s *Service) Groups(kind string) (all []Group, _ error) {
	counts := map[string]int64{}
	for _, ledger := range s.ledgersWithReminders() {
		page, err := s.listIn(ledger, commit.ListQuery{Kind: kind, State: wire.ReminderState})
		if err != nil {
			return nil, err
		}

		for _, l := range page.Lengths {
			counts[l.List] += l.Length
		}
	}

	for _, index := range slices.Sorted(maps.Keys(counts)) {
		category := map[string]string{oneShotIndex: "once", recurringIndex: "recurring", callIndex: "durable call", delayIndex: DelayedCalls}[index[:1]]
		if templateEntryOf(kind, index).IsAlwaysActive() {
			category = "always active"
		}

		digits, receiver, _ := strings.Cut(index[1:], " ")
		if receiver == "" {
			receiver = kind
		}

		number, err := strconv.ParseUint(digits, 10, 32)
		if k := s.Kinds[receiver].Grain(); err == nil && k != nil && k.Method(uint32(number)) != nil {
			all = append(all, Group{Kind: kind, List: index, Is: category, Method: k.Method(uint32(number)).Info().Name, Count: counts[index]})
		}
	}

	return all, nil
}

// Members returns a page of the grains in the indexes that q names, in the whole cluster.
func (s *Service) Members(q commit.ListQuery) (all commit.ListPage, _ error) {
	q.State = wire.ReminderState
	for _, ledger := range s.ledgersWithReminders() {
		page, err := s.listIn(ledger, q)
		if err != nil {
			return all, err
		}
		all.Merge(page, q.Size)
	}

	return all, nil
}

func (s *Service) ledgersWithReminders() (numbers []int) {
	ledgers := s.Blocks.Leader.Ledgers
	if !ledgers.Whole { // Whole means that each grain has its reminders in its own shard, and not in ledger 0
		return []int{0}
	}

	for n := 1; n <= ledgers.Count; n++ {
		numbers = append(numbers, n)
	}

	return numbers
}

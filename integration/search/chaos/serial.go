package main

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/integration/internal/listappend"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// This file checks the transactions over lists, after the script. serial translates the history for package listappend,
// which looks for violations of strict serializability. checkMarks checks the sets that some of those transactions change.

// mostAnomalies is how many of a run are kept: a broken store has one in nearly every transaction.
const mostAnomalies = 100

// transactions are the operations over lists, as their checker takes them.
func transactions(ops []*operation) (all []listappend.Txn) {
	for _, o := range ops {
		if len(o.Steps) == 0 {
			continue
		}

		t := listappend.Txn{ID: int64(o.ID), Process: o.Client, Invoke: o.Invoke, Return: o.Return, Outcome: listappend.Unknown}
		if o.Client < 0 {
			t.Process = -int(o.ID) // nobody waits for one to begin another
		}

		steps := o.Steps
		switch has, mayHave := o.effect(); {
		case o.declines():
			t.Outcome = listappend.Aborted
			if o.Outcome == declined { // its reads must be consistent, so they count as a committed transaction
				all = append(all, listappend.Txn{
					ID:      t.ID,
					Process: t.Process,
					Invoke:  t.Invoke,
					Return:  t.Return,
					Outcome: listappend.Committed,
					Steps:   firstReads(o.Did),
				})
			}
		case o.Outcome == done:
			t.Outcome = listappend.Committed
			steps = o.Did
		case has: // an inquiry found it committed; its reads are unknown
			t.Outcome = listappend.Committed
			t.Return = o.SettledAt
		case !mayHave:
			t.Outcome = listappend.Aborted
		}

		for _, s := range steps {
			if s.Append != 0 || o.Outcome == done {
				t.Steps = append(t.Steps, listappend.Step{Key: string(s.Key), Append: s.Append, Read: s.Read})
			}
		}

		all = append(all, t)
	}

	return all
}

// firstReads are the reads that see nothing of the transaction's own appends.
func firstReads(did []lists.Step) (reads []listappend.Step) {
	for i, s := range did {
		if !slices.ContainsFunc(did[:i+1], func(b lists.Step) bool { return b.Key == s.Key && b.Append != 0 }) {
			reads = append(reads, listappend.Step{Key: string(s.Key), Read: s.Read})
		}
	}

	return reads
}

// serial checks the transactions over lists, all together.
func serial(ops []*operation) (bad []violation) {
	byID := map[int64]*operation{}
	for _, o := range ops {
		byID[int64(o.ID)] = o
	}

	all, err := listappend.Check(transactions(ops))
	if err != nil {
		return []violation{found(checkSerial, "the history cannot be checked: %v", err)}
	}

	for i, a := range all {
		if i == mostAnomalies {
			return append(bad, found(checkSerial, "and %d more", len(all)-i))
		}

		var at int64
		for _, id := range a.Txns {
			at = max(at, byID[id].Invoke)
		}

		bad = append(bad, foundAt(at, checkSerial, "%v", a))
	}

	return bad
}

// checkMarks compares sets that transactions have changed with what the transactions did, in the order in which they have
// committed: that of the list to which each of them has appended.
func (r *finalState) checkMarks(ops []*operation) (bad []violation) {
	byElement := map[int64]*operation{}
	order := map[string][]int64{}
	for _, o := range ops {
		if o.Kind == mark {
			byElement[o.Steps[1].Append] = o
		}

		for _, s := range o.Did {
			if o.Outcome == done && len(s.Read) > len(order[string(s.Key)]) {
				order[string(s.Key)] = s.Read
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(r.marked)) {
		want := map[int64]*operation{} // which was the last to change it
		for _, element := range order[key] {
			if o := byElement[element]; o != nil { // else the lists are broken, which their own check tells
				want[o.Item] = o
			}
		}

		for item := range int64(marks + 1) {
			last, is := want[item], slices.Contains(r.marked[key], item)
			switch {
			case last == nil && is:
				bad = append(bad, found(checkMarked, "%s: %d is there, and no block that has committed added it", key, item))
			case last != nil && is != (last.Amount > 0):
				did, now := "added", "is not there"
				if is {
					did = "removed"
					now = "is there"
				}

				bad = append(bad, foundAt(last.Return, checkMarked,
					"%s: the last of the blocks that changed %d %s it (operation %d), and it %s", key, item, did, last.ID, now))
			}
		}
	}

	return bad
}

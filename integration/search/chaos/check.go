package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/register"
)

// This file names all checks, and has those of deadlines and of single activation. run.check calls them after the script,
// with the history of the clients and the turns from the silos' journals. A register.Life identifies one activation. The end
// of the file measures goodput, for runSeed.

// violation is a failure of one check.
type violation struct {
	Check  check  `json:"check"`
	Detail string `json:"detail"`
	At     int64  `json:"at,omitempty"` // when it happened, by register.Now, where that is known
}

// check is what is looked at.
type check string

// The checks.
const (
	checkAnswers      check = "every call is answered within its deadline by a result or a typed error"
	checkLinear       check = "registers are linearizable"
	checkActivations  check = "turns of two activations of a grain do not overlap in a way that counts"
	checkCommits      check = "commits of an activation are not mixed with those of another"
	checkRelays       check = "calls of an activation that has a successor are not let in"
	checkSets         check = "no element of a set is lost or appears from nowhere"
	checkCounters     check = "no count is lost or made twice"
	checkTransfers    check = "transfers conserve money, and each has its effect once or not at all"
	checkConvergence  check = "replicas of variables converge"
	checkSerial       check = "transactions over lists are strictly serializable"
	checkMarked       check = "what blocks do to variables takes effect in the order in which they commit"
	checkTurns        check = "a turn with code after its block is not given up before that has run"
	checkDamage       check = "a silo whose files were changed has the right data, or says why it does not serve"
	checkRestored     check = "a silo with an older copy of its directory says why it does not serve"
	checkSilosStand   check = "no silo ends by itself, each comes back, and stops when it is asked to"
	checkClockIsSound check = "the machine's clock was not set during the run"
)

var checks = []check{
	checkAnswers, checkLinear, checkActivations, checkCommits, checkRelays, checkSets, checkCounters, checkTransfers,
	checkConvergence, checkSerial, checkMarked, checkTurns, checkDamage, checkRestored, checkSilosStand, checkClockIsSound,
}

func found(c check, format string, args ...any) violation {
	return violation{Check: c, Detail: fmt.Sprintf(format, args...)}
}

func foundAt(at int64, c check, format string, args ...any) violation {
	v := found(c, format, args...)
	v.At = at
	return v
}

// lateBy is how much later than its deadline a call may come back: what a loaded machine may take to
// schedule its goroutine. Nothing in a call may wait for longer than the deadline.
const lateBy = 500 * time.Millisecond

// answered checks that calls come back in time, with results or typed errors. The time in which the clients'
// process stood still does not count.
func answered(ops []*operation, still []stall) (bad []violation) {
	for _, o := range ops {
		within := time.Duration(o.Deadline - o.Invoke)
		took := time.Duration(o.Return - o.Invoke)
		switch {
		case o.Outcome == unanswered:
			bad = append(bad, found(checkAnswers, "operation %d (%s of %s) was not answered within %v, and not after %v", o.ID, o.Kind, o.Key, within, took))
		case o.declines() && (o.Outcome == done || o.Settled == committed):
			bad = append(bad, found(checkAnswers, "operation %d (%s of %s) has failed, and is said to have committed", o.ID, o.Kind, o.Key))
		case o.Outcome == untyped:
			bad = append(bad, found(checkAnswers, "operation %d (%s of %s): an error of no known type: %s", o.ID, o.Kind, o.Key, o.Error))
		case took-stalled(still, o.Deadline, o.Return) > within+lateBy:
			bad = append(bad, found(checkAnswers, "operation %d (%s of %s) was answered after %v, its deadline was %v (%s %s)",
				o.ID, o.Kind, o.Key, took, within, o.Outcome, o.Error))
		}
	}

	return bad
}

// activations checks that two activations of a grain never served at the same time. Messages give times relative to began.
func activations(turns []register.Turn, ops []*operation, began int64) []violation {
	taken := map[register.Op]register.Life{}
	for _, o := range ops {
		if o.Kind == register.Touch && o.Outcome == done {
			taken[o.ID] = o.Seen.By
		}
	}

	return violationsOf(checkActivations, register.CheckActivations(turns, taken, began))
}

// relays checks that calls from an outdated activation are rejected.
func relays(turns []register.Turn) []violation {
	return violationsOf(checkRelays, register.CheckRelays(turns))
}

func violationsOf(c check, all []register.Violation) (bad []violation) {
	for _, v := range all {
		bad = append(bad, violation{Check: c, Detail: v.Detail, At: v.At})
	}
	return bad
}

// commits checks the order in which writes were committed, which their sequence numbers tell: each is made
// once, and an activation that has been followed by another commits nothing more.
func commits(turns []register.Turn) (bad []violation) {
	bySeq := map[register.Key][]register.Turn{}
	for _, t := range turns {
		if t.Effective && t.Wrote {
			bySeq[t.Key] = append(bySeq[t.Key], t)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(bySeq)) {
		all := bySeq[key]
		slices.SortStableFunc(all, func(a, b register.Turn) int { return cmp.Compare(a.Seq, b.Seq) })
		over := map[register.Life]register.Turn{} // by whom each was followed
		for i := 1; i < len(all); i++ {
			a, b := all[i-1], all[i]
			if a.Seq == b.Seq {
				bad = append(bad, foundAt(b.End, checkCommits, "%s: value %d was committed twice: by %s (operation %d) and by %s (operation %d)",
					key, a.Seq, a.Life, a.Op, b.Life, b.Op))
			}

			if a.Life == b.Life {
				continue
			}

			over[a.Life] = b
			if by, again := over[b.Life]; again {
				bad = append(bad, foundAt(b.End, checkCommits, "%s: %s commits value %d (operation %d) after %s has committed value %d (operation %d)",
					key, b.Life, b.Seq, b.Op, by.Life, by.Seq, by.Op))
				delete(over, b.Life) // once is enough, until it happens again
			}
		}
	}

	return bad
}

// blame adds to violations the last fault that had begun when they happened. That is where to look first, not
// a verdict.
func blame(all []violation, began int64, faults []span) {
	for i := range all {
		v := &all[i]
		if v.At == 0 {
			continue
		}

		at := time.Duration(v.At - began)
		var last *span
		for j := range faults {
			if f := &faults[j]; f.begin <= at && (last == nil || f.begin > last.begin) {
				last = f
			}
		}

		if last != nil {
			v.Detail += fmt.Sprintf("; at %.2f s, the last fault had begun at %.2f s and ended at %.2f s: %s",
				at.Seconds(), last.begin.Seconds(), last.end.Seconds(), last.fault)
		}
	}
}

// goodput compares the rate of successful calls in the worst window with the rate before the first fault.
type goodput struct {
	Quiet   float64 `json:"quiet"` // successful operations a second, before the first fault
	Windows int     `json:"windows"`
	Worst   float64 `json:"worst"` // the least of a window's rates, divided by the quiet one
	WorstAt float64 `json:"worstAt"`
}

const (
	// window is what goodput is measured in.
	window = 5 * time.Second
	// settling is how long after a fault's end windows begin.
	settling = 10 * time.Second
	// warming is left out of the quiet time's begin.
	warming = 2 * time.Second
)

// span is a time between two moments of a run.
type span struct {
	begin, end time.Duration
	fault      string // what happened in it
}

// measureGoodput counts successes in each window, one for each second in which one may begin. began is when the
// load did, at are the faults as they really were, until is when the load ended.
func measureGoodput(ops []*operation, began int64, at []span, until time.Duration) goodput {
	rate := func(w span) float64 {
		n := 0
		for _, o := range ops {
			if r := time.Duration(o.Return - began); o.ofLoad() && o.Outcome == done && w.begin <= r && r < w.end {
				n++
			}
		}

		return float64(n) / (w.end - w.begin).Seconds()
	}

	first := until
	for _, f := range at {
		first = min(first, f.begin)
	}

	g := goodput{}
	if first <= warming {
		return g
	}

	g.Quiet = rate(span{begin: warming, end: first})
	free := func(w span) bool {
		return !slices.ContainsFunc(at, func(f span) bool { return f.begin < w.end && f.end > w.begin-settling })
	}
	for begin := first; begin+window <= until; begin += time.Second {
		w := span{begin: begin, end: begin + window}
		if g.Quiet == 0 || !free(w) {
			continue
		}

		if ratio := rate(w) / g.Quiet; g.Windows == 0 || ratio < g.Worst {
			g.Worst = ratio
			g.WorstAt = begin.Seconds()
		}

		g.Windows++
	}

	return g
}

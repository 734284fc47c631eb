package register

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Violation is something in the journals that must never happen.
type Violation struct {
	At     int64 // when it happened, by Now
	Detail string
}

func foundAt(at int64, format string, args ...any) Violation {
	return Violation{at, fmt.Sprintf(format, args...)}
}

// activePeriod is the time between the first and the last turn of an activation that counted.
type activePeriod struct {
	first, last Turn // by begin, and by end
}

func (s activePeriod) life() Life { return s.first.Life }

// CheckActivations checks that two activations of a grain never served at the same time. It compares the journals with the
// history. A plain turn counts only if its client accepted the answer. All such turns of one activation must end before the
// first one of the next activation begins. A turn lasts from before the method's first instruction until after its last.
// Taken names the activation behind each accepted answer. Messages give times relative to began.
func CheckActivations(turns []Turn, taken map[Op]Life, began int64) (bad []Violation) {
	periods := activePeriodsOf(turns, taken)
	at := func(t int64) string { return fmt.Sprintf("%.4f s", time.Duration(t-began).Seconds()) }
	for _, key := range slices.Sorted(maps.Keys(periods)) {
		all := slices.SortedFunc(maps.Values(periods[key]), func(a, b *activePeriod) int { return cmp.Compare(a.first.Start, b.first.Start) })
		for i := 1; i < len(all); i++ {
			a, b := all[i-1], all[i]
			if b.first.Start >= a.last.End {
				continue
			}

			bad = append(bad, foundAt(b.first.Start,
				"%s: %s was at work from %s to %s, %s from %s to %s; operation %d ran here from %s to %s and was taken, "+
					"operation %d ran there from %s to %s and was taken",
				key, a.life(), at(a.first.Start), at(a.last.End), b.life(), at(b.first.Start), at(b.last.End),
				a.last.Op, at(a.last.Start), at(a.last.End), b.first.Op, at(b.first.Start), at(b.first.End)))

			if a.last.End > b.last.End {
				all[i] = a // which the next may overlap too
			}
		}
	}

	return bad
}

// activePeriodsOf returns the period of each activation, by grain. Only touches whose answer a client accepted count.
func activePeriodsOf(turns []Turn, taken map[Op]Life) map[Key]map[Life]*activePeriod {
	periods := map[Key]map[Life]*activePeriod{}
	for _, t := range turns {
		if life, ok := taken[t.Op]; t.Kind != Touch || !t.Effective || !ok || life != t.Life {
			continue
		}

		of := periods[t.Key]
		if of == nil {
			of = map[Life]*activePeriod{}
			periods[t.Key] = of
		}

		s := of[t.Life]
		if s == nil {
			s = &activePeriod{t, t}
			of[t.Life] = s
		}

		if t.Start < s.first.Start {
			s.first = t
		}
		if t.End > s.last.End {
			s.last = t
		}
	}

	return periods
}

// CheckRelays checks that calls from an outdated activation are rejected. Once a register has accepted a relay from a grain's
// newer activation, it must accept none from the older one, except as withoutAbandoned says.
func CheckRelays(turns []Turn) (bad []Violation) {
	type way struct{ from, to Key }
	byWay := map[way][]Turn{}
	failed := map[Op]Turn{}
	for _, t := range turns {
		if t.Kind == Relay && !t.Effective {
			failed[t.Op] = t
		}

		if t.Kind == Take && t.Effective {
			w := way{t.From, t.Key}
			byWay[w] = append(byWay[w], t)
		}
	}

	for _, all := range byWay {
		slices.SortStableFunc(all, func(a, b Turn) int { return cmp.Compare(a.Start, b.Start) })
		all = withoutAbandoned(all, failed)
		over := map[Life]Turn{} // by whom each was followed
		for i := 1; i < len(all); i++ {
			a, b := all[i-1], all[i]
			if a.Of == b.Of {
				continue
			}

			over[a.Of] = b
			if by, again := over[b.Of]; again {
				bad = append(bad, foundAt(b.Start, "%s: takes operation %d of %s, %s, after operation %d of its successor, %s",
					b.Key, b.Op, b.From, b.Of, by.Op, by.Of))
				delete(over, b.Of) // once is enough, until it happens again
			}
		}
	}

	return bad
}

// withoutAbandoned removes the takes that fencing does not concern. A call that has timed out may run after later calls.
// Fencing tokens belong to slots, so that also holds if the caller was deactivated meanwhile, and activated again on the same
// silo. The caller's turn must have ended before the newer activation's call. failed has the relays that ended in an error.
func withoutAbandoned(takes []Turn, failed map[Op]Turn) (kept []Turn) {
	for _, t := range takes {
		if relay, ok := failed[t.Op]; ok && relay.Life == t.Of && len(kept) > 0 {
			last := kept[len(kept)-1]
			if last.Of.Silo == t.Of.Silo && last.Of.Run == t.Of.Run && last.Of.Activation > t.Of.Activation && relay.End <= last.Start {
				continue
			}
		}

		kept = append(kept, t)
	}

	return kept
}

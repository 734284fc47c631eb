//go:build !martinelli_page

package commit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Circles and seats are states, as tombstones are. So snapshots and backups have them. Only this file writes them, so they decode.
const circlesKind, seatsKind = "martinelli.circles", "martinelli.seats"

func (t Tag) stateKey(kind string) StateKey {
	return StateKey{Grain: wire.NewID(kind, hex.EncodeToString(t[:])), State: wire.PlaceState}
}

func (l *Ledger) circle(hash Tag) circle {
	stored, _ := l.states.get(hash.stateKey(circlesKind))
	c, _ := decodeCircle(stored.value)
	return c
}

func (l *Ledger) putCircle(hash Tag, c circle) {
	if key := hash.stateKey(circlesKind); c.seats == 0 {
		l.states.remove(key)
	} else {
		l.states.put(key, state{value: c.body(nil)})
	}
}

func (l *Ledger) seats(variable Tag) seats {
	stored, _ := l.states.get(variable.stateKey(seatsKind))
	s, _ := decodeSeats(stored.value)
	return s
}

// tie notes which variables a group changes.
func (l *Ledger) tie(group []Change, effects []effect) {
	var members []Tie
	for i, e := range effects {
		if id := group[i].Variable; len(e.delta) > 0 {
			members = append(members, Tie{Variable: TagOf(id), Family: FamilyOf(id.Kind())})
		}
	}
	slices.SortFunc(members, func(a, b Tie) int { return bytes.Compare(a.Variable[:], b.Variable[:]) })
	if members = slices.Compact(members); len(members) < 2 {
		return
	}
	encoded := (&Ties{All: members}).Append(nil)
	sum := sha256.Sum256(encoded)
	next := seat{circle: Tag(sum[:]), others: len(members) - 1, position: l.pos}
	l.putCircle(next.circle, circle{encoded, len(members)})
	left := map[Tag]int{}
	for _, m := range members {
		s := l.seats(m.Variable)
		for _, old := range s.add(next) {
			left[old.circle]++
		}
		l.states.put(m.Variable.stateKey(seatsKind), state{value: s.body(nil)})
	}
	for hash, n := range left { // in any order: each concerns its own state
		c := l.circle(hash)
		c.seats -= n
		l.putCircle(hash, c)
	}
}

// add replaces an earlier seat in the same circle, and returns those for which there is no room any more.
func (s *seats) add(next seat) (dropped []seat) {
	s.all = append(slices.DeleteFunc(s.all, func(old seat) bool { return old.circle == next.circle }), next)
	ties := 0
	for i, one := range slices.Backward(s.all) {
		if ties += one.others; ties > MaxTies {
			dropped, s.all, s.forgotten = s.all[:i+1], s.all[i+1:], one.position
			break
		}
	}
	return dropped
}

func (l *Ledger) ties(variable Tag) Ties {
	s := l.seats(variable)
	ties := Ties{Forgotten: s.forgotten}
	for _, one := range s.all {
		members, _ := DecodeTies(l.circle(one.circle).members)
		for _, m := range members.All {
			if m.Position = one.position; m.Variable != variable {
				ties.All = append(ties.All, m)
			}
		}
	}
	return ties
}

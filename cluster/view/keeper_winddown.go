package view

import (
	"maps"
	"slices"
)

// Before a slot moves to another silo, its target, it is sealed: no new turn starts in it. A row is the membership table's entry
// for one slot of one pool (a set of kinds that the same members host), and has the slot's fencing token. The host is the code
// that drives the Keeper, the silo's membership state machine.
//
// A sealed slot serves no calls until its last turn has ended, and background work may take long. So a slot that is to move first
// drains its background work: no such work begins there, but its grains still serve calls. The Keeper seals the slot when the
// host reports that it has waited for the work. Like a seal, this step is not cancelled if the slot's target changes meanwhile.

// WindDown asks the host to wait for the background work in rows that are to move. The host answers with WoundDown: immediately
// for the rows without such work, even if there are no such rows, and later for the others.
type WindDown struct{ Rows []Row }

// WoundDown reports that rows of a WindDown can be sealed. The rows must be exactly as they were in the WindDown.
type WoundDown struct{ Rows []Row }

func (WindDown) effect() {}
func (WoundDown) input() {}

// beginMove starts to move rows: it drains their background work if KeeperConfig.WindsDown is set, and otherwise seals them.
func (k *Keeper) beginMove(rows []Row) Effect {
	if !k.cfg.WindsDown {
		for _, row := range rows {
			k.sealed[row.Place] = &sealedSlot{row: row, releaseAskedAt: -1}
		}
		return Seal{rows}
	}

	for _, row := range rows {
		k.drainingBackground[row.Place] = row.Token
	}
	k.awaitsHost = true

	return WindDown{rows}
}

// handleWoundDown seals the rows that are still draining their background work under their tokens. The Seal has their current
// targets.
func (k *Keeper) handleWoundDown(rows []Row, out []Effect) (_ []Effect, sealsChanged bool) {
	k.awaitsHost = false

	var sealed []Row
	for _, row := range rows {
		if token, ok := k.drainingBackground[row.Place]; ok && token == row.Token {
			sealed = append(sealed, k.sealRow(k.table.pool(row.Pool), row.Slot))
		}
	}
	if len(sealed) == 0 {
		return out, false
	}

	return append(out, Seal{sealed}), true
}

// updateDrainingBackground forgets the slots that the silo no longer holds under their tokens. A slot whose pool has been split
// or merged drains its background work again in its new pools, even if it no longer has to move: the background work that this
// step has suspended resumes only after the slot's Release.
func (k *Keeper) updateDrainingBackground(old *Table, out []Effect) (_ []Effect, changed bool) {
	poolChanged := map[Place]Row{}
	for place, token := range k.drainingBackground {
		isHeld := func(row Row) bool { return row.Holder == k.member.Run && row.Token == token }
		if row, ok := k.table.Row(place); ok && isHeld(row) {
			continue
		}

		delete(k.drainingBackground, place)
		changed = true

		for _, kind := range old.Kinds(place.Pool) {
			if row, ok := k.table.OfSlot(kind, place.Slot); ok && isHeld(row) {
				poolChanged[row.Place] = row
			}
		}
	}
	if len(poolChanged) == 0 {
		return out, changed
	}

	rows := slices.SortedFunc(maps.Values(poolChanged), func(a, b Row) int { return a.Place.compare(b.Place) })

	return append(out, k.beginMove(rows)), true
}

// BeginBackground returns a *Refusal if background work must not begin under a grant, because its slot is draining such work or
// is sealed. It makes none of the other checks of [Standing.Begin].
func (s *Standing) BeginBackground(g Grant) error {
	p := s.table.kinds[g.Kind]
	if p != nil && s.IsMoving(Place{p.id, g.Slot}) {
		return s.refuse(Moving, g)
	}

	return nil
}

// IsMoving reports whether a slot is draining its background work or is sealed.
func (s *Standing) IsMoving(place Place) bool { return s.WindsDown(place) || s.sealed[place] != 0 }

// WindsDown reports whether a slot is draining its background work: it is to move, but is not sealed yet.
func (s *Standing) WindsDown(place Place) bool { return s.drainingBackground[place] != 0 }

package view

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Steer gives slots other targets. Their holders then hand them over as they do for a silo that joins. It is Outdated unless
// View is the newest view, and Unknown if a move names no pool, no active host of it, or a pool that is placed with the ledger.
// Then nothing moves.
//
// A table does not remember it: the next change of the members gives all silos the same number of slots again.
//
//pb:options append=append decode=decodeSteer
type Steer struct {
	View  uint64 `pb:"1"`
	Moves []Move `pb:"2,limit=maxMoves"`
}

// Move is the new target of one slot.
type Move struct {
	Pool uint64 `pb:"1"`
	Slot int    `pb:"2,max=Slots-1"`
	To   int    `pb:"3,max=maxListed"` // an index of the view's Members
}

const (
	// SteerFormat is the [Format] of the builds that know Steer.
	SteerFormat = 6
	maxMoves    = 4 * Slots
)

func (Steer) tag() protowire.Number { return tagSteer }

func (c *change) steer(x Steer) Outcome {
	t := c.registry.table
	// The plan fits only the view that it was made for. An earlier command of this entry may have changed that view.
	if x.View != t.Number || c.members || c.rows {
		return Outdated
	}

	pools := slices.Clone(t.pools)
	for _, m := range x.Moves {
		i := slices.Index(t.pools, t.pool(m.Pool))
		if i < 0 || m.To >= len(t.Members) || !t.Members[m.To].takes(pools[i].kinds[0]) || t.WithLedger(pools[i].kinds[0]) {
			return Unknown
		}

		if p := pools[i]; p == t.pools[i] { // still shared with the old table: copy before the first move
			rows := *p.rows
			pools[i] = &pool{p.id, p.kinds, &rows}
		}

		pools[i].rows[m.Slot].target = t.Members[m.To].seat
	}

	c.rows = true
	c.table.pools = pools
	return Done
}

// takes says whether the member may be given slots of a kind.
func (m *Member) takes(kind string) bool { return m.State == Active && m.Hosts(kind) }

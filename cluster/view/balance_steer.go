package view

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Steer is the command that rebalances slots by giving them new targets. Their holders then hand them over, as they do when a
// silo joins. The outcome is Outdated unless View is the newest view. It is Unknown if a move names an unknown pool, a silo that
// is not an active host of the pool, or a pool that is placed with the ledger. In those cases nothing moves.
//
// A table does not record that a Steer was applied, so the next membership change undoes it, and gives all silos the same number
// of slots again.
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
	To   int    `pb:"3,max=maxListed"` // an index into the view's Members
}

const (
	// SteerFormat is the [Format] of the builds that support Steer.
	SteerFormat = 6
	maxMoves    = 4 * Slots
)

func (Steer) tag() protowire.Number { return tagSteer }

// steer applies the command. A pool is a set of kinds that the same members host, and has one row for each slot. A row's holder
// is the member that serves the slot now, and its target is the member that should.
func (c *pendingView) steer(command Steer) Outcome {
	t := c.registry.table
	// The plan is valid only for the view that it was made for. An earlier command of this entry may have changed that view.
	if command.View != t.Number || c.membersChanged || c.rowsChanged {
		return Outdated
	}

	pools := slices.Clone(t.pools)
	for _, m := range command.Moves {
		i := slices.Index(t.pools, t.pool(m.Pool))
		if i < 0 || m.To >= len(t.Members) || !t.Members[m.To].canTake(pools[i].kinds[0]) || t.WithLedger(pools[i].kinds[0]) {
			return Unknown
		}

		if p := pools[i]; p == t.pools[i] { // still shared with the old table: copy before the first move
			rows := *p.rows
			pools[i] = &pool{p.id, p.kinds, &rows}
		}

		pools[i].rows[m.Slot].target = t.Members[m.To].memberNumber
	}

	c.rowsChanged = true
	c.table.pools = pools
	return Done
}

// canTake reports whether the member may be given slots of a kind.
func (m *Member) canTake(kind string) bool { return m.State == Active && m.Hosts(kind) }

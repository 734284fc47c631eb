package view

import (
	"cmp"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// StaleToken is the error for a message from an activation that has been superseded. The message must have no effect. If it was a
// call, the caller's turn must end.
type StaleToken struct {
	Grant  Grant
	Newest uint64
}

func (e *StaleToken) Error() string {
	return fmt.Sprintf("slot %d of %s: token %d is refused, token %d has been seen: the activation has a successor, its turn must end",
		e.Grant.Slot, e.Grant.Kind, e.Grant.Token, e.Newest)
}

// Fence rejects fencing tokens that are older than the newest token seen for their slot. Every component that accepts calls, replies or
// writes from grains has a Fence. It uses 32 KiB for each kind that it has seen, and is not safe for concurrent use. The zero
// Fence has seen no tokens.
type Fence struct {
	table  *Table
	raised raisedTokens
	seen   map[string]*[Slots]uint64 // by kind: tokens from grants, which may be newer than the table
	hooks  hooks
}

// Apply records a newer view. Its tokens count as seen, except for those that were raised only by a merge of pools (see
// [raisedTokens]). A pool is a set of kinds that share one array of slots.
func (f *Fence) Apply(t *Table) {
	if f.table == nil {
		f.table = t
	} else if t.Number > f.table.Number {
		f.table, f.raised = t, f.raised.advance(f.table, t)
	}
}

// Admit accepts a grant (a slot with its token) and remembers its token, or returns a *StaleToken.
func (f *Fence) Admit(g Grant) error {
	newest := f.Newest(g.Kind, g.Slot)
	if g.Token < newest && !f.hooks.skipFencing.On() && !faults.Is(faults.Epoch) {
		return &StaleToken{g, newest}
	}

	if g.Token > newest {
		f.remember(g)
	}

	return nil
}

// Newest returns the newest token seen for a slot, or 0 if there is none.
func (f *Fence) Newest(kind string, slot int) (token uint64) {
	if seen := f.seen[kind]; seen != nil {
		token = seen[slot]
	}

	if f.table != nil {
		if p := f.table.kinds[kind]; p != nil {
			// A merge of pools may have raised the row's token without a new holder. The previous token then still counts,
			// because its turns may finish (pools_raised_tokens.go).
			token = max(token, cmp.Or(f.raised.previousToken(kind, slot), p.rows[slot].token))
		}
	}

	return token
}

// maxFencedKinds limits the number of kinds whose tokens are remembered. The tokens of other kinds soon arrive with a new view.
const maxFencedKinds = 1 << 10

func (f *Fence) remember(g Grant) {
	seen := f.seen[g.Kind]
	if seen == nil {
		if len(f.seen) == maxFencedKinds {
			return
		}

		if f.seen == nil {
			f.seen = map[string]*[Slots]uint64{}
		}

		seen = new([Slots]uint64)
		f.seen[g.Kind] = seen
	}

	seen[g.Slot] = g.Token
}

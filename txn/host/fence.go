package host

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A backfill is a background pass over the stored states of a kind. It calls Fence before it lists the states of the slots that
// its silo holds. Otherwise a silo that held one of these slots earlier could still save a state that the list has missed. Each
// save reads the claim of its slot (the record with the fencing token of the slot's holder), so it fails once the claim is
// rewritten. If saved states are spread over several ledgers (commit.Router.Whole), a slot's claim is in the slot's ledger, or in
// each ledger if each grain's first call chooses its slot.

// maxClaimsPerBatch is how many claims fit into a batch, even with the longest possible name of a kind.
const maxClaimsPerBatch = 64

// Fence keeps the earlier holders of some slots of a kind from saving in the ledger, by raising the fencing tokens in the slots'
// claims (see [States]). tokens holds the new token of each slot. Fence returns when this silo's reads see everything that the
// earlier holders have saved.
func (d Directory) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	// d.Blocks is the silo's transaction coordinator.
	layout, slots := d.Blocks.Leader.Ledgers, slices.Sorted(maps.Keys(tokens))
	if !layout.Whole {
		if err := d.CatchUp(ctx); err != nil {
			return err
		}
		return d.fenceIn(ctx, 0, kind, slots, tokens)
	}

	for ledger := 1; ledger <= layout.Count; ledger++ {
		// This ensures that later reads of this ledger are not behind its current position.
		if _, err := d.Blocks.Position(ctx, ledger); err != nil {
			return err
		}

		ledgerSlots := slices.DeleteFunc(slices.Clone(slots), func(slot int) bool { return layout.OfSlot(slot) != ledger && !d.Blocks.choosesSlot(kind) })
		if err := d.fenceIn(ctx, ledger, kind, ledgerSlots, tokens); err != nil {
			return err
		}
	}

	return d.CatchUp(ctx) // for the slots that grains have chosen
}

func (d Directory) fenceIn(ctx context.Context, ledger int, kind string, slots []int, tokens map[int]uint64) error {
	for slots := range slices.Chunk(slots, maxClaimsPerBatch) {
		keys := make([]commit.StateKey, len(slots))
		for i, slot := range slots {
			keys[i] = commit.ClaimOf(kind, slot, ledger)
		}

		err := d.changeIn(ctx, ledger, keys, func(claims [][]byte) error {
			for i, claim := range claims {
				// A slot without a claim needs none: a silo checks its lease between claiming and saving. This silo's own claim
				// is left unchanged.
				if token := tokens[slots[i]]; len(claim) > 0 && tokenOf(claim) < token {
					claims[i] = binary.AppendUvarint(nil, token)
				}
			}

			return nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// changeIn is Change for any ledger.
func (d Directory) changeIn(ctx context.Context, ledger int, keys []commit.StateKey, f func(values [][]byte) error) error {
	if ledger == 0 {
		return d.Change(ctx, keys, f)
	}

	for {
		before, err := d.Blocks.readAll(ctx, ledger, keys)
		if err != nil {
			return err
		}

		reads, writes, err := diffRecords(keys, before, f)
		if len(writes) == 0 {
			return err
		}

		_, err = d.Blocks.Write(ctx, reads, writes)
		if !errors.Is(err, ErrStale) || ctx.Err() != nil {
			return err
		}
	}
}

package host

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// If a grain's ledger also holds its saved states, journals and reminders (commit.Router.Whole), the silo that serves the grain
// may have no replica of that ledger. This file reads such records at the ledger's leader. Each read sees everything that this
// coordinator has committed or read in that ledger before.

// ledgerPositions holds, for each ledger, the highest position that this coordinator has seen there. Each read sends it, and a
// leader that is behind it refuses the read.
type ledgerPositions [1 + view.MaxLedgers]atomic.Uint64

// KeeperOf returns the ledger that stores a grain's saved states (its grains.State fields), journals and reminders.
func (c *Coordinator) KeeperOf(grain wire.ID) int {
	if !c.Leader.Ledgers.Whole {
		return 0
	}
	return c.router().Of(grain)
}

// Read reads records at the leader of a ledger other than ledger 0. For r.Keys the reply may contain only the first states, but
// at least one. The leader does not confirm that it still leads, so the reply may lack what other silos have committed: see
// LoadConfirmed.
func (c *Coordinator) Read(ctx context.Context, ledger int, r link.ReadRequest) (link.ReadReply, error) {
	r.Position = c.seenPositions[ledger].Load()
	answer, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpRead, Ledger: ledger, Entry: r.Append(nil)})
	if err != nil {
		return link.ReadReply{}, err
	}

	reply, err := link.DecodeReadReply(answer.Result)
	if n := len(reply.States); err == nil && len(r.Keys) > 0 && (n == 0 || n > len(r.Keys)) {
		err = fmt.Errorf("ledger %d has answered with %d of %d states: %w", ledger, n, len(r.Keys), wire.ErrDecode)
	}

	storeMax(&c.seenPositions[ledger], reply.Position)
	return reply, err
}

// readAll returns the states with the given keys, in the same order, from a ledger other than ledger 0.
func (c *Coordinator) readAll(ctx context.Context, ledger int, keys []commit.StateKey) (all []link.Stored, _ error) {
	for len(all) < len(keys) {
		remaining := keys[len(all):]
		maxKeys := max(maxBatchBytes/link.Stored{Key: remaining[0]}.Size(), 1) // the keys are about equally long
		reply, err := c.Read(ctx, ledger, link.ReadRequest{Keys: remaining[:min(len(remaining), maxKeys)]})
		if err != nil {
			return nil, err
		}

		all = append(all, reply.States...)
	}

	return all, nil
}

// choosesSlot reports whether the grains of a kind get their slots at their first call, and not from a hash of their names. The
// grains of one slot may then be in any ledger.
func (c *Coordinator) choosesSlot(kind string) bool {
	k := c.Kinds[kind].Grain()
	return k != nil && k.ChoosesSlot()
}

// ScanSaved calls the callback each with all saved states and journals that exist in the given slots of a kind throughout the
// call. It may also pass other records. A field other than 0 asks only for that state or journal. It requires
// commit.Router.Whole.
func (c *Coordinator) ScanSaved(ctx context.Context, kind string, field uint32, slots view.SlotSet, each func(commit.StateKey, []byte)) error {
	if c.choosesSlot(kind) {
		slots = view.SlotsWhere(func(int) bool { return true })
	}

	for ledger := 1; ledger <= c.Leader.Ledgers.Count; ledger++ {
		scan := link.Scan{From: commit.StateKey{Grain: wire.NewID(kind, "")}, Slots: slots[:], Grouping: c.Kinds[kind].Grouping(), Field: field}
		for scan.From != (commit.StateKey{}) {
			bounded, cancel := link.Bounded(ctx)
			page, err := c.Read(bounded, ledger, link.ReadRequest{Scan: &scan})
			cancel()

			if err != nil {
				return err
			}

			for _, s := range page.States {
				each(s.Key, s.Value)
			}

			scan.From = page.Next
		}
	}

	return nil
}

// LoadConfirmed returns a state of a ledger other than ledger 0, with all changes that were acknowledged before the call.
func (c *Coordinator) LoadConfirmed(ctx context.Context, key commit.StateKey) ([]byte, error) {
	ledger := c.router().LedgerOf(key)
	if _, err := c.positionAfter(ctx, ledger, commit.Read{Key: key}); err != nil {
		return nil, err
	}

	all, err := c.readAll(ctx, ledger, []commit.StateKey{key})
	if err != nil {
		return nil, err
	}

	return all[0].Value, nil
}

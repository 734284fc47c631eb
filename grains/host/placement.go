package host

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The first call of some grains chooses their slot (wire.KindOptions.ChoosesSlot). The choice never changes. So leases and fencing
// tokens guard such a grain like every other one in its slot, and it moves with that slot.

// Directory keeps the slots that were chosen for grains.
type Directory interface {
	// Find returns the slot of a grain, if this silo knows it. It does not block.
	Find(id wire.ID) (slot int, ok bool)
	// Record gives the grain a slot unless it has one, and returns when Find knows the grain.
	Record(ctx context.Context, id wire.ID, slot int) error
}

// Slot returns the slot of a grain. For a kind that chooses slots, it returns the slot of the grain's hash until this silo knows
// the choice.
func (h *Host) Slot(id wire.ID) int { return h.ownership.slot(id) }

// checkGroupSupport refuses to activate a grain with //grain:group while a silo of an earlier release may look for its
// state in another ledger.
func (h *Host) checkGroupSupport(id wire.ID, kind *wire.GrainKind) error {
	if kind.Group == wire.Ungrouped || h.Format == nil || h.Format() >= view.GroupingFormat {
		return nil
	}
	return &wire.CallError{To: id, Cause: wire.ErrNotExecuted,
		Detail: "its kind has //grain:group, and a silo of the cluster has a release without groups: finish the upgrade, or remove that silo"}
}

// recordSlotTimeout limits one attempt to record a slot. The router then retries, or finds that the lease is gone.
const recordSlotTimeout = 2 * time.Second

// ensureSlot makes sure that this silo knows the slot of a grain whose kind chooses slots. If no slot is recorded, it chooses a
// slot of this silo or of the least loaded silo, and records it. It runs before every activation. The error is a *view.Refusal.
func (h *Host) ensureSlot(ctx context.Context, id wire.ID, kind *wire.GrainKind) error {
	if _, known := h.Directory.Find(id); known {
		return nil
	}
	if _, err := h.ownership.grantFor(id); err != nil && !isGrantLost(err) { // no lease
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, recordSlotTimeout)
	defer cancel()

	table := h.ownership.newestMembership()
	silo := h.Self
	if kind.LeastLoadedOf > 0 {
		silo = h.leastLoaded(ctx, table, id.Kind(), kind.LeastLoadedOf)
	}

	if err := h.Directory.Record(ctx, id, slotAt(table, id, silo)); err != nil {
		h.Logger.Debug("the slot of a grain was not recorded", "grain", id.String(), "error", err)
		return &view.Refusal{Reason: view.Unplaced, Silo: view.Run{ID: h.Self}, Kind: id.Kind(), Slot: view.Slot(id), View: table.Number}
	}

	return nil
}

// slotAt returns the first slot whose target (its intended holder) is the given silo, starting from the slot of the grain's hash.
// If there is none, it returns the slot of the hash.
func slotAt(t *view.Table, id wire.ID, silo view.SiloID) int {
	first := view.Slot(id)
	for i := range view.Slots {
		if row, ok := t.OfSlot(id.Kind(), (first+i)%view.Slots); ok && row.Target.ID == silo {
			return row.Slot
		}
	}

	return first
}

// loadTimeout is how long a silo has to report its load. A silo that takes longer counts as fully loaded.
const loadTimeout = 250 * time.Millisecond

// leastLoaded picks n hosts of a kind at random, and returns the one with the fewest activations (Mitzenmacher, The Power
// of Two Choices in Randomized Load Balancing, 2001).
func (h *Host) leastLoaded(ctx context.Context, t *view.Table, kind string, n int) view.SiloID {
	silos := slices.DeleteFunc(t.Living(), func(m view.Member) bool { return m.State != view.Active || !m.Hosts(kind) })
	if len(silos) == 0 {
		return h.Self
	}

	rand.Shuffle(len(silos), func(i, j int) { silos[i], silos[j] = silos[j], silos[i] })
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	loads := make([]uint64, min(n, len(silos)))
	var queries sync.WaitGroup
	for i := range loads {
		queries.Go(func() { loads[i] = h.loadOf(ctx, silos[i].ID) })
	}

	queries.Wait()
	return silos[slices.Index(loads, slices.Min(loads))].ID
}

// loadOf returns how many activations a silo has.
func (h *Host) loadOf(ctx context.Context, silo view.SiloID) uint64 {
	if silo == h.Self {
		return uint64(h.Len())
	}

	b, err := h.Router.Peers.With(link.ServiceLoad).Request(ctx, silo, nil)
	if load, n := binary.Uvarint(b); err == nil && n > 0 {
		return load
	}

	return math.MaxUint64
}

// ServeLoad is the handler of link.ServiceLoad.
func (h *Host) ServeLoad(context.Context, []byte) ([]byte, error) {
	if h.draining.Load() {
		return nil, errors.New("the silo is stopping")
	}
	return binary.AppendUvarint(nil, uint64(h.Len())), nil
}

package host

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A write at Majority is stored on a majority of the replicas of one epoch (a sequence of views with the same storage silos: see
// doc.go), and those silos keep their copies when they cease to be replicas. The replicas of a later epoch may all lack the write,
// because the membership replaces silos that are down without waiting for their data. A level therefore also needs a quorum of each
// earlier epoch (level.go), until the collector has fetched the writes of those epochs (level_collector.go). The history lists the
// epochs that are still needed.

// maxHistory limits the number of epochs in a history. A history only grows that long while a store stays unreachable.
const maxHistory = 64

// history records which silos may have writes at Majority that this silo lacks. It is immutable. All fields except collected are
// persisted.
type history struct {
	epochs []epoch // oldest first; the last is the current epoch
	// complete is set if no epoch is missing, and this silo has the writes from before the first epoch, for the variables of
	// which it was a replica in that epoch.
	complete bool
	// collected has the epoch in which the collector last fetched from each store.
	collected map[view.SiloID]epoch
	// upgradedAt is the number of the view with which this store had last caught up under a release without a history, or 0.
	upgradedAt uint64
}

// newHistory returns the history of a cluster before its first view.
func newHistory() *history { return &history{epochs: []epoch{{last: &view.Table{}}}, complete: true} }

func (h *history) current() epoch { return h.epochs[len(h.epochs)-1] }

// canIgnoreEarlierEpochs reports whether a quorum of the current replicas suffices for every variable of which this silo is a
// replica.
func (h *history) canIgnoreEarlierEpochs() bool { return h.complete && len(h.epochs) == 1 }

// with returns the history after the view v. Views that are replayed after a restart change nothing.
func (h *history) with(v *view.Table) *history {
	currentEpoch := h.current()
	next := *h
	if v.Number <= currentEpoch.last.Number {
		return h
	}

	// A snapshot of the membership log skips views, which may have had any storage silos. SameKeepers compares those of two views.
	skipped := v.Number > currentEpoch.last.Number+1
	if !skipped && v.SameKeepers(currentEpoch.last) {
		next.epochs = slices.Clone(h.epochs)
		next.epochs[len(h.epochs)-1].last = v
		return &next
	}

	next.epochs = appendBounded(h.epochs, epoch{v.Number, v}, maxHistory)
	if skipped || len(h.epochs) == maxHistory {
		faults.Probe("variables/history-incomplete")
		next.complete = false
		next.collected = nil
	}

	return &next
}

// hasAllUnlistedWrites reports whether this silo has the variable's writes at Majority from the epochs that the history does not
// list.
func (t target) hasAllUnlistedWrites() bool {
	h := t.placement.history
	first := h.epochs[0]
	return h.complete && (first.first == 0 || isReplica(first.last, t.kind, t.id, t.placement.self))
}

// canIgnoreEarlierEpochs reports whether earlier replicas can be ignored, because they have no writes to the variable that a level
// or a transaction needs.
func (t target) canIgnoreEarlierEpochs() bool {
	return t.placement.history.canIgnoreEarlierEpochs() && t.hasAllUnlistedWrites()
}

// completeBefore returns a view number such that this silo has all writes to the variable at Majority from before that view's
// epoch. It is 0 if there is no such view, and in the replies of earlier releases.
func (t target) completeBefore() uint64 {
	if !t.hasAllUnlistedWrites() {
		return 0
	}
	return t.placement.history.epochs[0].last.Number
}

// coversUnlistedEpochs reports whether a silo with the given completeBefore has the writes from the epochs that this history does
// not list.
func (h *history) coversUnlistedEpochs(completeBefore uint64) bool {
	return h.complete && completeBefore >= h.epochs[0].first
}

// hasCollected reports whether this silo has fetched the state of the variable that a store had when the view with the given
// number began.
func (t target) hasCollected(store view.SiloID, number uint64) bool {
	e, ok := t.placement.history.collected[store]
	return ok && e.first >= number && isReplica(e.last, t.kind, t.id, t.placement.self)
}

// countNotPulled counts the members that this silo has neither just pulled from, nor collected from since the view with the number
// since.
func (t target) countNotPulled(members []view.Member, pulledFrom []view.SiloID, since uint64) (n int) {
	for _, m := range members {
		if !slices.Contains(pulledFrom, m.ID) && !t.hasCollected(m.ID, since) {
			n++
		}
	}

	return n
}

// hasEarlierWrites reports whether this silo has every write to a variable that succeeded at Majority before the current epoch.
// The level All also needs the writes at One, which only a single replica may have. pulledFrom lists this silo and the silos from
// which it has just fetched the variable. completeBefore is the highest result of target.completeBefore at those silos.
func (t target) hasEarlierWrites(level wire.Level, pulledFrom []view.SiloID, completeBefore uint64) bool {
	epochs := t.placement.history.epochs
	for i, e := range epochs[:len(epochs)-1] {
		replicas := e.last.Replicas(t.id, t.kind.Replicas)
		if n := t.countNotPulled(replicas, pulledFrom, epochs[i+1].first); n > len(replicas)/2 || n > 0 && level == wire.All {
			return false
		}
	}

	if t.placement.history.coversUnlistedEpochs(completeBefore) || t.hasAllUnlistedWrites() {
		return true
	}

	// The replicas of the epochs that the history does not list are unknown. Any store may have the only copy of a write, because
	// it was the only silo, or because the other silo with a copy has handed over to it. Retired stores (Config.Retired) count too,
	// because they may have handed over to a store after the collector fetched from it.
	return t.countNotPulled(t.placement.view.Members, pulledFrom, epochs[0].first) == 0
}

// append encodes a history. Each epoch is the number of its first view, the ids of the storage silos that are not active in
// its last view, and the storage silos of that view.
//
//pb:message History - 1=complete,type=bool 2=first,type=[]uint64 3=keepers,type=[]Keepers 4=upgradedAt,type=uint64 5=inactive,type=[]string
func (h *history) append(b []byte) []byte {
	b = wire.AppendUint(wire.AppendBool(b, 1, h.complete), 4, h.upgradedAt)
	for _, e := range h.epochs {
		b = wire.AppendUint(b, 2, e.first)
		for _, m := range e.last.Keepers() {
			if m.State != view.Active {
				b = wire.AppendString(b, 5, string(m.ID))
			}
		}

		b = wire.AppendElement(b, 3, e.last, appendStorageSilos)
	}

	return b
}

func decodeHistory(b []byte) (*history, error) {
	h := &history{}
	var first uint64
	var inactive []string
	err := wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			h.complete, err = f.Bool()
		case 2:
			first, err = f.Uint()
		case 3:
			var last *view.Table
			last, err = wire.DecodeMessage(f, func(b []byte) (*view.Table, error) {
				number, members, err := decodeStorageSilos(b)
				for i, m := range members {
					if slices.Contains(inactive, string(m.ID)) {
						members[i].State = view.Leaving
					}
				}

				// view.Frozen builds a static view from a list of members.
				return view.Frozen(number, nil, members...), err
			})

			h.epochs = append(h.epochs, epoch{first, last})
			inactive = nil
		case 4:
			h.upgradedAt, err = f.Uint()
		case 5:
			var id string
			id, err = f.String()
			inactive = append(inactive, id)
		}

		return err
	})
	if err == nil && len(h.epochs) == 0 {
		err = errors.New("the history has no epoch")
	}

	return h, err
}

// history returns the stored history. A release that does not know this record leaves it unchanged, so the views that such a
// release has seen are later replayed, or count as skipped. storageSilos is the stored list of storage silos.
func (s *store) history(storageSilos *view.Table) (*history, error) {
	b, closer, err := s.db.Get(historyKey)
	if errors.Is(err, pebble.ErrNotFound) {
		h := newHistory()
		h.upgradedAt = storageSilos.Number
		return h, nil
	}

	var h *history
	if err == nil {
		defer closer.Close()
		h, err = decodeHistory(b)
	}

	if err != nil {
		return nil, &StoreError{Dir: s.dir, What: "cannot read the earlier replicas of variables", Err: err}
	}

	return h, nil
}

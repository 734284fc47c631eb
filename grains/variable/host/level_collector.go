package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// After each change of the storage silos, which begins a new epoch (see doc.go), the collector fetches from every store the changes
// to this silo's variables that are missing here. It uses the same requests as a new replica (catchup.go), so a store answers only
// once it knows the current epoch. From then on, that store is not counted towards any write of an earlier epoch. When all stores
// have answered, this silo has all writes of earlier epochs, and drops those epochs from its history (level_history.go). A store that
// is down delays this until it returns or is retired, which means that it has handed its variables over or was removed. Nothing waits
// for the collector: until it has finished, reads and writes with a level just ask more silos.

// maxCollectDelay is the longest time between two attempts to fetch from a store.
const maxCollectDelay = time.Second

// collector fetches the writes of earlier epochs, so that the history can drop those epochs.
type collector struct {
	cfg       *Config
	placement *placementPointer
	placer    *placer
	catchUp   *catchUp
}

// HasData reports whether a member may have writes that no other member has, whether it is up or not. See Config.Retired.
func (h *Host) HasData(m view.Member) bool { return h.cfg.hasData(m) }

func (c *Config) hasData(m view.Member) bool { return m.Alive() || c.Retired == nil || !c.Retired(m) }

// storesWithData returns the members for which hasData holds.
func (c *Config) storesWithData(v *view.Table) []view.Member {
	return slices.DeleteFunc(slices.Clone(v.Members), func(m view.Member) bool { return !c.hasData(m) })
}

// run collects whenever earlier epochs cannot be ignored yet, until ctx ends.
func (co *collector) run(ctx context.Context) {
	for ctx.Err() == nil && !co.cfg.hooks.ignoreGuarantees.On() {
		// Keeps reports whether this silo is a storage silo. Catching up has priority, because callers wait for it.
		placement := co.placement.Load()
		own, _ := memberOf(placement.view, placement.self)
		if own.Incarnation == co.cfg.Incarnation && own.Keeps() && len(placement.placementChanges) == 0 && !placement.history.canIgnoreEarlierEpochs() {
			co.collect(ctx, placement)
			continue
		}

		select {
		case <-ctx.Done():
		case <-co.placer.placementChanged:
		}
	}
}

// collect fetches from all stores, and then drops the earlier epochs from the history. It gives up if the epoch ends. It also
// gives up if a store is retired meanwhile, because that store may have handed its writes to a store that has already answered.
func (co *collector) collect(ctx context.Context, p *placement) {
	var fetches sync.WaitGroup
	defer fetches.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	currentEpoch := p.history.current()
	stores := co.cfg.storesWithData(p.view)
	fetched := make(chan view.SiloID, len(stores)) // room for one result per store, so that no sender blocks
	for _, m := range stores {
		fetches.Go(func() {
			if m.ID == p.self || co.fetchFrom(ctx, m.ID, currentEpoch) {
				fetched <- m.ID
			}
		})
	}

	sameStore := func(a, b view.Member) bool { return a.ID == b.ID }
	for remaining := len(stores); remaining > 0; {
		co.cfg.Views.Lull.Await(ctx.Done()) // pauses while a test skips idle time
		select {
		case <-ctx.Done():
			return
		case store := <-fetched:
			remaining--
			co.placer.noteCollected(store, currentEpoch, remaining == 0)
		case <-co.placer.placementChanged:
		case <-time.After(maxCollectDelay): // retiring a store creates no new view, so poll
		}

		latest := co.placement.Load()
		if !latest.inEpoch(currentEpoch) || !slices.EqualFunc(stores, co.cfg.storesWithData(latest.view), sameStore) {
			return
		}
	}
}

// fetchFrom fetches from a store all variables of which this silo is a replica in an epoch. It returns false if ctx ends first.
func (co *collector) fetchFrom(ctx context.Context, store view.SiloID, e epoch) bool {
	change := &placementChange{from: &view.Table{}, to: e.last} // as if this silo had kept nothing before
	for delay := catchUpInterval; ; delay = backoff.Next(delay, maxCollectDelay) {
		if isUp(co.placement.Load().view, store) {
			if _, err := co.catchUp.fetchFrom(ctx, change, store); err != nil {
				co.cfg.Logger.Debug("variable: collecting earlier writes", "silo", string(store), "error", err)
			}
		}

		if change.hasFetchedAll(store) {
			return true
		}
		if !backoff.Sleep(ctx, delay) {
			return false
		}

		co.cfg.Views.Lull.Await(ctx.Done()) // pauses while a test skips idle time
	}
}

// noteCollected records that the collector has fetched from a store in an epoch. After the last store, it drops the earlier epochs
// from the history.
func (pl *placer) noteCollected(store view.SiloID, e epoch, isLast bool) {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()

	next := *pl.placement.Load()
	if !next.inEpoch(e) {
		return
	}

	h := *next.history
	if isLast {
		h = history{epochs: []epoch{h.current()}, complete: true}
		pl.storeHistory(&h, true)
	} else {
		h.collected = map[view.SiloID]epoch{}
		maps.Copy(h.collected, next.history.collected)
		h.collected[store] = e
	}

	next.history = &h
	pl.placement.Store(&next)
}

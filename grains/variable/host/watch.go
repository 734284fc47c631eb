package host

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Code on this silo, such as the sources of a dataflow graph, observes variables in two ways. A watcher is called with each novelty
// (the part of a delta that was new to the state) that becomes durable. Snapshot, Names, Hashes and Keys return the existing data.

// change is a novelty that became durable here.
type change struct {
	id      wire.ID
	novelty []byte
}

type watcher struct {
	match func(wire.ID) bool
	f     func(id wire.ID, novelty []byte)
}

// watchers holds the callbacks that Host.Watch has registered.
type watchers struct {
	mu  sync.Mutex
	all []*watcher // replaced, never modified
}

func (w *watchers) any() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) > 0
}

func (w *watchers) notify(changed []change) {
	if len(changed) == 0 {
		return
	}

	w.mu.Lock()
	all := w.all
	w.mu.Unlock()

	for _, c := range changed {
		for _, entry := range all {
			if entry.match(c.id) {
				entry.f(c.id, c.novelty)
			}
		}
	}
}

// Watch calls f with every novelty that becomes durable on this silo in a matching variable. That includes both local and
// received writes, and the novelty is exactly what was joined. Calls are made one at a time, and the novelties of each variable
// arrive in the order in which they became durable. All writers wait for the calls, so both functions must return quickly and
// must not wait for the host. A writer is answered after the watchers have been called. A call that has already begun may
// continue after cancel returns. f must not modify the novelty, which may be the variable's state. The novelty is nil if the
// variable was deleted, and no further call for it follows.
func (h *Host) Watch(match func(wire.ID) bool, f func(id wire.ID, novelty []byte)) (cancel func()) {
	return h.watchers.add(match, f)
}

// add implements Host.Watch.
func (w *watchers) add(match func(wire.ID) bool, f func(id wire.ID, novelty []byte)) (cancel func()) {
	added := &watcher{match, f}
	w.mu.Lock()
	defer w.mu.Unlock()

	w.all = append(slices.Clone(w.all), added)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.all = slices.DeleteFunc(slices.Clone(w.all), func(x *watcher) bool { return x == added })
	}
}

// Snapshot calls each with the state of every variable of the kind that is here. A watcher that was registered before the
// call gets every change that the snapshot lacks, and perhaps some that it has. each must not call the host.
func (h *Host) Snapshot(kind string, each func(id wire.ID, state []byte)) error {
	// This only checks whether any variable was unloaded from memory, and so has a stub. If so, the whole kind is read from the store
	// in one pass, instead of each variable separately.
	unloaded := false
	all := h.table.withStubs(kind, "", func([]byte, stub) bool {
		unloaded = true
		return false
	}, func() []*variable { return h.table.sortedOf(kind) })

	if unloaded {
		return h.snapshotStored(kind, each)
	}

	for _, v := range all {
		if v.Hash() != 0 {
			each(v.id, v.State())
		}
	}

	return nil
}

// snapshotStored implements Snapshot with one pass through the store.
func (h *Host) snapshotStored(kind string, each func(id wire.ID, state []byte)) error {
	l := h.cfg.Kinds[kind].Variable().Lattice
	keyPrefix := prefix(wire.NewID(kind, ""))
	keyPrefix = keyPrefix[:len(keyPrefix)-1] // without the length of the key

	if err := h.Durable(h.lifetime.ctx); err != nil { // the deltas of transactions may not be in the store yet
		return err
	}

	return storeOf(h.store).whileOpen(func() error {
		snapshot := storeOf(h.store).db.NewSnapshot()
		defer snapshot.Close()

		if err := h.Durable(h.lifetime.ctx); err != nil { // a batch is visible in the store before its fsync
			return err
		}

		return storeOf(h.store).variables(snapshot, keyPrefix, func(wire.ID) wire.Lattice { return l }, func(v *variable) error {
			each(v.id, v.State())
			return h.lifetime.ctx.Err()
		})
	})
}

// Names calls each with the name of every variable of the kind that is here, as Snapshot does. It reads no state.
func (h *Host) Names(kind string, each func(wire.ID)) {
	for i := range hashListing.items(hashListing.find(h.table, request{kind: kind}, math.MaxInt)) {
		each(wire.NewID(kind, i.key))
	}
}

// Hashes returns the hashes of the variables of a kind that this silo holds, by key. Variables that were never written are
// omitted.
func (h *Host) Hashes(kind string) map[string]uint64 {
	hashes := map[string]uint64{}
	h.lister.listHere(kind, hashListing, func(i item) { hashes[i.key] = i.hash })
	return hashes
}

// Keys returns the sorted keys of a family's variables that are non-empty at any silo that is up. It asks all those silos. If a
// silo is up but does not answer, Keys returns its error, unless the other silos cover all variables that it may hold.
func (h *Host) Keys(ctx context.Context, family string) ([]string, error) {
	k, err := kindOf(h.cfg.Kinds, family)
	if err == nil {
		err = h.awaitRegion(ctx, k, wire.NewID(family, ""), guarantees{stamps: wire.ConsistencyOf(ctx).Session.RegionStamps()})
	}
	if err != nil {
		return nil, err
	}

	here := func(r request) ([]string, error) {
		if err := h.awaitListing(ctx, r); err != nil {
			return nil, err
		}

		return h.lister.keysHere(family), nil
	}

	var keys []string
	err = h.afterCause(ctx, wire.NewID(family, ""), causeOf(ctx), func(cause uint64) (err error) {
		keys, err = h.remote.keys(ctx, family, h.cfg.Self, cause, here)
		return err
	})
	if process := wire.ConsistencyOf(ctx).Process; err == nil && process != nil {
		return h.keysForProcess(ctx, family, keys, process.CatchUp)
	}

	return keys, err
}

// awaitListing waits briefly for the commits that a request for keys refers to. It fails if this silo may lack a required commit
// to a variable for which the requester counts it as a replica.
func (h *Host) awaitListing(ctx context.Context, r request) error {
	if !h.position.await(ctx, r.required) || r.required > 0 && h.lister.mayLackCommits(r) {
		return h.cfg.staleError(ctx, wire.NewID(r.kind, ""))
	}

	h.position.await(ctx, r.applied)

	return nil
}

// RemoteHashes returns the result of Hashes at the given silo.
func (h *Host) RemoteHashes(ctx context.Context, silo view.SiloID, kind string) (map[string]uint64, error) {
	if silo == h.cfg.Self {
		if _, err := kindOf(h.cfg.Kinds, kind); err != nil {
			return nil, fmt.Errorf("silo %s: %w", silo, err)
		}
		return h.Hashes(kind), nil
	}

	return h.remote.RemoteHashes(ctx, silo, kind)
}

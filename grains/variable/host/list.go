package host

import (
	"iter"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A listing enumerates the keys or hashes of the variables of one kind. Listings are used by Family.Keys, catching up, the
// handover and audits. A listing merges two sorted sources, the variables in memory and the summaries (stubs) of those that were
// evicted from memory (table_stubs.go), so it reads nothing from the store. Other nodes receive a listing in pages, and each request
// carries the last key that was received.

// listingSpec selects the variables of a kind that a listing includes, and whether it has only their keys or also their hashes.
type listingSpec struct {
	itemOf  func(*variable) (i item, isListed bool)
	hashes  bool               // if false, only non-empty variables are listed
	include func(wire.ID) bool // filters the variables; nil accepts all
}

var (
	// hashListing lists the hashes of all variables that were ever written.
	hashListing = listingSpec{hashes: true, itemOf: func(v *variable) (item, bool) {
		hash := v.Hash()
		return item{key: v.id.Key(), hash: hash}, hash != 0
	}}
	// keyListing lists the keys of the non-empty variables.
	keyListing = listingSpec{itemOf: func(v *variable) (item, bool) { return item{key: v.id.Key()}, !v.empty() }}
)

// lister lists the keys and hashes of the variables that this silo keeps. The table may have others too, which are stale.
type lister struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	position  *position
	remote    *Client
	handover  *handover
}

// filterHeld returns a filter that accepts the variables of a kind that this silo currently holds, or nil if it holds all. The
// filter rejects copies from a time when the silo followed the kind (follow.go), because those are no longer kept up to date.
func (ls *lister) filterHeld(k *wire.VariableKind, kind string) func(wire.ID) bool {
	placement := ls.placement.Load()
	if placement.isReplicaOfAll(ls.cfg.Self, k, kind) {
		return nil
	}
	return func(id wire.ID) bool { return placement.holds(k, id) }
}

// restrictToHeld restricts a listing to the variables that this silo holds. If includeHandovers is set, the listing also has the
// variables that the silo is still handing over, and those that it receives from leaving silos, because their replicas may lack
// them.
func (ls *lister) restrictToHeld(l listingSpec, k *wire.VariableKind, kind string, includeHandovers bool) listingSpec {
	filter := ls.filterHeld(k, kind)
	l.include = filter
	if filter == nil || !includeHandovers {
		return l
	}

	placement := ls.placement.Load()
	before := ls.handover.handedOver.Load()
	anyLeaving := placement.view != nil && slices.ContainsFunc(placement.view.Members, func(m view.Member) bool { return m.State == view.Leaving })

	// isStandby reports whether this silo keeps a variable in place of replicas that are not active.
	l.include = func(id wire.ID) bool {
		return filter(id) || isReplica(before, k, id, ls.cfg.Self) || anyLeaving && placement.isStandby(id)
	}

	return l
}

// listHere calls each with the listing's item for every variable of a kind that this silo holds, in key order.
func (ls *lister) listHere(kind string, l listingSpec, each func(item)) {
	if k := ls.cfg.Kinds[kind].Variable(); k != nil {
		// A listing of keys includes the variables that are being handed over. A listing of hashes does not.
		l = ls.restrictToHeld(l, k, kind, !l.hashes)
		for i := range l.items(l.find(ls.table, request{kind: kind}, math.MaxInt)) {
			each(i)
		}
	}
}

// keysHere returns the sorted keys of the non-empty variables that this silo holds.
func (ls *lister) keysHere(kind string) (keys []string) {
	ls.listHere(kind, keyListing, func(i item) { keys = append(keys, i.key) })
	return keys
}

// find returns the candidates for one page of the listing: the variables in memory, and the items of the unloaded ones. It returns
// no more items than fit into a message of limit bytes. If r.resumed is set, both results begin after r.key.
func (l listingSpec) find(t *table, r request, limit int) (loaded []*variable, unloaded []item) {
	all := func() []*variable {
		if r.resumed {
			return t.after(r.kind, r.key)
		}
		return t.sortedOf(r.kind)
	}

	size := 0
	loaded = t.withStubs(r.kind, r.key, func(key []byte, s stub) bool {
		if !l.hashes && !s.nonEmpty {
			return true
		}

		i := item{key: string(key)}
		if l.hashes {
			i.hash = s.hash
		}

		if r.resumed && i.key == r.key || l.include != nil && !l.include(wire.NewID(r.kind, i.key)) {
			return true
		}

		unloaded = append(unloaded, i)
		size += i.size()
		return size <= limit
	}, all)

	return loaded, unloaded
}

// items merges the two results of find in key order. A variable that is in both is yielded once.
func (l listingSpec) items(loaded []*variable, unloaded []item) iter.Seq[item] {
	return func(yield func(item) bool) {
		for _, v := range loaded {
			if l.include != nil && !l.include(v.id) {
				continue
			}

			i, included := l.itemOf(v)
			if !included {
				continue
			}

			for ; len(unloaded) > 0 && unloaded[0].key <= i.key; unloaded = unloaded[1:] {
				if unloaded[0].key < i.key && !yield(unloaded[0]) {
					return
				}
			}

			if !yield(i) {
				return
			}
		}

		for _, i := range unloaded {
			if !yield(i) {
				return
			}
		}
	}
}

// page returns a reply with as many variables of a kind as fit into a message, starting after the last key in the request.
func (l listingSpec) page(t *table, r request, limit int) reply {
	loaded, unloaded := l.find(t, r, limit)
	var answer reply
	size := messageOverhead
	for i := range l.items(loaded, unloaded) {
		size += i.size()
		if size > limit && len(answer.items) > 0 {
			answer.more = true
			break
		}

		if answer.items == nil { // assume that the other items have about the same size
			answer.items = make(page, 0, min((len(loaded)+len(unloaded))*i.size(), limit))
		}

		answer.items = answer.items.with(i)
	}

	return answer
}

// appendDoubling is append for long slices. The built-in append grows them by a quarter, and so allocates five times their final
// size in total.
func appendDoubling[E any](all []E, e E) []E {
	if len(all) == cap(all) {
		all = append(make([]E, 0, max(16, 2*len(all))), all...)
	}
	return append(all, e)
}

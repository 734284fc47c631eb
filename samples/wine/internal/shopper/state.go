package shopper

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// State is all that a page shows.
type State struct {
	edge.Status
	// Complete reports whether the device has everything that it needs to work offline. Before that, lists may be missing.
	Complete        bool
	Favorites, Recs []wine.WineID // sorted
	Photos          []Photo       // sorted by id
	Orders          []wine.Order  // newest first
	// Wallet is as it was last read, or nil. It is transactional, so the device keeps no copy across a restart.
	Wallet   *wine.Wallet
	Refusals []Refusal
	List     *List    // nil if the customer shares none
	Friends  []string // the other customers who are connected
}

// Photo is a photograph of the customer.
type Photo struct {
	ID       wine.PhotoID
	Here     bool          // whether Shopper.JPEG can return it
	Waiting  bool          // whether it is waiting to be uploaded
	Rejected string        // why the shop has rejected it
	Verdict  *wine.Verdict // nil until there is one
}

// Refusal is a change that the silos have not applied.
type Refusal struct {
	Reason string
	Wines  []wine.WineID // the favourites that it added
}

// State returns what the device has now. It never waits for a silo.
func (s *Shopper) State(ctx context.Context) State {
	n := s.node
	u := s.user
	state := State{Status: n.Status(), List: s.sharedList(ctx), Friends: n.Friends()}

	s.mu.Lock()
	state.Complete = s.complete
	state.Wallet = s.wallet
	s.mu.Unlock()

	state.Favorites = slices.Sorted(elements(ctx, n, wine.Favorites.At(n, u)))
	state.Recs = slices.Sorted(elements(ctx, n, wine.Recs.At(n, u)))
	state.Orders = slices.SortedFunc(elements(ctx, n, wine.Orders.At(n, u)), func(a, b wine.Order) int {
		return cmp.Or(cmp.Compare(len(b.ID), len(a.ID)), cmp.Compare(b.ID, a.ID)) // ids end with a number
	})
	state.Photos = s.photos(ctx)

	for _, r := range n.Refused() {
		refusal := Refusal{Reason: r.Error()}
		if favorites := wine.Favorites.At(r, u); favorites.ID() == r.Variable {
			if added, err := favorites.All(ctx); err == nil {
				refusal.Wines = slices.Sorted(added)
			}
		}

		state.Refusals = append(state.Refusals, refusal)
	}

	return state
}

func (s *Shopper) photos(ctx context.Context) (all []Photo) {
	entries := s.album.all()
	for id := range elements(ctx, s.node, wine.Photos.At(s.node, s.user)) {
		if _, here := entries[id]; !here {
			entries[id] = entry{}
		}
	}

	verdicts := wine.Verdicts.At(s.node, s.user)
	for _, id := range slices.Sorted(maps.Keys(entries)) {
		e := entries[id]
		p := Photo{ID: id, Here: e.stage != 0 && e.stage != rejected, Waiting: e.stage == waiting}
		if e.stage == rejected {
			p.Rejected = string(e.data)
		}

		if holds(s.node, verdicts) {
			if v, found, err := verdicts.Get(ctx, id); err == nil && found {
				p.Verdict = &v
				p.Waiting = false
			}
		}

		all = append(all, p)
	}

	return all
}

// holds reports whether the node holds a variable, so that it can be read immediately. Reading any other variable waits for a
// silo.
func holds(n *edge.Node, h edge.Holdable) bool { return slices.Contains(n.Held(), h.ID()) }

// elements returns the elements of a set, or none if the node does not hold it.
func elements[E any](ctx context.Context, n *edge.Node, set interface {
	edge.Holdable
	All(context.Context) (iter.Seq[E], error)
}) iter.Seq[E] {
	if holds(n, set) {
		if all, err := set.All(ctx); err == nil {
			return all
		}
	}

	return func(func(E) bool) {}
}

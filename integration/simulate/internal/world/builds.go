package world

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/catalog/branch"
	catalog1 "github.com/martinelli-go/martinelli/integration/simulate/internal/catalog/first"
	catalog2 "github.com/martinelli-go/martinelli/integration/simulate/internal/catalog/second"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// build is one build of the catalog, whose variables are global. A build that adds a field to the items writes the item's id there.
type build struct {
	name    string
	kinds   func() []grains.Kind
	setItem func(ctx context.Context, p variable.Place, id int64) error
	// items returns the added field of each item, or 0 if the build has none.
	items func(ctx context.Context, p variable.Place) (map[int64]int64, error)
}

var (
	firstBuild = newBuild("first", catalog1.Grains, catalog1.Items,
		func(id int64) catalog1.Item { return catalog1.Item{ID: id} }, func(catalog1.Item) int64 { return 0 })
	secondBuild = newBuild("second", catalog2.Grains, catalog2.Items,
		func(id int64) catalog2.Item { return catalog2.Item{ID: id, Cents: id} }, func(i catalog2.Item) int64 { return i.Cents })
	branchBuild = newBuild("branch", branch.Grains, branch.Items,
		func(id int64) branch.Item { return branch.Item{ID: id, Stock: id} }, func(i branch.Item) int64 { return i.Stock })
)

func newBuild[I any](name string, kinds func() []grains.Kind,
	items variable.Var[*variable.MapHandle[int64, I]], item func(id int64) I, added func(I) int64) *build {
	return &build{
		name: name, kinds: kinds,
		setItem: func(ctx context.Context, p variable.Place, id int64) error { return items.On(p).Set(ctx, id, item(id)) },
		items: func(ctx context.Context, p variable.Place) (map[int64]int64, error) {
			all, err := items.On(p).All(ctx)
			if err != nil {
				return nil, err
			}

			fields := map[int64]int64{}
			for id, value := range all {
				fields[id] = added(value)
			}

			return fields, nil
		},
	}
}

// newTags returns the CRDT field that only the second build has.
func (w *world) newTags() *collection {
	return &collection{
		w: w, name: "the tags of the catalog",
		add: func(ctx context.Context, p variable.Place, id int64) error {
			return catalog2.Cards.On(p).Mutate(ctx, func(card *catalog2.Card, as *crdt.Minter) (*catalog2.Card, error) {
				return &catalog2.Card{Tags: card.Tags.Add(as, id)}, nil
			})
		},
		read: func(ctx context.Context, p variable.Place) (ids []int64, _ error) {
			err := catalog2.Cards.On(p).Read(ctx, func(card *catalog2.Card) { ids = slices.Sorted(card.Tags.All()) })
			return ids, err
		},
	}
}

func (w *world) hasConflict() bool {
	return w.inRegions("region-builds") && w.plan.On("region-conflict")
}

// clientBuild returns the build of clients and of a restored cluster, or nil. Silos do not know the schemas of clients, so with a
// conflict those have the build that both sides derive from.
func (w *world) clientBuild() *build {
	switch {
	case w.hasConflict():
		return firstBuild
	case w.inRegions("region-builds"):
		return secondBuild
	}

	return nil
}

func (w *world) buildAt(p variable.Place) *build {
	if b, isSilo := w.builds.Load(p); isSilo {
		return b.(*build)
	}
	return w.clientBuild()
}

// newerBuild returns the build to which a site upgrades. With a conflict, that of the last site is the branch.
func (s *site) newerBuild() *build {
	if s.w.hasConflict() && s == s.w.sites[len(s.w.sites)-1] {
		return branchBuild
	}
	return secondBuild
}

// setBuild chooses the build of the processes that start from now on.
func (s *site) setBuild(b *build) {
	s.w.note("* the region %s deploys the build %s", s.name, b.name)
	if b == secondBuild {
		s.everSecond.Store(true)
	}
	s.build.Store(b)
}

// refusesDeployment reports whether a silo has ended for one of the documented reasons to refuse a build. The administrator then
// goes back to the previous build, as the error advises. A silo must be able to restart with the build that it had.
func (n *node) refusesDeployment(p *process, err error) bool {
	switch {
	case p.build == firstBuild && n.site.everSecond.Load() && errors.As(err, new(*commit.Unknown)): // The ledger has a tag.
		n.site.setBuild(secondBuild)
	case n.w.hasConflict() && p.build != firstBuild && p.build != n.servedWith && errors.As(err, new(*silo.WrongBuild)):
		n.site.setBuild(firstBuild)
	default:
		return false
	}

	return true
}

// rollOut restarts one silo that has another build than the site's, if all silos serve. It returns nil when none is left.
func (s *site) rollOut(ctx context.Context) error {
	if err := s.allServe(ctx); err != nil {
		return err
	}

	for _, n := range s.nodes() {
		if p := n.serving.Load(); p == nil || p.build != s.build.Load() {
			n.tell(order{how: gracefully, timeout: shutdownTimeout})
			return fmt.Errorf("%s has yet to restart", n.addr)
		}
	}

	return nil
}

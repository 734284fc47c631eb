package protocol

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/partial"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// purge is the moment at which whole silos would have replaced their files.
type purge struct {
	erasures commit.Vector
	after    uint64 // the files have only the state at this position of the ledger, and later entries
}

// lead does the periodic work of a process while it leads. Its errors only delay that work.
func (w *world) lead(p *linked.Process) {
	hasShared := false

	for backoff.Sleep(p.Context(), 100*time.Millisecond+model.UpTo(200*time.Millisecond)) {
		p.Logins.NoteActivity()
		if !p.Log.IsLeader() {
			continue
		}

		hasShared = hasShared || at(p, w.shareLogins) == nil
		_ = at(p, w.confirmErasures)
	}
}

// shareLogins publishes the principals that the first region had before it was linked. It stands for operations.ShareLogins.
func (w *world) shareLogins(ctx context.Context, p *linked.Process) error {
	err := p.Regions.Begin(ctx, partial.LoginsKind)
	if err != nil {
		return err
	}
	if !p.Regions.Has(partial.LoginsKind) || !p.Regions.ServesNow(partial.LoginsKind) || !p.Regions.IsCaughtUp() {
		return fmt.Errorf("%v cannot share its logins yet", p.Run)
	}

	shared, err := p.Logins.Open(ctx)
	if err == nil && !shared.HasKey() {
		err = shared.StoreKey(ctx)
	}
	if err != nil {
		return err
	}

	for _, person := range w.unlinkedIn(p.Cluster) {
		if shared.HasPublished(p.Cluster.Region.Name) {
			break
		}

		w.hold(model.Pick(0, 500*time.Millisecond)) // A ledger may have many subjects.

		hasEnded, err := w.dropIfEnded(ctx, p, shared, person)
		if err == nil && !hasEnded {
			_, err = shared.Publish(ctx, person.subject, person.unlinked)
		}
		if err != nil {
			return err
		}
	}

	return shared.NotePublished(ctx, p.Cluster.Region.Name, 0, 0)
}

// dropIfEnded drops the random principal of a person in the first region, if any region has erased it. It stands for the function
// of that name in package operations.
func (w *world) dropIfEnded(ctx context.Context, p *linked.Process, shared partial.SharedLogins, person *person) (hasEnded bool, _ error) {
	w.mu.Lock()
	state := w.clusters[p.Cluster]
	isDropped := slices.Contains(state.dropped, person)
	w.mu.Unlock()

	if isDropped {
		return true, nil
	}

	hasEnded, err := shared.HasEnded(ctx, person.unlinked)
	if err != nil || !hasEnded {
		return false, err
	}

	how, err := shared.PrepareDrop(ctx, person.subject, person.unlinked, 0)
	if err != nil {
		return false, err
	}
	w.Note("%v drops %s: %+v", p.Run, person.unlinked, how)

	w.mu.Lock()
	defer w.mu.Unlock()
	state.dropped = append(state.dropped, person)

	return true, nil
}

// unlinkedIn returns the people to whom a cluster has given a principal before it was linked.
func (w *world) unlinkedIn(c *linked.Cluster) []*person {
	return slices.DeleteFunc(slices.Clone(w.allPeople()), func(p *person) bool { return p.unlinked == "" || c.Region != w.Regions()[0] })
}

// dropErasedLogins stands for the function of that name in package operations.
func (w *world) dropErasedLogins(ctx context.Context, p *linked.Process) error {
	ctx = variable.WithLevel(ctx, variable.Majority)

	for _, person := range w.unlinkedIn(p.Cluster) {
		shared, err := p.Logins.Open(ctx)
		if err == nil {
			_, err = w.dropIfEnded(ctx, p, shared, person)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// confirmErasures carries out the erasures that are due. It stands for operations.FollowErasures.
func (w *world) confirmErasures(ctx context.Context, p *linked.Process) error {
	prepare := func(ctx context.Context, _ commit.Vector) error { return w.dropErasedLogins(ctx, p) }
	purge := func(ctx context.Context, due commit.Vector) error { return w.purge(ctx, p, due) }

	return p.Regions.ConfirmErasures(ctx, prepare, purge)
}

// purge stands for the steps that replace a region's files, also for those of siloctl in the region that has asked.
func (w *world) purge(ctx context.Context, p *linked.Process, due commit.Vector) error {
	w.mayFail(4)
	backoff.Sleep(ctx, model.UpTo(200*time.Millisecond))

	after, err := p.Propose(ctx, commit.Erase{})
	if err == nil {
		err = awaitSilos(p.Cluster)
	}
	if err != nil {
		return err
	}

	w.mu.Lock()
	state := w.clusters[p.Cluster]
	state.purges = append(slices.Clip(state.purges), purge{due, after})
	w.mu.Unlock()

	w.Note("%v purges for %v after entry %d", p.Run, due, after)
	w.checkCluster(p.Cluster)

	return nil
}

// awaitSilos waits until the silos of a cluster have applied all that is committed. It fails if one is down.
func awaitSilos(c *linked.Cluster) error {
	committed := c.Ledger().Pos()

	silos, allServe := c.Silos()
	if !allServe {
		return fmt.Errorf("a silo of %s is down", c.ID)
	}

	for _, silo := range silos {
		err := at(silo, func(ctx context.Context, p *linked.Process) error { return p.Log.WaitApplied(ctx, committed) })
		if err != nil {
			return err
		}
	}

	return nil
}

package protocol

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/partial"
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

	for _, person := range w.allPeople() {
		if person.unlinked == "" || p.Cluster.Region != w.Regions()[0] || shared.HasPublished(p.Cluster.Region.Name) {
			continue
		}

		hasEnded, err := shared.HasEnded(ctx, person.unlinked)
		if err == nil && !hasEnded {
			_, err = shared.Publish(ctx, person.subject, person.unlinked)
		}
		if err != nil {
			return err
		}
	}

	return shared.NotePublished(ctx, p.Cluster.Region.Name, 0, 0)
}

// confirmErasures carries out the erasures that are due. It stands for operations.FollowErasures, and for the purge of siloctl
// in the region that has asked.
func (w *world) confirmErasures(ctx context.Context, p *linked.Process) error {
	region := p.Ledger.Region()
	due := region.Erasures()
	if !region.Founded || region.Scrubbing() || region.Purged.Covers(due) {
		return nil
	}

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

	_, err = p.Propose(ctx, commit.Purge{Done: due})

	return err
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

package protocol

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/partial"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// erasure removes the login and the global variable of a principal. The lock world.mu guards its other fields.
type erasure struct {
	principal *principal

	// deletedAt has a position of the ledger by which a cluster had deleted the login, for each cluster that was told to.
	deletedAt map[*linked.Cluster]uint64
	// request is an entry that follows the deletions, and asks all regions to replace their files. It is nil until there is one.
	request commit.Vector
	// isEarly says that a region has deleted a random principal before it had the first region's principals.
	isEarly     bool
	confirmedAt int64 // a tick, or the greatest number until all regions have confirmed
}

// erase erases the person's present principal in any region, and waits until all have confirmed. It begins again if that region
// is replaced.
func (p *person) erase() {
	w := p.w

	w.mu.Lock()
	e := &erasure{principal: p.current, deletedAt: map[*linked.Cluster]uint64{}, confirmedAt: math.MaxInt64}
	p.current.erasure = e
	w.erasures = append(w.erasures, e)
	w.mu.Unlock()

	var asking *linked.Cluster
	w.eventually("completion", func() error {
		if asking != nil && asking.Alive() {
			return e.checkConfirmed(asking)
		}

		open := w.openClusters()
		if len(open) == 0 {
			return errors.New("no region is open")
		}

		c := model.Pick(open...)
		err := atAnySilo(c, e.delete)
		w.Note("%s is deleted in %s: %v", e.principal.name, c.ID, err)
		if err != nil {
			return err
		}

		asking = c
		return errors.New("the other regions have yet to confirm")
	})

	w.countOutcome("erase", nil)
}

// delete deletes the keys, and asks the other regions to replace their files. It stands for the steps delete and sweep of
// package operations.
func (e *erasure) delete(ctx context.Context, silo *linked.Process) error {
	name := e.principal.name
	w := e.principal.person.w
	ctx = variable.WithLevel(ctx, variable.Majority)

	err := silo.Regions.MayShare(partial.LoginsKind)
	if err != nil {
		return err
	}

	shared, err := silo.Logins.Open(ctx)
	if err != nil {
		return err
	}

	if !shared.HasPublished(silo.Cluster.Region.Name) {
		return errors.New("this region has yet to share its principals")
	}

	isEarly := !shared.HasPublished(w.Regions()[0].Name)
	if isEarly && name == e.principal.person.unlinked {
		w.Count("an unpublished principal is erased")
		w.mu.Lock()
		e.isEarly = true
		w.mu.Unlock()
	}

	w.mayFail(4)
	_, err = shared.Erase(ctx, name, time.Now().Unix())
	if err != nil {
		return err
	}
	e.noteDeleted(silo)

	err = profiles.Posts.Delete(ctx, silo, name)
	if err != nil {
		return err
	}

	w.mayFail(4)
	_, err = silo.Propose(ctx, commit.Purge{Ask: true})
	if err != nil {
		return err
	}

	if isEarly {
		return errors.New("the first region has yet to share its principals")
	}

	region := silo.Cluster.Ledger().Region()
	request := slices.DeleteFunc(region.Erasures(), func(s commit.Serial) bool { return s.Origin != region.ID.Origin() })

	w.mu.Lock()
	defer w.mu.Unlock()
	e.request = request

	return nil
}

// checkConfirmed returns nil when the cluster that has asked reports no erasure as due. Each region must have purged by then.
func (e *erasure) checkConfirmed(asking *linked.Cluster) error {
	w := e.principal.person.w

	region := asking.Ledger().Region()
	if waiting := region.Unpurged(); len(waiting) > 0 || !region.Purged.Covers(e.request) {
		return fmt.Errorf("the erasure of %s in %s waits for that region, or for %v", e.principal.name, asking.ID, waiting)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	for _, r := range w.Regions() {
		if !w.hasPurged(r.Cluster(), e) {
			w.Fail("confirmations", "%s reports the erasure of %s as confirmed, but %s has not purged for it", asking.ID, e.principal.name, r.Name)
		}
	}

	w.Note("the erasure of %s is confirmed", e.principal.name)
	e.confirmedAt = w.Tick()

	return nil
}

// hasPurged reports whether a cluster has purged for an erasure, or the one that it has replaced: that may have confirmed before
// the restore. The cluster is nil if its region has not started. The caller holds world.mu.
func (w *world) hasPurged(c *linked.Cluster, e *erasure) bool {
	state := w.clusters[c]
	if state == nil {
		return false
	}

	return state.purgeFor(e) != nil || state.backup != nil && w.hasPurged(state.backup.Of, e)
}

// hasEndedAt reports whether a cluster had deleted the login, or purged for it, by a position of its ledger. The caller holds
// world.mu.
func (e *erasure) hasEndedAt(c *linked.Cluster, pos uint64) bool {
	deletedAt := e.deletedAt[c]
	first := e.principal.person.w.clusters[c].purgeFor(e)

	return deletedAt != 0 && deletedAt <= pos || first != nil && first.after <= pos
}

// noteDeleted records that a silo has deleted the login, and has applied that.
func (e *erasure) noteDeleted(silo *linked.Process) {
	w := e.principal.person.w
	applied := silo.Applied()

	w.mu.Lock()
	defer w.mu.Unlock()

	if e.deletedAt[silo.Cluster] == 0 {
		e.deletedAt[silo.Cluster] = applied
	}
}

// purgeFor returns the cluster's first purge for an erasure, or nil. The caller holds world.mu.
func (s *clusterState) purgeFor(e *erasure) *purge {
	i := slices.IndexFunc(s.purges, func(p purge) bool { return p.erasures.Covers(e.request) })
	if i < 0 || e.request == nil {
		return nil
	}

	return &s.purges[i]
}

// usePages logs in with the old token until ctx ends. It often does so just when a deletion arrives in a region, which may be
// before the time of the erasure does.
func (p *person) usePages(ctx context.Context) {
	w := p.w

	w.mu.Lock()
	name := p.current.name
	w.mu.Unlock()

	asked := map[*linked.Process]bool{}
	for pause := 100 * time.Millisecond; backoff.Sleep(ctx, model.UpTo(40*time.Millisecond)); {
		for _, c := range w.openClusters() {
			for _, silo := range c.Serving() {
				if !asked[silo] && silo.Logins.IsErased(name) {
					asked[silo] = true
					_ = at(silo, p.presentToken) // It checks the answer.
				}
			}
		}

		if w.Plan.On("open-pages") && model.UpTo(pause) < 20*time.Millisecond {
			pause *= 3
			_ = p.visit() // It checks the answers.
		}
	}
}

func (p *person) presentToken(ctx context.Context, silo *linked.Process) error {
	_, err := p.logIn(ctx, silo)

	return err
}

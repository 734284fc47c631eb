package protocol

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo/partial"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// purged is an erasure for which a cluster has purged.
type purged struct {
	principal string
	isEarly   bool // as in erasure
	secrets   []secret
	after     uint64 // as in purge
}

func (w *world) purgedIn(c *linked.Cluster) (all []purged) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, e := range w.erasures {
		if p := w.clusters[c].purgeFor(e); p != nil {
			all = append(all, purged{e.principal.name, e.isEarly, slices.Clone(e.principal.secrets), p.after})
		}
	}

	return all
}

// checkCluster searches what the files of a cluster would have after its purges: a snapshot of the ledger, the later entries, and
// the variables of each silo. An entry may have a key, because an erasure can be repeated, and a write can be refused.
func (w *world) checkCluster(c *linked.Cluster) {
	all := w.purgedIn(c)
	if len(all) == 0 {
		return
	}

	snapshot := c.Snapshot()

	for _, erased := range all {
		// A concurrent publication makes the principal an element of a variable that is not erased, so its bytes may stay.
		if !erased.isEarly && bytes.Contains(snapshot, []byte(erased.principal)) {
			w.Fail("ledgers", "a snapshot of %s has the erased key %s", c.ID, erased.principal)
		}

		for _, s := range erased.secrets {
			has := func(stored []byte) bool { return bytes.Contains(stored, []byte(s.text)) }
			if has(snapshot) {
				w.Fail("ledgers", "a snapshot of %s has %s of the erased %s", c.ID, s.text, erased.principal)
			}
			if i := slices.IndexFunc(c.EntriesAfter(erased.after), has); i >= 0 {
				w.Fail("ledgers", "entry %d of %s has %s of the erased %s", erased.after+1+uint64(i), c.ID, s.text, erased.principal)
			}
		}

		for _, silo := range c.Serving() {
			w.checkVariables(silo, erased)
		}
	}
}

// checkVariables fails if a silo keeps a variable of an erased principal.
func (w *world) checkVariables(silo *linked.Process, erased purged) {
	if silo.Applied() < erased.after {
		return
	}

	for _, kind := range []string{profiles.Posts.Name, partial.LoginsKind} {
		silo.Variables.Names(kind, func(id wire.ID) {
			if id.Key() == erased.principal && silo.Runs() {
				w.Fail("variables", "%v keeps the erased %v", silo.Run, id)
			}
		})
	}
}

// checkRecovery waits until each region has purged for each erasure, also a restored one. Then everybody must have one principal,
// and keep what was not erased.
func (w *world) checkRecovery() {
	for _, c := range w.liveClusters() {
		w.eventually("completion", func() error {
			if missing := len(w.erasures) - len(w.purgedIn(c)); missing > 0 {
				return fmt.Errorf("%s has not purged for %d erasures", c.ID, missing)
			}
			return awaitSilos(c)
		})

		for _, p := range w.allPeople() {
			silo := model.Pick(c.Serving()...) // All attempts use it, so that no other silo hides its state.

			w.eventually("new-logins", func() error { return at(silo, p.presentToken) })
			w.eventually("other-data", func() error { return at(silo, p.current.checkSecretsStay) })
		}
	}

	for _, c := range w.liveClusters() {
		w.checkCluster(c)
	}
}

// checkSecretsStay returns an error if a silo lacks a secret that no restore may have lost.
func (p *principal) checkSecretsStay(ctx context.Context, silo *linked.Process) error {
	for _, s := range p.secrets { // Nobody writes any more.
		found, err := profiles.Posts.At(silo, p.name).Contains(ctx, s.text)
		if err != nil {
			return err
		}
		if !found && !p.person.w.mayBeLost(s) {
			return fmt.Errorf("%v lacks %s of %s", silo.Run, s.text, p.name)
		}
	}

	return nil
}

// mayBeLost reports whether the secret's cluster was replaced by a backup from before the write was acknowledged.
func (w *world) mayBeLost(s secret) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	backup := w.clusters[s.cluster.Region.Cluster()].backup

	return backup != nil && backup.Of == s.cluster && backup.Position < s.position
}

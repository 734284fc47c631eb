package ledgers

import (
	"fmt"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// membership is the log of views, which a real view.Registry makes. It models package cluster/silo/internal/membership, without
// leases and without sealing slots before they move. The ledgers alone must keep transactions safe.
type membership struct {
	model.Log[*view.Table]
	w *world

	applying sync.Mutex
	registry *view.Registry
}

func newMembership(w *world, initialMembers []view.Member) *membership {
	var commands []view.Command
	for _, m := range initialMembers {
		commands = append(commands, view.Join{Member: m}, view.Ready{Run: m.Run})
	}

	ms := &membership{w: w, registry: view.NewRegistry()}
	ms.apply(commands...)

	return ms
}

func (ms *membership) newest() *view.Table {
	all := ms.All()

	return all[len(all)-1]
}

// apply commits an entry, and returns the number of the newest view.
func (ms *membership) apply(commands ...view.Command) uint64 {
	ms.applying.Lock()
	defer ms.applying.Unlock()

	applied, err := ms.registry.Apply(view.EncodeCommands(commands...))
	if err != nil {
		ms.w.Fail("silos", "the membership refuses %+v: %v", commands, err)
	}

	if applied.Table.Number > ms.End() {
		ms.w.Note("* view %d: %s", applied.Table.Number, describeMembers(applied.Table))
		ms.Add(applied.Table)
	}

	return applied.Table.Number
}

// describeMembers lists the members of a view for the history.
func describeMembers(t *view.Table) string {
	var words []string
	for _, m := range t.Members {
		words = append(words, fmt.Sprint(m.Run, " ", m.State))
	}

	return strings.Join(words, ", ")
}

// releaseOf returns the command by which a silo gives up the slots that are meant for others. All kinds share one pool.
func releaseOf(t *view.Table, run view.Run) view.Release {
	release := view.Release{Run: run}
	t.Rows(func(row view.Row) bool {
		if row.Holder == run && row.Target != run {
			release.Pool = row.Pool
			release.Held = append(release.Held, view.Held{Slot: row.Slot, Token: row.Token})
		}
		return true
	})

	return release
}

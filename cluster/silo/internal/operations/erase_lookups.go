package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A wire.Lookup is a secondary kind whose grains point to the grains of a primary kind, and whose keys may be personal data. For
// example, the subject of a login (the person's id at the login provider) points to its principal. Erasing a grain deletes those
// pointers too.

// deleteLookups deletes the states of other grains that point to a grain, if its kind has a wire.Lookup.
func (e *erasure) deleteLookups(ctx context.Context, id wire.ID) error {
	lookup := e.Hosts.Kinds[id.Kind()].Grain().Lookup
	if lookup == nil {
		return nil
	}

	if e.isLinkedLogin(id) {
		if err := e.eraseLogin(ctx, id.Key()); err != nil {
			return fmt.Errorf("ending the login in the linked regions: %w", err)
		}
	}

	if err := lookup.Unlink(ctx, wire.NewCaller(&e.Hosts.Engine), id.Key()); err != nil {
		return fmt.Errorf("deleting what %s has of it: %w", lookup.Kind, err)
	}

	// Only a silo that hosts the kind knows of its lookup. The others purge without it, and report nothing.
	for store, addr := range e.storeAddrs() {
		if m, ok := e.Self.Views.Current().Member(view.SiloID(store)); !ok || !m.Hosts(id.Kind()) {
			e.Remains = append(e.Remains,
				fmt.Sprintf("silo %s does not host %s, so its files may keep what %s had of the key: give it a build with that kind, and erase again",
					addr, id.Kind(), lookup.Kind))
		}
	}

	return nil
}

// lookupKinds returns the kinds in which deleteLookups has deleted states. Their keys are no longer known, so the purge, which
// rewrites the silos' files, covers each of these kinds completely.
func (e *erasure) lookupKinds() (kinds []string) {
	for _, id := range e.grains {
		if k := e.Hosts.Kinds[id.Kind()].Grain(); k != nil && k.Lookup != nil && !slices.Contains(kinds, k.Lookup.Kind) {
			kinds = append(kinds, k.Lookup.Kind)
		}
	}

	if slices.Contains(e.families, builtin.Logins) {
		kinds = append(kinds, logins.SubjectKind, logins.UserKind)
	}

	return kinds
}

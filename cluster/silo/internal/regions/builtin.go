package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file determines when the variables of package builtin may be used. They are global, which means that all regions share
// them. A kind is the declared name of a variable. Release 0.4 reports any global kind in the ledger (commit.Region.Families)
// that its build lacks, and a kind is never removed from that list. So the ledger registers a built-in variable as global only
// when it is needed: the logins variable if the application has logins, the revocations variable at the first revocation, and
// either one if a linked region has registered it.

// isWanted reports whether the ledger should register a kind as global without an explicit request.
func (s *Regions) isWanted(r *commit.Region, kind string) bool {
	return !builtin.Is(kind) || kind == builtin.Logins && s.Kinds[logins.UserKind].Grain() != nil && s.isUpgraded(r, kind)
}

// isUpgraded reports whether at least one linked region has answered, and all that have answered declare a built-in variable.
func (s *Regions) isUpgraded(r *commit.Region, kind string) bool {
	return len(s.olderRegions(r, kind)) == 0 && slices.ContainsFunc(r.Others, hasAnswered)
}

// hasAnswered reports whether a region has ever answered this one. The ledger then has the id of its cluster.
func hasAnswered(other commit.LinkedRegion) bool { return other.ID.Cluster != "" }

// Begin makes the ledger register a built-in variable as global, unless a silo or a region lacks it. In that case
// [Regions.MayShare] returns the reason.
func (s *Regions) Begin(ctx context.Context, kind string) error {
	if !s.isUpgraded(&s.state.Load().Region, kind) {
		return nil
	}
	return s.ensureGlobal(ctx, kind)
}

// ensureGlobal is like Begin, but ignores what the other regions declare. It returns once this silo's cached state includes the
// variable.
func (s *Regions) ensureGlobal(ctx context.Context, kind string) error {
	st := s.state.Load()

	// Founded means that this cluster has been set up as a region.
	if st.IsGlobal(kind) || st.IsDropped(kind) || !st.Founded || !builtin.Is(kind) || s.mayBecomeGlobal(kind) != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, proposalTimeout)
	defer cancel()

	entry := commit.EncodeEntry(commit.SetRegion{Cluster: st.ID.Cluster, Families: []string{kind}})
	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: entry})
	for ; err == nil && !st.IsGlobal(kind); st = s.state.Load() {
		select {
		case <-st.replaced:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}

	if err != nil {
		return fmt.Errorf("the ledger of this region has not registered the variable %s: %w", kind, err)
	}

	return nil
}

// Linked returns the names of the other regions that are not removed. It includes the regions in the settings that the ledger has
// not recorded yet. It returns nil on a nil Regions, and in a build without global variables.
func (s *Regions) Linked() (names []string) {
	if s == nil || len(s.global) == 0 {
		return nil
	}

	st := s.state.Load()
	for name := range s.Settings.Addresses {
		if name != s.Settings.Name && st.Other(name) == nil {
			names = append(names, name)
		}
	}

	for _, other := range st.Others {
		if !other.Removed {
			names = append(names, other.ID.Name)
		}
	}

	slices.Sort(names)
	return names
}

// Has reports whether the ledger has registered a built-in variable as global, and has not dropped it.
func (s *Regions) Has(kind string) bool {
	r := s.Ledger.Region() // The cached state may lag behind the deletions of a drop.
	return r.IsGlobal(kind) && !r.IsDropped(kind)
}

// MayShare returns an error if a built-in variable must not be written now. A region that has never answered does not prevent the
// write. Otherwise adding a region would stop revocations between the others.
func (s *Regions) MayShare(kind string) error {
	// Everywhere fails if the build of some silo lacks the variable.
	if err := s.Builds.Everywhere(kind); err != nil {
		return fmt.Errorf("a silo of this region has an earlier release: %w", err)
	}

	st := s.state.Load()
	outdated := s.olderRegions(&st.Region, kind)
	switch {
	case st.IsDropped(kind):
		return versions.Dropped(kind)
	case len(outdated) > 0:
		return fmt.Errorf("region %s has an earlier release", strings.Join(outdated, ", "))
	case !st.IsGlobal(kind):
		return errors.New("no other region has answered yet")
	}

	return nil
}

// AwaitGlobal waits for as long as a use of the application's global variables would. By then, a new region has the built-in
// variables of the other regions, although its ledger may not have known their kinds at the time of the call.
func (s *Regions) AwaitGlobal(ctx context.Context) error {
	st := s.state.Load()
	i := slices.IndexFunc(s.global, func(kind string) bool { return !builtin.Is(kind) && !st.IsDropped(kind) })
	if i < 0 {
		return nil
	}

	_, err := s.Await(ctx, s.global[i], nil)
	return err
}

// ServesNow reports whether a write of a built-in variable may be made, and would not wait for another region.
func (s *Regions) ServesNow(kind string) bool {
	st := s.state.Load()
	return st.Founded && !st.record.Waits(&st.Region) && s.MayShare(kind) == nil
}

// olderRegions returns the names of the regions that have answered, but lack a built-in variable.
func (s *Regions) olderRegions(r *commit.Region, kind string) []string {
	return slices.DeleteFunc(s.Lacking(kind), func(name string) bool {
		other := r.Other(name)
		return other == nil || !hasAnswered(*other)
	})
}

// Uses reports whether all silos declare a built-in variable, and the ledger has registered it or can be expected to after the
// first contact with another region.
func (s *Regions) Uses(kind string) bool {
	st := s.state.Load()
	return s.Builds.Everywhere(kind) == nil && !st.IsDropped(kind) && (st.IsGlobal(kind) || len(s.Linked()) > 0 && len(s.olderRegions(&st.Region, kind)) == 0)
}

// Writes returns the number of global writes that each region which has answered has made, by region name. The result is empty
// while one of those regions lacks the built-in variable.
func (s *Regions) Writes(kind string) map[string]uint64 {
	st := s.state.Load()
	writes := map[string]uint64{}
	if !s.isUpgraded(&st.Region, kind) {
		return writes
	}

	for _, other := range st.Others {
		if hasAnswered(other) {
			writes[other.ID.Name] = other.Has.Of(other.ID.Origin())
		}
	}

	return writes
}

// IsCaughtUp reports whether this region has all writes that the others have reported.
func (s *Regions) IsCaughtUp() bool {
	r := s.Ledger.Region() // The cached state may lag behind the deletions of a transfer.

	// Has is a version vector of applied writes. Stage.Sender is set while a state transfer from another region is in progress.
	applied := r.Has()
	return r.Stage.Sender == "" && !slices.ContainsFunc(r.Others, func(other commit.LinkedRegion) bool { return !applied.Covers(other.Has) })
}

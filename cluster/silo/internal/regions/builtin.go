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

// This file says when the variables of package builtin may be used. Release 0.4 reports a family of the ledger that its build
// lacks, and a family is never removed. So the ledger takes a built-in one only when it is needed: that of logins if the
// application has them, that of revocations at the first one, and either if a linked region has taken it.

// isWanted says whether the ledger is to take a kind as global without being asked.
func (s *Regions) isWanted(r *commit.Region, kind string) bool {
	return !builtin.Is(kind) || kind == builtin.Logins && s.Kinds[logins.UserKind].Grain() != nil && s.isUpgraded(r, kind)
}

// isUpgraded says that some linked region has answered, and that all those have a built-in variable.
func (s *Regions) isUpgraded(r *commit.Region, kind string) bool {
	return len(s.older(r, kind)) == 0 && slices.ContainsFunc(r.Others, hasAnswered)
}

func hasAnswered(other commit.LinkedRegion) bool { return other.ID.Cluster != "" }

// Begin has the ledger take a built-in variable, unless a silo or a region lacks it. MayShare then says so.
func (s *Regions) Begin(ctx context.Context, kind string) error {
	if !s.isUpgraded(&s.state.Load().Region, kind) {
		return nil
	}
	return s.take(ctx, kind)
}

// take is Begin, whatever the other regions have. It returns when this silo's state has the variable.
func (s *Regions) take(ctx context.Context, kind string) error {
	st := s.state.Load()
	if st.IsGlobal(kind) || st.IsDropped(kind) || !st.Founded || !builtin.Is(kind) || s.mayBecomeGlobal(kind) != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, proposalTime)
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
		return fmt.Errorf("the ledger of this region has not taken the variable %s: %w", kind, err)
	}

	return nil
}

// Linked returns the names of the other regions that are not removed. It includes those of the settings that the ledger has yet
// to take. It returns nil on a nil Regions, and in a build without global variables.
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

// Has says whether the ledger keeps a built-in variable.
func (s *Regions) Has(kind string) bool {
	r := s.Ledger.Region() // The state may lag behind the deletions of a drop.
	return r.IsGlobal(kind) && !r.IsDropped(kind)
}

// MayShare says why a built-in variable must not be written now. A region that has never answered is no obstacle, or adding
// one would stop revocations between the others.
func (s *Regions) MayShare(kind string) error {
	if err := s.Builds.Everywhere(kind); err != nil {
		return fmt.Errorf("a silo of this region has an earlier release: %w", err)
	}

	st := s.state.Load()
	old := s.older(&st.Region, kind)
	switch {
	case st.IsDropped(kind):
		return versions.Dropped(kind)
	case len(old) > 0:
		return fmt.Errorf("region %s has an earlier release", strings.Join(old, ", "))
	case !st.IsGlobal(kind):
		return errors.New("no other region has answered yet")
	}

	return nil
}

// AwaitGlobal waits for as long as a use of the application's global variables would. A new region has the built-in variables of
// the others by then, although its ledger may not have known their kinds at the call.
func (s *Regions) AwaitGlobal(ctx context.Context) error {
	st := s.state.Load()
	i := slices.IndexFunc(s.global, func(kind string) bool { return !builtin.Is(kind) && !st.IsDropped(kind) })
	if i < 0 {
		return nil
	}

	_, err := s.Await(ctx, s.global[i], nil)
	return err
}

// ServesNow says whether a write of a built-in variable may be made, and would not wait for another region.
func (s *Regions) ServesNow(kind string) bool {
	st := s.state.Load()
	return st.Founded && !st.record.Waits(&st.Region) && s.MayShare(kind) == nil
}

// older names the regions that have answered, and lack a built-in variable.
func (s *Regions) older(r *commit.Region, kind string) []string {
	return slices.DeleteFunc(s.Lacking(kind), func(name string) bool {
		other := r.Other(name)
		return other == nil || !hasAnswered(*other)
	})
}

// Uses says whether all silos have a built-in variable, and the ledger keeps it or can be expected to after the first contact.
func (s *Regions) Uses(kind string) bool {
	st := s.state.Load()
	return s.Builds.Everywhere(kind) == nil && !st.IsDropped(kind) && (st.IsGlobal(kind) || len(s.Linked()) > 0 && len(s.older(&st.Region, kind)) == 0)
}

// Writes counts the global writes of each region that has answered. It is empty while one of them lacks a built-in variable.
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

// IsCaughtUp says whether this region has all writes that the others have reported.
func (s *Regions) IsCaughtUp() bool {
	r := s.Ledger.Region() // The state may lag behind the deletions of a transfer.
	has := r.Has()
	return r.Stage.Sender == "" && !slices.ContainsFunc(r.Others, func(other commit.LinkedRegion) bool { return !has.Covers(other.Has) })
}

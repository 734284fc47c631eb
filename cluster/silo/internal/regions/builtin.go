package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file says when the variables of package builtin may be used.

// isWanted says whether the ledger is to take a kind as global. It takes a built-in one only once another region has it too. So a
// cluster without such a region can be rolled back to a release that would report the kind as missing.
func (s *Regions) isWanted(r *commit.Region, kind string) bool {
	if !builtin.Is(kind) {
		return true
	}
	lacking := s.Lacking(kind)
	return slices.ContainsFunc(r.Others, func(other commit.LinkedRegion) bool {
		return !other.Removed && !slices.Contains(lacking, other.ID.Name)
	})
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
	r := s.Ledgers.Ledger.Region() // The state may lag behind the deletions of a drop.
	return r.IsGlobal(kind) && !r.IsDropped(kind)
}

// MayShare says why a built-in variable must not be written now. A region that has never answered is no obstacle, or adding
// one would stop revocations between the others.
func (s *Regions) MayShare(kind string) error {
	if err := s.Builds.Everywhere(kind); err != nil {
		return fmt.Errorf("a silo of this region has an earlier release: %w", err)
	}
	st := s.state.Load()
	old := s.older(st, kind)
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
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := s.Await(ended, kind, nil)
	return err == nil && s.MayShare(kind) == nil
}

// older names the regions that have answered, and lack a built-in variable.
func (s *Regions) older(st *state, kind string) []string {
	return slices.DeleteFunc(slices.Clone(s.Lacking(kind)), func(name string) bool {
		other := st.Other(name)
		return other == nil || other.ID.Cluster == ""
	})
}

// Uses says whether all silos have a built-in variable, and the ledger keeps it or can be expected to after the first contact.
func (s *Regions) Uses(kind string) bool {
	st := s.state.Load()
	return s.Builds.Everywhere(kind) == nil && !st.IsDropped(kind) && (st.IsGlobal(kind) || len(s.Linked()) > 0 && len(s.older(st, kind)) == 0)
}

// IsCaughtUp says whether this region has all writes that the others have reported.
func (s *Regions) IsCaughtUp() bool {
	st := s.state.Load()
	has := st.Has()
	return !slices.ContainsFunc(st.Others, func(other commit.LinkedRegion) bool { return !has.Covers(other.Has) })
}

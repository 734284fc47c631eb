package versions

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file compares the builds of this cluster with those of the linked regions. Ledger 0 has the last Profile of each, so
// the answers are the same on all silos, and hold through a cut and a restart. Package regions carries the profiles, and writes
// those records. A region that has been removed does not count. Nothing is known of one that runs release 0.4.

// linked is what Builds has derived from one state of the records and one view. It is never changed.
type linked struct {
	writes uint64 // the value of Builds.schemaWrites before the records were read
	view   *view.Table
	id     commit.RegionID

	others map[string]storedProfile
	// These decode all schemas of the cluster, so they are computed at their first use.
	own       func() ([]byte, error)
	conflicts func() (map[string][]schema.Difference, error) // by region
}

type storedProfile struct {
	Profile
	encoded []byte
}

// noteWrites is told of each decision of ledger 0, and of a restore by nil.
func (s *Builds) noteWrites(writes []commit.Write) {
	if writes == nil || slices.ContainsFunc(writes, func(w commit.Write) bool { return w.Key.Grain.Kind() == builds.Key.Grain.Kind() }) {
		s.schemaWrites.Add(1)
	}
}

// linkedTo returns what is derived from the present records and view.
func (s *Builds) linkedTo(r *commit.Region) *linked {
	writes := s.schemaWrites.Load()
	t := s.Self.Views.Current()
	if l := s.linked.Load(); l != nil && l.writes == writes && l.view == t && l.id == r.ID {
		return l
	}

	l := &linked{writes: writes, view: t, id: r.ID, others: s.readProfiles()}
	l.own = sync.OnceValues(func() ([]byte, error) { return s.describe(l) })
	l.conflicts = sync.OnceValues(func() (map[string][]schema.Difference, error) { return s.compare(l) })
	s.linked.Store(l)

	return l
}

// readProfiles includes the removed regions, because linking one again writes no record.
func (s *Builds) readProfiles() map[string]storedProfile {
	all := map[string]storedProfile{}
	for _, other := range s.Ledger.Region().Others {
		_, encoded, _ := s.Ledger.Get(ProfileKey(other.ID.Name))
		if p, err := DecodeProfile(encoded); err == nil { // only what can be decoded is stored
			all[other.ID.Name] = storedProfile{p, encoded}
		}
	}

	return all
}

// describe returns the encoded profile of this region.
func (s *Builds) describe(l *linked) ([]byte, error) {
	known, err := builds.Read(s.Ledger.Get)
	if err != nil {
		return nil, err
	}

	p := Profile{ID: l.id, Serial: known.Serial + l.view.Number, Declared: map[string][]string{}, Schemas: map[string][]schema.Kind{}}
	for name, k := range s.Kinds {
		if v := k.Variable(); v != nil && v.Global && s.check(l.view, name) == nil {
			p.Declared[name] = sharedFields(l.view, k)
		}
	}

	for name := range known.Kinds {
		if ran := slices.DeleteFunc(known.Ran(name), func(k schema.Kind) bool { return !k.Global }); len(ran) > 0 {
			p.Schemas[name] = ran
		}
	}

	return p.Encode(), nil
}

// compare finds, for each other region, what the build of any member would misread.
func (s *Builds) compare(l *linked) (map[string][]schema.Difference, error) {
	known, err := builds.Read(s.Ledger.Get)
	if err != nil {
		return nil, err
	}

	var running []string // the IDs of schemas
	for _, m := range l.view.Members {
		if m.Alive() || m.Voter {
			running = slices.AppendSeq(running, maps.Values(known.Builds[known.Stores[m.ID].Build]))
		}
	}

	slices.Sort(running)
	found := map[string][]schema.Difference{}
	for _, id := range slices.Compact(running) {
		if now, described := known.Schemas[id]; described && !slices.Contains(s.AcceptSchemas, now.Name) {
			for name, p := range l.others {
				found[name] = append(found[name], p.conflicts(now)...)
			}
		}
	}

	return found, nil
}

// Profiles returns the encoded profile of this region, and then those that it has of the others. Each call returns the same
// slices until a profile may have changed. Only a silo that serves may call it.
func (s *Builds) Profiles(r *commit.Region) ([][]byte, error) {
	l := s.linkedTo(r)
	own, err := l.own()
	all := [][]byte{own}
	for _, other := range r.Others {
		if p, ok := l.others[other.ID.Name]; ok && !other.Removed {
			all = append(all, p.encoded)
		}
	}

	return all, err
}

// Conflicts returns the differences by which the build of a member would misread the global variables of a linked region. Only a
// silo that serves may call it.
func (s *Builds) Conflicts() (all []schema.Difference, _ error) {
	r := s.Ledger.Region()
	byRegion, err := s.linkedTo(&r).conflicts()
	for _, other := range r.Others {
		for _, d := range byRegion[other.ID.Name] {
			if !other.Removed && !r.IsDropped(d.Kind) {
				all = append(all, d)
			}
		}
	}

	return all, err
}

// Misreads says why this region must not take a change of a global variable. A change does not tell which build has made it, and
// any region may forward it. So a conflict with one region stops the variable's changes on all links.
func (s *Builds) Misreads(kind string) error {
	all, err := s.Conflicts()
	if at := slices.IndexFunc(all, func(d schema.Difference) bool { return d.Kind == kind }); at >= 0 {
		return errors.New(all[at].Text)
	}
	return err
}

// NewConflicts returns the conflicts that a build would add by its start. It would misread what the links have already brought.
// A conflict that the last build of some silo has too is left out, so that silos can restart while that one is being resolved.
func (s *Builds) NewConflicts(known builds.Known, b builds.Build) (added []schema.Difference) {
	r := s.Ledger.Region()
	profiles := s.readProfiles()
	for _, other := range r.Others {
		p := profiles[other.ID.Name]
		for _, kind := range slices.Sorted(maps.Keys(b.Schemas)) {
			if other.Removed || r.IsDropped(kind) || slices.Contains(s.AcceptSchemas, kind) {
				continue
			}

			found := p.conflicts(b.Schemas[kind])
			for _, last := range known.Builds {
				for _, d := range p.conflicts(known.Schemas[last[kind]]) {
					found = slices.DeleteFunc(found, sameText(d))
				}
			}

			added = append(added, found...)
		}
	}

	return added
}

// declaredBy returns Profile.Declared of a region, or nil if that is not known. After siloctl relink-region, the stored profile
// may be that of another cluster.
func (l *linked) declaredBy(other commit.LinkedRegion) map[string][]string {
	if p := l.others[other.ID.Name]; p.ID.Founder == other.ID.Founder {
		return p.Declared
	}
	return nil
}

// RegionsLacking returns the sorted names of the linked regions that are not known to declare a global variable on all their silos.
func (s *Builds) RegionsLacking(kind string) (names []string) {
	r := s.Ledger.Region()
	l := s.linkedTo(&r)
	for _, other := range r.Others {
		if _, has := l.declaredBy(other)[kind]; !has && !other.Removed {
			names = append(names, other.ID.Name)
		}
	}

	slices.Sort(names)
	return names
}

// checkRegions refuses a change of a field that a linked region is known to lack. That region's links would pause at the change,
// and stay paused if the build with the field were rolled back. The error is a *wire.NotEverywhere.
func (s *Builds) checkRegions(variable wire.ID, changed []string) error {
	r := s.Ledger.Region()
	l := s.linkedTo(&r)
	for _, path := range changed {
		var lacking []string
		for _, other := range r.Others {
			if fields, has := l.declaredBy(other)[variable.Kind()]; has && !other.Removed && !slices.Contains(fields, path) {
				lacking = append(lacking, "in region "+other.ID.Name)
			}
		}

		if len(lacking) > 0 {
			return &wire.NotEverywhere{Variable: fieldName(variable, path), Silos: lacking}
		}
	}

	return nil
}

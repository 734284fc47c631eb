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

// This file compares the builds of this cluster with those of the linked regions. A Profile describes a region's global variables
// and their schemas. Ledger 0 stores the last Profile of each region, so the answers are the same on all silos, and survive a
// network partition and a restart. Package regions transmits the profiles, and writes those records. A region that has been
// removed does not count. Nothing is known about a region that runs release 0.4.

// regionCache is what Builds has derived from one state of the ledger's records (schemas and profiles) and one version of the
// membership. It is immutable.
type regionCache struct {
	writes uint64 // the value of Builds.schemaWrites before the records were read
	view   *view.Table
	id     commit.RegionID

	others map[string]storedProfile
	// These functions decode all schemas of the cluster, so their results are computed on first use.
	ownProfile func() ([]byte, error)
	conflicts  func() (map[string][]schema.Difference, error) // by region
}

type storedProfile struct {
	Profile
	encoded []byte
}

// countSchemaWrites is called with the writes of each transaction that ledger 0 commits, and with nil after the ledger has
// restored a snapshot.
func (s *Builds) countSchemaWrites(writes []commit.Write) {
	if writes == nil || slices.ContainsFunc(writes, func(w commit.Write) bool { return w.Key.Grain.Kind() == builds.Key.Grain.Kind() }) {
		s.schemaWrites.Add(1)
	}
}

// currentCache returns the cache for the current records and view, and rebuilds it if it is stale.
func (s *Builds) currentCache(r *commit.Region) *regionCache {
	writes := s.schemaWrites.Load()
	t := s.Self.Views.Current()
	if c := s.cache.Load(); c != nil && c.writes == writes && c.view == t && c.id == r.ID {
		return c
	}

	c := &regionCache{writes: writes, view: t, id: r.ID, others: s.readProfiles()}
	c.ownProfile = sync.OnceValues(func() ([]byte, error) { return s.encodeProfile(c) })
	c.conflicts = sync.OnceValues(func() (map[string][]schema.Difference, error) { return s.findConflicts(c) })
	s.cache.Store(c)

	return c
}

// readProfiles returns the stored profiles by region name. It includes the removed regions, because linking a region again writes
// no record.
func (s *Builds) readProfiles() map[string]storedProfile {
	all := map[string]storedProfile{}
	for _, other := range s.Ledger.Region().Others {
		_, encoded, _ := s.Ledger.Get(ProfileKey(other.ID.Name))
		if p, err := DecodeProfile(encoded); err == nil { // only profiles that can be decoded are ever stored
			all[other.ID.Name] = storedProfile{p, encoded}
		}
	}

	return all
}

// encodeProfile returns the encoded profile of this region.
func (s *Builds) encodeProfile(c *regionCache) ([]byte, error) {
	known, err := builds.Read(s.Ledger.Get)
	if err != nil {
		return nil, err
	}

	p := Profile{ID: c.id, Serial: known.Serial + c.view.Number, Declared: map[string][]string{}, Schemas: map[string][]schema.Kind{}}
	for name, k := range s.Kinds {
		if v := k.Variable(); v != nil && v.Global && s.checkVariable(c.view, name) == nil {
			p.Declared[name] = sharedFields(c.view, k)
		}
	}

	for name := range known.Kinds {
		if schemas := slices.DeleteFunc(known.Ran(name), func(k schema.Kind) bool { return !k.Global }); len(schemas) > 0 {
			p.Schemas[name] = schemas
		}
	}

	return p.Encode(), nil
}

// findConflicts finds, for each other region, what the build of any member would misread.
func (s *Builds) findConflicts(c *regionCache) (map[string][]schema.Difference, error) {
	known, err := builds.Read(s.Ledger.Get)
	if err != nil {
		return nil, err
	}

	var running []string // the IDs of schemas
	for _, m := range c.view.Members {
		if m.Alive() || m.Voter {
			running = slices.AppendSeq(running, maps.Values(known.Builds[known.Stores[m.ID].Build]))
		}
	}

	slices.Sort(running)
	found := map[string][]schema.Difference{}
	for _, id := range slices.Compact(running) {
		if current, described := known.Schemas[id]; described && !slices.Contains(s.AcceptSchemas, current.Name) {
			for name, p := range c.others {
				found[name] = append(found[name], p.conflicts(current)...)
			}
		}
	}

	return found, nil
}

// Profiles returns the encoded profile of this region, followed by the stored profiles of the other regions. Each call returns
// the same slices until a profile may have changed. Only a serving silo may call it.
func (s *Builds) Profiles(r *commit.Region) ([][]byte, error) {
	c := s.currentCache(r)
	own, err := c.ownProfile()
	all := [][]byte{own}
	for _, other := range r.Others {
		if p, ok := c.others[other.ID.Name]; ok && !other.Removed {
			all = append(all, p.encoded)
		}
	}

	return all, err
}

// Conflicts returns the differences that would make the build of a member misread the global variables of a linked region. Only a
// serving silo may call it.
func (s *Builds) Conflicts() (all []schema.Difference, _ error) {
	r := s.Ledger.Region()
	byRegion, err := s.currentCache(&r).conflicts()
	for _, other := range r.Others {
		for _, d := range byRegion[other.ID.Name] {
			if !other.Removed && !r.IsDropped(d.Kind) {
				all = append(all, d)
			}
		}
	}

	return all, err
}

// Misreads returns an error if this region must not accept changes to a global variable. A change does not identify the build
// that made it, and any region may forward it. So a conflict with one region stops the variable's changes on all links.
func (s *Builds) Misreads(kind string) error {
	all, err := s.Conflicts()
	if i := slices.IndexFunc(all, func(d schema.Difference) bool { return d.Kind == kind }); i >= 0 {
		return errors.New(all[i].Text)
	}
	return err
}

// NewConflicts returns the conflicts that starting a build would add. Such a build would misread data that has already arrived
// over the links. A conflict that the last build of some silo also has is left out, so that silos can restart while it is being
// resolved.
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
// may be that of another cluster. Founder is the id of the cluster that bootstrapped a region.
func (c *regionCache) declaredBy(other commit.LinkedRegion) map[string][]string {
	if p := c.others[other.ID.Name]; p.ID.Founder == other.ID.Founder {
		return p.Declared
	}
	return nil
}

// RegionsLacking returns the sorted names of the linked regions that are not known to declare a global variable on all their silos.
func (s *Builds) RegionsLacking(kind string) (names []string) {
	r := s.Ledger.Region()
	c := s.currentCache(&r)
	for _, other := range r.Others {
		if _, declared := c.declaredBy(other)[kind]; !declared && !other.Removed {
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
	c := s.currentCache(&r)
	for _, path := range changed {
		var lacking []string
		for _, other := range r.Others {
			if fields, declared := c.declaredBy(other)[variable.Kind()]; declared && !other.Removed && !slices.Contains(fields, path) {
				lacking = append(lacking, "in region "+other.ID.Name)
			}
		}

		if len(lacking) > 0 {
			return &wire.NotEverywhere{Variable: fieldName(variable, path), Silos: lacking}
		}
	}

	return nil
}

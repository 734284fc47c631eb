package builds

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the decisions of a silo that starts. Package schema finds the differences, and this file decides which of them
// forbid a start. The caller (cluster/silo/internal/schemas) takes these steps with the Known that it has read from ledger 0:
//
//  1. Known.Notice adds the silos whose release predates the Record, and which therefore do not add themselves to it.
//  2. Known.Judge compares the build with all schemas that have ever run, because their values may still be stored.
//  3. Known.Beside compares it with the build of each running silo, which must be able to read what this one writes.
//  4. Known.Enter returns the next Known. The caller writes it by compare-and-swap, so of two silos that start at once, one is
//     checked against the other.
//
// Known (builds.go) has a History for each kind, the last build of each store (a silo's data directory), and the schemas by their
// IDs. Build.ids has the ID of each kind's schema, or "" if its generated code has none. A part is what a kind stores under one
// name or number, and each migration adds a version to it. History.Setbacks counts the starts of builds that may write older
// versions: a backfill counts only if there was none since it began. History.Since and Known.Converted give a version below which
// a part has no stored value. A grouping (//grain:group) determines which part of a key decides a grain's slot.

// Verdict is the result of comparing a build with the schemas that have run.
type Verdict struct {
	// Refused lists the reasons why the build must not start.
	Refused []schema.Difference
	// Accepted lists differences that would be such reasons, but an administrator has accepted their kinds.
	Accepted []schema.Difference
	// Warned lists differences with which the build may start.
	Warned []schema.Difference
	// Lacks lists the kinds that may have stored something, and that the build does not declare. They are sorted.
	Lacks []string
}

// Judge compares a build with every schema that has run. Differences in the accepted kinds do not refuse the build,
// except for a changed grouping.
func (k Known) Judge(b Build, accepted []string) (v Verdict) {
	for _, kind := range slices.Sorted(maps.Keys(k.Kinds)) {
		if _, declared := b.ids[kind]; !declared && slices.ContainsFunc(k.Ran(kind), storesValues) {
			v.Lacks = append(v.Lacks, kind)
		}

		v.Refused = appendNew(v.Refused, k.groupingChanges(b, kind)) // cannot be accepted, because it would allow two activations of one grain
		dest := &v.Refused
		if slices.Contains(accepted, kind) {
			dest = &v.Accepted
		}

		for _, id := range k.Kinds[kind].Schemas {
			refused, warned := k.compare(id, b, kind)
			*dest, v.Warned = appendNew(*dest, refused), appendNew(v.Warned, warned)
		}
	}

	return v
}

// groupingChanges compares the grouping of a kind with the groupings that have run. Generated code without a schema has none.
func (k Known) groupingChanges(b Build, kind string) (diffs []schema.Difference) {
	if _, declared := b.ids[kind]; !declared {
		return nil
	}

	ran := k.Ran(kind)
	if len(ran) == 0 {
		ran = []schema.Kind{{}}
	}

	for _, s := range ran {
		diffs = append(diffs, schema.Regrouped(kind, s.Group, b.Schemas[kind].Group)...)
	}

	return diffs
}

// HasGroups reports whether the build has a kind whose grains are co-located by //grain:group.
func (b Build) HasGroups() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.Schemas)), func(s schema.Kind) bool { return s.Group != wire.Ungrouped })
}

// Regroups compares the groupings of a build with the groupings that members advertise. This covers the silos whose release
// predates the Record.
func (b Build) Regroups(t *view.Table) (diffs []schema.Difference) {
	for _, m := range t.Members {
		advertised := m.Groupings()
		for _, kind := range m.Kinds {
			if current, hasSchema := b.Schemas[kind]; hasSchema {
				diffs = appendNew(diffs, schema.Regrouped(kind, advertised[kind], current.Group))
			}
		}
	}

	return diffs
}

// storesValues reports whether a kind stores values of its own.
func storesValues(s schema.Kind) bool { return s.Is != wire.IsView && s.Is != wire.IsProcess }

// appendNew appends the differences whose text is not in the list yet: many schemas may differ in the same way.
func appendNew(diffs, more []schema.Difference) []schema.Difference {
	for _, d := range more {
		if !slices.ContainsFunc(diffs, func(o schema.Difference) bool { return o.Text == d.Text }) {
			diffs = append(diffs, d)
		}
	}

	return diffs
}

// compare compares a kind of a build with one schema that has run. A state or a method that the build lacks gives only a warning,
// because its values stay. So does a narrower integer, if the build's schema has run before, as in a rollback.
func (k Known) compare(id string, b Build, kind string) (refused, warned []schema.Difference) {
	current, hasSchema := b.Schemas[kind]
	if !hasSchema || id == b.ids[kind] {
		return nil, nil
	}

	ranBefore := slices.Contains(k.Kinds[kind].Schemas, b.ids[kind])
	for _, d := range schema.Compare(k.Schemas[id], current) {
		switch {
		// The build has removed a migration, and no stored value needs it any more.
		case d.Class == schema.Unconverted && max(k.Converted[kind][PartName(d.Part)], k.Kinds[kind].Since[PartName(d.Part)]) >= d.Part.OldestRead():
		case d.Class == schema.Lacks && ranBefore: // the build has run before, and got the warning at its first start
		case d.Class == schema.Lacks, d.Class == schema.Narrows && ranBefore:
			warned = append(warned, d)
		default:
			refused = append(refused, d)
		}
	}

	return refused, warned
}

// MayClash reports whether a build might be unable to run alongside a build that has run before.
func (k Known) MayClash(b Build) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.Schemas)), k.mayConflict)
}

func (k Known) mayConflict(current schema.Kind) bool {
	return isVersioned(current) || slices.ContainsFunc(k.Ran(current.Name), current.HasMoreReplicas)
}

// Beside returns the reasons why a build cannot run alongside the last build of a store.
func (k Known) Beside(store view.SiloID, t *view.Table, b Build, accepted []string) (diffs []schema.Difference) {
	for _, kind := range slices.Sorted(maps.Keys(b.Schemas)) {
		if current := b.Schemas[kind]; k.mayConflict(current) && !slices.Contains(accepted, kind) {
			if theirs, has := k.Of(store, current, t); has {
				diffs = append(diffs, schema.Beside(theirs, current)...)
			}
		}
	}

	return diffs
}

// Enter returns what is known once a silo has started with a build. The parameter stores lists the stores that belong to the
// cluster; other stores are forgotten. So are the schemas that the build is incompatible with, which can happen only if an
// administrator has accepted the differences of their kind.
func (k Known) Enter(run view.Run, b Build, stores []string) Known {
	next := k.successor()
	for kind, id := range b.ids {
		h := k.Kinds[kind]
		if k.mayDowngrade(b, kind) {
			h.Setbacks++
		}

		h.Schemas = slices.DeleteFunc(slices.Clone(h.Schemas), func(ran string) bool {
			refused, _ := k.compare(ran, b, kind)
			return len(refused) > 0
		})
		if id != "" && !slices.Contains(h.Schemas, id) {
			h.Schemas = append(h.Schemas, id)
			next.Schemas[id] = b.Schemas[kind]
		}

		h.Since = updateSince(h.Since, b, kind)
		next.Kinds[kind] = h
	}

	maps.DeleteFunc(next.Stores, func(id view.SiloID, _ Run) bool { return !slices.Contains(stores, string(id)) })
	next.Stores[run.ID], next.Builds[b.id()] = Run{run.Incarnation, b.id()}, b.ids

	for kind := range b.ids {
		h := next.Kinds[kind]
		h.Everywhere = h.Everywhere || !slices.ContainsFunc(stores, func(store string) bool {
			_, has := next.Builds[next.Stores[view.SiloID(store)].Build][kind]
			return !has
		})

		next.Kinds[kind] = h
	}

	next.prune()
	return next
}

// updateSince returns History.Since after a build has started.
func updateSince(oldest map[string]uint32, b Build, kind string) map[string]uint32 {
	current, hasSchema := b.Schemas[kind]
	if !hasSchema {
		return nil
	}

	for _, p := range current.Parts {
		if p.OldestRead() != max(1, oldest[PartName(p)]) {
			oldest = clone(oldest)
			oldest[PartName(p)] = p.OldestRead()
		}
	}

	return oldest
}

// mayDowngrade reports whether a build may write an older version of a kind's values than an earlier build had.
func (k Known) mayDowngrade(b Build, kind string) bool {
	current, hasSchema := b.Schemas[kind]
	return slices.ContainsFunc(k.Ran(kind), func(ran schema.Kind) bool {
		return slices.ContainsFunc(ran.Parts, func(p wire.PartSchema) bool {
			own, has := current.Part(p)
			return (has || !hasSchema) && own.Version() < p.Version()
		})
	})
}

// Notice records the silos in a membership table whose release predates the Record, because they do not add themselves to it.
// Each counts as a downgrade (History.Setbacks) of all kinds with versions. It returns false if there is nothing new.
func (k Known) Notice(t *view.Table, stores []string) (Known, bool) {
	var runs []view.Run
	for _, m := range t.Members {
		if !slices.Contains(m.Versions, Shown) && m.Incarnation > k.Stores[m.ID].Incarnation && slices.Contains(stores, string(m.ID)) {
			runs = append(runs, m.Run)
		}
	}

	if len(runs) == 0 {
		return k, false
	}

	next := k.successor()
	for _, run := range runs {
		next.Stores[run.ID] = Run{Incarnation: run.Incarnation}
	}

	for kind, h := range k.Kinds {
		if slices.ContainsFunc(k.Ran(kind), isVersioned) {
			h.Setbacks = h.Setbacks + 1
			h.Since = nil
			next.Kinds[kind] = h
		}
	}

	next.prune()
	return next, true
}

// successor returns a copy with the next serial number, whose maps may be changed.
func (k Known) successor() Known {
	return Known{Record{k.Serial + 1, clone(k.Kinds), clone(k.Stores), clone(k.Builds)}, clone(k.Schemas), k.Converted}
}

func clone[K comparable, V any](m map[K]V) map[K]V {
	c := make(map[K]V, len(m))
	maps.Copy(c, m)
	return c
}

// prune drops the builds that no store has.
func (k Known) prune() {
	used := map[string]bool{}
	for _, run := range k.Stores {
		used[run.Build] = true
	}
	maps.DeleteFunc(k.Builds, func(id string, _ map[string]string) bool { return !used[id] })
}

package region

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds entries that will never arrive, so that a read whose session token includes such an entry fails instead of
// waiting. An entry is the changes that one transaction has made to the variables that regions share. An origin is a region between
// two restores, and numbers its entries. A region's version vector (Has) holds the last number that it has applied of each origin.
//
// A region's sources are its own origin, and the origins of the clusters that it receives entries from. For a region, an origin
// has ended if the region knows that origin and it is not a source: its cluster was restored, replaced or removed. Each region
// reports its sources and its ended origins to the others, together with its vector. An entry is lost if every linked region has
// reported that the entry's origin has ended, that it lacks the entry, and that it has no source outside those regions. None of
// them can get the entry later, because the first to get it would have to receive it from one that already has it. That
// holds until an administrator links a removed region again. The other regions learn of that only from the next report.
//
// Reports may be old. But a report from before an origin began cannot name that origin, so the writes of a cluster that this
// region has had no contact with never count as lost. A region of an earlier release reports nothing, and so keeps tokens waiting.

// A report travels at the end of Import.Purged (a vector that otherwise lists completed erasures), as serials (commit.Serial, the
// id of an entry) with the number 0. Their field Era has one of these type codes, for a source or for an ended origin. Such a
// serial covers no entry, so all releases store it in commit.LinkedRegion, with the vector, and are not affected by it.
const codeSource, codeEnded = 1, 2

// sourcesOf returns the sources of a region. For a linked region that it has had no contact with, it returns a placeholder origin.
func sourcesOf(r *commit.Region) []crdt.Actor {
	all := []crdt.Actor{r.ID.Origin()}
	for _, other := range linkedRegions(r) {
		all = append(all, other.ID.Origin())
	}
	return all
}

// reportedOrigins returns the origins that a region has reported with the given type code.
func reportedOrigins(other commit.LinkedRegion, code uint64) (all []crdt.Actor) {
	for _, s := range other.Purged {
		if s.Number == 0 && s.Era == code {
			all = append(all, s.Origin)
		}
	}

	return all
}

// reportEnded adds the report of a region to a batch, if any origin has ended. It also replaces the sender's vector, which must be
// from the same moment. A ledger that is joining (merging) the states of a state transfer reports nothing, because its vector does
// not include them yet. Serves is then false. rec.Met has the origins that the region has ever been linked to.
func (rec Record) reportEnded(r *commit.Region, batch *commit.Import) {
	sources, ended := sourcesOf(r), slices.Clone(rec.Met)
	for _, o := range r.Origins {
		ended = append(ended, o.ID)
	}

	for _, other := range r.Others {
		ended = append(ended, reportedOrigins(other, codeEnded)...)
	}

	ended = slices.DeleteFunc(ended, func(origin crdt.Actor) bool { return slices.Contains(sources, origin) })
	slices.Sort(ended)
	ended = slices.Compact(ended)
	capacity := commit.MaxOrigins - len(r.Purged) - len(sources)
	if len(ended) == 0 || capacity <= 0 || !r.Serves() {
		return
	}

	batch.Has, batch.Purged = r.Has(), slices.Clone(r.Purged)
	for _, origin := range sources {
		batch.Purged = append(batch.Purged, commit.Serial{Origin: origin, Era: codeSource})
	}

	for _, origin := range ended[:min(capacity, len(ended))] {
		batch.Purged = append(batch.Purged, commit.Serial{Origin: origin, Era: codeEnded})
	}
}

// NeverGets reports whether a region lacks an entry of a vector, and no linked region will ever send it.
func NeverGets(r *commit.Region, wanted commit.Vector) bool {
	applied := r.Has()
	if !r.Serves() || applied.Covers(wanted) {
		return false
	}

	// If the vector has a later entry of a region than that region's last report, the report is out of date.
	others := linkedRegions(r)
	isOutdated := func(other commit.LinkedRegion) bool {
		return other.Has.Of(other.ID.Origin()) < wanted.Of(other.ID.Origin())
	}
	if slices.ContainsFunc(others, isOutdated) {
		return false
	}

	sources := sourcesOf(r)
	isUnknown := func(origin crdt.Actor) bool { return !slices.Contains(sources, origin) }
	return slices.ContainsFunc(wanted, func(s commit.Serial) bool {
		maySend := func(other commit.LinkedRegion) bool {
			return other.Has.Of(s.Origin) >= s.Number || !slices.Contains(reportedOrigins(other, codeEnded), s.Origin) ||
				slices.ContainsFunc(reportedOrigins(other, codeSource), isUnknown)
		}
		return applied.Of(s.Origin) < s.Number && isUnknown(s.Origin) && !slices.ContainsFunc(others, maySend)
	})
}

package region

import (
	"encoding/json"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the Record, in which a region stores what it has concluded about its own data. It is an ordinary record of ledger
// 0, so it survives restarts and changes of the leader, all silos read the same, and earlier releases keep it without reading it.
// The leader calls Review periodically, and writes the result if it has changed.

// RecordKey is where ledger 0 keeps the [Record]. The key reuses the grain kind of commit.HistoryKey, because an earlier release
// refuses to erase anything while the ledger has a kind that it does not know.
var RecordKey = commit.StateKey{Grain: wire.NewID(commit.HistoryKey.Grain.Kind(), "region"), State: wire.PlaceState}

// Record is what a region stores about its own data. The zero Record describes a region that serves and lacks nothing. So a
// region that an earlier release has set up counts as established. Its slices and maps are never changed in place.
type Record struct {
	// Joining is nil unless the region is new or restored, and has not caught up yet: see joining.go.
	Joining *Joining `json:"joining,omitempty"`
	// Repair tracks the loss of replicas: see repair.go.
	Repair Repair `json:"repair,omitzero"`
	// Met has the origins (the ids under which regions number their writes) of the clusters that this region has been linked to,
	// oldest first: see ended_origins.go.
	Met []crdt.Actor `json:"met,omitempty"`
}

// ReadRecord returns the Record of a replica of ledger 0, and its version.
func ReadRecord(l *commit.Ledger) (rec Record, version commit.Attempt) {
	version, value, _ := l.Get(RecordKey)
	if json.Unmarshal(value, &rec) != nil { // it is absent
		return Record{}, version
	}
	return rec, version
}

// Encode returns the value for [RecordKey].
func (rec Record) Encode() []byte {
	b, _ := json.Marshal(rec) // cannot fail: only numbers and strings
	return b
}

// Facts are the inputs of [Record.Review]. Read Links and Stores before Region.
type Facts struct {
	Links []Status
	// Stores are the ids of the cluster's stores (the silos' data directories), sorted. Keepers are the stores on which variables
	// are currently placed. HandedOver reports whether a store that is down or has left gave its variables to other stores.
	Stores     []string
	Keepers    []string
	HandedOver func(store string) bool
	// Replicas is the smallest number of replicas that a global variable is declared with.
	Replicas int
	Region   commit.Region
	Era      uint64 // the ledger's restore epoch
	Pos      uint64 // the ledger's position
}

// Review returns the Record that follows from some [Facts]. It is for the silo that runs the links. It changes nothing while the
// region has no links, or cannot serve the variables that regions share (Region.Serves).
func (rec Record) Review(f Facts) Record {
	if !f.Region.Serves() || len(f.Region.Others) == 0 {
		return rec
	}

	rec.Joining = rec.joining(&f.Region)
	if rec.Joining != nil {
		rec.Joining = rec.Joining.review(&f)
	}

	rec.Repair = rec.Repair.review(&f)
	for _, other := range linkedRegions(&f.Region) {
		if origin := other.ID.Origin(); other.ID.Cluster != "" && !slices.Contains(rec.Met, origin) {
			rec.Met = slices.Concat(rec.Met[max(0, len(rec.Met)+1-commit.MaxOrigins):], []crdt.Actor{origin})
		}
	}

	return rec
}

// link returns the status of the link from a region. It is zero if the link has not started.
func (f *Facts) link(name string) Status {
	if i := slices.IndexFunc(f.Links, func(s Status) bool { return s.Region == name }); i >= 0 {
		return f.Links[i]
	}
	return Status{}
}

// linkedRegions returns the other regions that are not removed.
func linkedRegions(r *commit.Region) []commit.LinkedRegion {
	return slices.DeleteFunc(slices.Clone(r.Others), func(other commit.LinkedRegion) bool { return other.Removed })
}

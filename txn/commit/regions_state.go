package commit

import (
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file defines Region, the replicated record that ledger 0 keeps about its own region and the linked regions, and the errors
// of a link between regions. The link (cluster/internal/region) reads copies of the record through Ledger.Region. The rules that
// change it are in regions.go and the other files whose names begin with regions_.

// RegionFormat is the first format with regions.
const RegionFormat = formatV7

// MaxRegionName bounds the name of a region, and the id of its cluster, in bytes.
const MaxRegionName = 128

// RegionID identifies a region and the cluster that currently runs it.
type RegionID struct {
	Name string `pb:"1,max=MaxRegionName"` // empty until the cluster is configured for linking
	// Founder is the id of the cluster that bootstrapped the region. Cluster is the id of the current cluster, which may have
	// been restored from a backup.
	Founder string `pb:"2,max=MaxRegionName"`
	Cluster string `pb:"3,max=MaxRegionName"`
	// Since orders the clusters that have the same Founder. It is approximately when the current cluster began, in nanoseconds
	// since 1970.
	Since int64 `pb:"4"`
}

// Origin returns the id under which the cluster numbers its entries. It is also the actor of their dots. No silo or device has
// that actor.
func (id RegionID) Origin() crdt.Actor {
	// Origins are in the upper half of the actors below those of devices, which begin at crdt.FirstOverlay.
	const first = crdt.FirstOverlay / 2
	return first + crdt.Actor(xxh3.HashString(id.Cluster))%first
}

// LinkedRegion is what a region knows about another region.
type LinkedRegion struct {
	// Before the first contact, only the Name of ID is set.
	ID      RegionID `pb:"1"`
	Removed bool     `pb:"2"`
	// Has and Purged are the version vectors of applied entries and of completed erasures that the other region last reported: see
	// [Region].
	Has    Vector `pb:"3"`
	Purged Vector `pb:"4"`
}

// Region is what ledger 0 knows about its own region and the other regions at one position. It is zero in a cluster without
// global variables.
//
//pb:options append=*body decode=decodeRegion
type Region struct {
	ID RegionID `pb:"1"`
	// Founded is set once this ledger has bootstrapped the origin of ID, so that the origin is its own. It is false in a backup.
	Founded  bool           `pb:"2"`
	Families []string       `pb:"3"` // the kinds of the global variables, sorted
	Others   []LinkedRegion `pb:"4"`
	Origins  []Origin       `pb:"5"`
	// Purged covers the erasures that the silos of this region have carried out: see [Purge].
	Purged Vector `pb:"6"`
	// LogBytes is the approximate size of the region's log, and LogLimit is its size limit.
	LogBytes uint64 `pb:"7"`
	LogLimit uint64 `pb:"8"`
	logged   uint64 `pb:"9"` // the number of entries ever appended to the log
	Stage    Staged `pb:"10"`
	// Dropped lists the families that any region has dropped, sorted. They also remain in Families.
	Dropped []string `pb:"11"`

	// sweeping is set while variables of dropped families may remain among the tags after swept.
	sweeping bool `pb:"12"`
	swept    Tag  `pb:"13,omitzero,get=DecodeTag"`
	// unscrubbed holds, for each deleted variable that still has deltas in the log, the key of the first such row without its
	// prefix.
	unscrubbed [][]byte `pb:"14"`
}

// Region returns a copy of what the ledger knows about regions.
func (l *Ledger) Region() Region {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.clone()
}

// clone returns a copy that shares only data which is never changed in place.
func (r *Region) clone() Region {
	c := *r
	c.Others = slices.Clone(r.Others)
	c.Origins = slices.Clone(r.Origins)
	return c
}

// IsGlobal reports whether the variables of a kind are global.
func (r *Region) IsGlobal(kind string) bool {
	_, found := slices.BinarySearch(r.Families, kind)
	return found
}

// IsDropped reports whether the global family of a kind is dropped. A local variable of that kind is not affected.
func (r *Region) IsDropped(kind string) bool { return slices.Contains(r.Dropped, kind) }

// Scrubbing reports whether the log still contains keys or deltas of deleted variables. An erasure waits for scrubbing to finish
// before it replaces files.
func (r *Region) Scrubbing() bool { return r.sweeping || len(r.unscrubbed) > 0 }

// Serves reports whether global variables can be read and written now. They are unavailable while the ledger joins the states of
// another region, and between a restore and the following [SetRegion].
func (r *Region) Serves() bool { return r.Founded && !r.Stage.Whole }

// Has returns the vector of the entries that have been applied.
func (r *Region) Has() Vector { return r.vector(func(o *Origin) uint64 { return o.Number }) }

// Trimmed returns the vector of the entries that are no longer in the log. A region that lacks one of them needs a state
// transfer.
func (r *Region) Trimmed() Vector { return r.vector(func(o *Origin) uint64 { return o.Trimmed }) }

// Erasures returns the vector of the entries that request an erasure. This region must carry out an erasure unless Purged covers
// that vector.
func (r *Region) Erasures() Vector { return r.vector(func(o *Origin) uint64 { return o.Erasure }) }

func (r *Region) vector(number func(*Origin) uint64) Vector {
	v := make(Vector, 0, len(r.Origins))
	for i := range r.Origins {
		if o := &r.Origins[i]; number(o) > 0 {
			v = append(v, o.serial(number(o)))
		}
	}

	return v
}

// Unpurged returns the names of the other regions that have not confirmed all erasures known to this region. A confirmation can
// arrive before the entries of the region that sent it. It counts only once this region has the entries that requested the
// confirmed erasures, because one erasure may have led to another.
func (r *Region) Unpurged() []string {
	erasures := r.Erasures()
	applied := r.Has()

	return r.otherNames(func(other LinkedRegion) bool { return !other.Purged.Covers(erasures) || !applied.Covers(other.Purged) })
}

// otherNames returns the names of the other regions that match and are not removed.
func (r *Region) otherNames(matches func(LinkedRegion) bool) (names []string) {
	for _, other := range r.Others {
		if !other.Removed && matches(other) {
			names = append(names, other.ID.Name)
		}
	}

	return names
}

// Other returns the region with a name, or nil.
func (r *Region) Other(name string) *LinkedRegion {
	if i := slices.IndexFunc(r.Others, func(other LinkedRegion) bool { return other.ID.Name == name }); i >= 0 {
		return &r.Others[i]
	}
	return nil
}

// origin returns the origin with the given id, or nil if it is unknown.
func (r *Region) origin(id crdt.Actor) *Origin {
	for i := range r.Origins {
		if r.Origins[i].ID == id {
			return &r.Origins[i]
		}
	}

	return nil
}

// admit returns nil if this region may exchange entries with the cluster id. That is the case if id is the known cluster of that
// region name, the first cluster seen under that name, or a later restore of the known cluster.
func (r *Region) admit(id RegionID) *LinkError {
	switch other := r.Other(id.Name); {
	case other == nil || !r.Founded || id.Cluster == "":
		return LinkStranger.Errorf("region %q does not know a region %q. Give each region the names and addresses of all others", r.ID.Name, id.Name)
	case other.Removed:
		return LinkRemoved.Errorf("region %q has removed region %q. Remove it in all regions, or link it again", r.ID.Name, id.Name)
	case other.ID.Cluster == "" || other.ID == id || other.ID.Founder == id.Founder && other.ID.Since < id.Since:
		return nil
	default:
		return LinkStranger.Errorf("region %q knows region %q as cluster %s, and cluster %s is no later restore of that. Correct the address, "+
			"or run siloctl remove-region and relink-region in region %[1]q", r.ID.Name, id.Name, other.ID.Cluster, id.Cluster)
	}
}

// Contradicts returns an error if this ledger has different entries than v under the same numbers. Any replica can check this,
// even a lagging one.
func (r *Region) Contradicts(v Vector) *LinkError {
	for _, s := range v {
		if o := r.origin(s.Origin); o != nil && o.contradicts(s) {
			return r.rollbackError(s.Origin)
		}
	}

	return nil
}

func (r *Region) rollbackError(origin crdt.Actor) *LinkError {
	subject := "a region"
	for _, other := range append([]LinkedRegion{{ID: r.ID}}, r.Others...) {
		if other.ID.Origin() == origin {
			subject = fmt.Sprintf("region %q", other.ID.Name)
		}
	}

	return LinkWentBack.Errorf("%s has lost writes that another region has: its silos have started from copies of their directories. "+
		"Restore it from a backup that is older than those copies, and also each region that has taken its later writes", subject)
}

// LinkCause is the reason why replication from one region to another has stopped.
type LinkCause uint8

// The values of LinkCause. Their numbers are stored and sent.
const (
	LinkUnreachable LinkCause = iota + 1 // the other region does not answer, or a ledger has no leader
	LinkGap                              // a message was lost, so the link starts again
	LinkTrimmed                          // the sender's log does not go back far enough, so the receiver needs a state transfer
	LinkLacks                            // the receiver cannot store a variable
	LinkStranger                         // a cluster is not the expected region
	LinkRemoved                          // one region has removed the other
	LinkWentBack                         // a region was rolled back without a restore
	LinkInvalid                          // a message is malformed, or exceeds a limit
)

var linkCauseNames = [...]string{"none", "unreachable", "gap", "trimmed", "lacks", "stranger", "removed", "went back", "invalid"}

func (c LinkCause) String() string {
	if int(c) < len(linkCauseNames) {
		return linkCauseNames[c]
	}
	return fmt.Sprintf("cause %d", uint8(c))
}

// Errorf returns an error with this cause.
func (c LinkCause) Errorf(format string, args ...any) *LinkError {
	return &LinkError{c, fmt.Sprintf(format, args...)}
}

// LinkError is a cause, with a text that names the next step.
type LinkError struct {
	Cause LinkCause
	Text  string
}

func (e *LinkError) Error() string { return e.Text }

// result converts e, which may be nil, into the result of an [Import].
func (e *LinkError) result() Result {
	if e == nil {
		return Result{Code: Done}
	}
	return Result{Code: Invalid, Reason: e.Text, Reply: []byte{byte(e.Cause)}, HasReply: true}
}

// LinkErrorOf decodes the result of an [Import]. It returns nil if the Import was accepted.
func LinkErrorOf(r Result) *LinkError {
	switch {
	case r.Code == Done:
		return nil
	case len(r.Reply) == 1:
		return &LinkError{LinkCause(r.Reply[0]), r.Reason}
	}

	return &LinkError{LinkInvalid, r.Reason}
}

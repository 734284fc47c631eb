package commit

import (
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file has Region, the replicated record that ledger 0 keeps of its own region and the linked ones, and the errors of a
// link between regions. The link (cluster/internal/region) reads copies of it through Ledger.Region. The rules that change
// it are in regions.go and the files regions_*.go.

// RegionFormat is the first format with regions.
const RegionFormat = formatV7

// MaxRegionName bounds the name of a region, and the id of its cluster, in bytes.
const MaxRegionName = 128

// RegionID says which cluster is a region.
type RegionID struct {
	Name string `pb:"1,max=MaxRegionName"` // empty until the cluster is to be linked
	// Founder is the id of the region's first cluster. Cluster is that of the present one, which may come from a backup.
	Founder string `pb:"2,max=MaxRegionName"`
	Cluster string `pb:"3,max=MaxRegionName"`
	// Since orders the clusters of one founder. It is about when the present one began, in nanoseconds since 1970.
	Since int64 `pb:"4"`
}

// Origin names the entries that the cluster makes. It is also the actor of their dots. No silo and no device has that actor.
func (id RegionID) Origin() crdt.Actor {
	// Origins are in the upper half of the actors below those of devices, which begin at crdt.FirstOverlay.
	const first = crdt.FirstOverlay / 2
	return first + crdt.Actor(xxh3.HashString(id.Cluster))%first
}

// LinkedRegion is what a region knows of another.
type LinkedRegion struct {
	// ID has only the name before the first contact.
	ID      RegionID `pb:"1"`
	Removed bool     `pb:"2"`
	// Has and Purged are what it has last said of itself: see [Region].
	Has    Vector `pb:"3"`
	Purged Vector `pb:"4"`
}

// Region is what ledger 0 knows of its region and the others at one position. It is zero in a cluster without global variables.
//
//pb:options append=*body decode=decodeRegion
type Region struct {
	ID RegionID `pb:"1"`
	// Founded says that the origin of ID is this ledger's own. It is false in a backup.
	Founded  bool           `pb:"2"`
	Families []string       `pb:"3"` // the kinds of the global variables, sorted
	Others   []LinkedRegion `pb:"4"`
	Origins  []Origin       `pb:"5"`
	// Purged has the erasures that the silos of this region have carried out: see [Purge].
	Purged Vector `pb:"6"`
	// LogBytes is about what the log takes, and LogLimit its bound.
	LogBytes uint64 `pb:"7"`
	LogLimit uint64 `pb:"8"`
	logged   uint64 `pb:"9"` // counts the entries that were ever in the log
	Stage    Staged `pb:"10"`
	// Dropped has the families that any region has dropped, sorted. They stay in Families.
	Dropped []string `pb:"11"`

	// sweeping says that the variables with tags after swept may still include some of dropped families.
	sweeping bool `pb:"12"`
	swept    Tag  `pb:"13,omitzero,get=DecodeTag"`
	// unscrubbed has the first row of each deleted variable whose deltas are still in the log, without the prefix of such rows.
	unscrubbed [][]byte `pb:"14"`
}

// Region returns what the ledger knows of regions.
func (l *Ledger) Region() Region {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.clone()
}

// clone shares only what is never changed in place.
func (r *Region) clone() Region {
	c := *r
	c.Others = slices.Clone(r.Others)
	c.Origins = slices.Clone(r.Origins)
	return c
}

// IsGlobal says whether the variables of a kind are global.
func (r *Region) IsGlobal(kind string) bool {
	_, is := slices.BinarySearch(r.Families, kind)
	return is
}

// IsDropped says whether the global family of a kind is dropped. A local variable of that kind is not concerned.
func (r *Region) IsDropped(kind string) bool { return slices.Contains(r.Dropped, kind) }

// Scrubbing says that the log still has keys or deltas that are deleted. An erasure waits for that before it replaces files.
func (r *Region) Scrubbing() bool { return r.sweeping || len(r.unscrubbed) > 0 }

// Serves says whether global variables can be read and written now. They cannot while the ledger joins the states of another
// region, nor between a restore and its [SetRegion].
func (r *Region) Serves() bool { return r.Founded && !r.Stage.Whole }

// Has returns the entries that are applied.
func (r *Region) Has() Vector { return r.vector(func(o *Origin) uint64 { return o.Number }) }

// Trimmed returns the entries that the log does not have any more. A region that lacks one of them needs states.
func (r *Region) Trimmed() Vector { return r.vector(func(o *Origin) uint64 { return o.Trimmed }) }

// Erasures returns the entries that ask for an erasure. One is due here unless Purged covers them.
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

// Unpurged names the other regions that have not confirmed all erasures that this one knows of. A confirmation can overtake
// the entries of its region. It counts only when this one has those that ask, because one erasure may have led to another.
func (r *Region) Unpurged() []string {
	erasures := r.Erasures()
	has := r.Has()

	return r.others(func(other LinkedRegion) bool { return !other.Purged.Covers(erasures) || !has.Covers(other.Purged) })
}

// others names some of the regions that are not removed.
func (r *Region) others(counts func(LinkedRegion) bool) (names []string) {
	for _, other := range r.Others {
		if !other.Removed && counts(other) {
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

// origin returns nil for one that is unknown.
func (r *Region) origin(id crdt.Actor) *Origin {
	for i := range r.Origins {
		if r.Origins[i].ID == id {
			return &r.Origins[i]
		}
	}

	return nil
}

// admit returns nil if this region may exchange entries with the cluster id: it is the known cluster of that name, the first
// of that name, or a later restore of it.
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

// Contradicts returns an error if this ledger has other entries than a vector under the same numbers. Any replica can tell that.
func (r *Region) Contradicts(v Vector) *LinkError {
	for _, s := range v {
		if o := r.origin(s.Origin); o != nil && o.contradicts(s) {
			return r.wentBack(s.Origin)
		}
	}

	return nil
}

func (r *Region) wentBack(origin crdt.Actor) *LinkError {
	who := "a region"
	for _, other := range append([]LinkedRegion{{ID: r.ID}}, r.Others...) {
		if other.ID.Origin() == origin {
			who = fmt.Sprintf("region %q", other.ID.Name)
		}
	}

	return LinkWentBack.Errorf("%s has lost writes that another region has: its silos have started from copies of their directories. "+
		"Restore it from a backup that is older than those copies, and also each region that has taken its later writes", who)
}

// LinkCause says why nothing passes from one region to another.
type LinkCause uint8

// The causes. Their numbers are stored and sent.
const (
	LinkUnreachable LinkCause = iota + 1 // the other region does not answer, or a ledger has no leader
	LinkGap                              // something was lost on the way: the link begins again
	LinkTrimmed                          // the sender's log does not go back far enough: the receiver needs states
	LinkLacks                            // the receiver cannot keep a variable
	LinkStranger                         // a cluster is not the region that it should be
	LinkRemoved                          // one region has removed the other
	LinkWentBack                         // a region has gone back in time without a restore
	LinkInvalid                          // a message makes no sense, or is over a limit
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

// result is the answer to an [Import]. e may be nil.
func (e *LinkError) result() Result {
	if e == nil {
		return Result{Code: Done}
	}
	return Result{Code: Invalid, Reason: e.Text, Reply: []byte{byte(e.Cause)}, HasReply: true}
}

// LinkErrorOf reads the answer to an [Import]. It returns nil if that was taken.
func LinkErrorOf(r Result) *LinkError {
	switch {
	case r.Code == Done:
		return nil
	case len(r.Reply) == 1:
		return &LinkError{LinkCause(r.Reply[0]), r.Reason}
	}

	return &LinkError{LinkInvalid, r.Reason}
}

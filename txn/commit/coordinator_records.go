package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// With each reply to a call, a participant sends a Record of what it has read and written for the attempt. The coordinator's
// Block merges the records, and builds the Decision from them.

// Participant is a grain that a transaction has called, and its location.
type Participant struct {
	Node       string // address of the silo
	Grain      wire.ID
	Activation uint64 // uniquely identifies this activation and the attempt's participation in it; never reused
}

// Record is everything that one participant has done for one attempt so far. A later revision replaces an earlier one, so records
// may arrive late, twice or out of order. A participant that ran calls without reading or changing anything has an empty record,
// because it too must be told the outcome.
type Record struct {
	Participant Participant
	Revision    uint64
	Reads       []Read
	Writes      []Write
	Ops         []Operation
	// Passed is set if the attempt has released the grain's lock early. The grain then need not be told of the submission.
	Passed bool
}

// Follows reports whether r can be a later revision of earlier. A read is never withdrawn, and never changes its version.
func (r *Record) Follows(earlier *Record) bool {
	return r.Participant.Activation == earlier.Participant.Activation && len(r.Reads) >=
		len(earlier.Reads) && slices.Equal(r.Reads[:len(earlier.Reads)], earlier.Reads)
}

// Records holds a record for each grain, in the order in which the grains joined. The zero value is empty.
type Records struct {
	All   []Record
	index map[wire.ID]int // nil while a linear search is faster
}

// maxLinearSearch is the number of records up to which no index is built.
const maxLinearSearch = 8

// Of returns the record of a grain, or nil if there is none. The pointer is valid until the next Add.
func (r *Records) Of(grain wire.ID) *Record {
	if r.index != nil {
		if i, ok := r.index[grain]; ok {
			return &r.All[i]
		}
		return nil
	}

	for i := range r.All {
		if r.All[i].Participant.Grain == grain {
			return &r.All[i]
		}
	}

	return nil
}

// Add adds the record of a grain that has no record yet.
func (r *Records) Add(rec Record) {
	r.All = append(r.All, rec)
	if r.index == nil && len(r.All) > maxLinearSearch {
		r.index = map[wire.ID]int{}
	}

	for i := len(r.index); r.index != nil && i < len(r.All); i++ {
		r.index[r.All[i].Participant.Grain] = i
	}
}

// Pass sets Passed in the record of a grain, if there is one.
func (r *Records) Pass(grain wire.ID) {
	if rec := r.Of(grain); rec != nil {
		rec.Passed = true
	}
}

package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A participant reports what it has read and written for an attempt as a Record, with each answer to a call. The
// coordinator's Block merges the records, and makes the Decision of them.

// Participant is one grain that a block called, and where.
type Participant struct {
	Node       string // address of the silo
	Grain      wire.ID
	Activation uint64 // names this activation, and the attempt's stay there, apart from every other, ever
}

// Record is what one participant did for one attempt so far, all of it; a later revision replaces an
// earlier one, so that records may come late, twice and out of order. A participant that only ran
// calls has a record without contents: it too must hear the outcome.
type Record struct {
	Participant Participant
	Revision    uint64
	Reads       []Read
	Writes      []Write
	Ops         []Operation
	// Passed says that the attempt has released the grain's lock early. The grain need not hear of the submission.
	Passed bool
}

// Follows says whether r can be a later revision of had: what was read is never taken back, nor seen in another
// version.
func (r *Record) Follows(had *Record) bool {
	return r.Participant.Activation == had.Participant.Activation && len(r.Reads) >= len(had.Reads) && slices.Equal(r.Reads[:len(had.Reads)], had.Reads)
}

// Records has a record for each grain, in the order in which they joined. The zero value has none.
type Records struct {
	All   []Record
	index map[wire.ID]int // nil while a search is faster
}

// maxLinearSearch is how many records are found without an index.
const maxLinearSearch = 8

// Of returns the record of a grain, nil if there is none. It is valid until the next Add.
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

// Add adds the record of a grain that has none.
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

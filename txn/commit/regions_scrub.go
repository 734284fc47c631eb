package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// This file removes deleted variables from the region's log, and deletes the variables of dropped families. Work that exceeds the
// limit of one command is left for a later [Tidy], the command for background maintenance.

const (
	scrubBatchSize = 256 // deltas per deletion
	sweepBatchSize = 64  // variables per Tidy
)

// scrub removes the key and the deltas of a variable that the entry deletedBy has deleted.
func (r *regions) scrub(deletion GlobalChange, deletedBy Serial) {
	tag := string(deletion.Deletes[:])
	r.rows.PutRow(nameRow+tag, string(globalName{wire.NewID(deletion.Variable.Kind(), ""), deletedBy}.body(nil)))
	r.removeDeltas(tag, scrubBatchSize)
}

// removeDeltas removes at most limit deltas of a variable, and records in unscrubbed where to resume. start is the variable's
// tag, or such a resume point.
func (r *regions) removeDeltas(start string, limit int) {
	rows := r.rows.CaptureRows()
	defer rows.Release()

	_ = rows.Scan(deltaRow+start[:len(Tag{})], start[len(Tag{}):], func(key, _ string) bool { // a failure halts the ledger
		limit--
		if limit < 0 {
			r.unscrubbed = append(r.unscrubbed, []byte(key[len(deltaRow):]))
			return false
		}

		r.rows.RemoveRow(key)
		return true
	})
}

// drop marks families as dropped, and begins a sweep: a scan of all global variables, in batches, that deletes those of dropped
// families.
func (r *regions) drop(kinds []string) {
	if all := sortedUnion(r.Dropped, kinds); len(all) > len(r.Dropped) {
		r.Dropped, r.sweeping, r.swept = all, true, Tag{}
	}
}

// scrubNextBatch performs one batch of the work that [Region.Scrubbing] reports.
func (r *regions) scrubNextBatch() {
	if len(r.unscrubbed) > 0 {
		from := r.unscrubbed[0]
		r.unscrubbed = r.unscrubbed[1:]
		r.removeDeltas(string(from), trimBatchSize)
	} else if r.sweeping {
		page, _ := readPage(r.rows.CaptureRows(), r.swept, sweepBatchSize) // a failure halts the ledger
		r.sweeping, r.swept = page.Last != Tag{}, page.Last

		for _, variable := range page.Alive {
			if r.IsDropped(variable.Kind()) {
				r.join([]GlobalChange{DeletionOf(variable)})
			}
		}
	}
}

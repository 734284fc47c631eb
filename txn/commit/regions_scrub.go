package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// This file takes deleted variables out of the log, and deletes those of dropped families. What is too much for one command waits
// for a Tidy.

const (
	scrubAtOnce = 256 // deltas for each deletion
	sweepAtOnce = 64  // variables for each Tidy
)

// scrub removes the key and the deltas of a variable, which the entry at has deleted.
func (r *regions) scrub(deletion GlobalChange, at Serial) {
	tag := string(deletion.Deletes[:])
	r.rows.PutRow(nameRow+tag, string(globalName{wire.NewID(deletion.Variable.Kind(), ""), at}.body(nil)))
	r.removeDeltas(tag, scrubAtOnce)
}

// removeDeltas removes up to so many deltas of a variable, and notes where to go on. from is its tag, or such a note.
func (r *regions) removeDeltas(from string, most int) {
	rows := r.rows.CaptureRows()
	defer rows.Release()

	_ = rows.Scan(deltaRow+from[:len(Tag{})], from[len(Tag{}):], func(key, _ string) bool { // a failure halts the ledger
		most--
		if most < 0 {
			r.unscrubbed = append(r.unscrubbed, []byte(key[len(deltaRow):]))
			return false
		}

		r.rows.RemoveRow(key)
		return true
	})
}

// drop closes some families, and begins to look for their variables.
func (r *regions) drop(kinds []string) {
	if all := sortedUnion(r.Dropped, kinds); len(all) > len(r.Dropped) {
		r.Dropped, r.sweeping, r.swept = all, true, Tag{}
	}
}

// tidyDeleted does a part of what [Region.Scrubbing] tells of.
func (r *regions) tidyDeleted() {
	if len(r.unscrubbed) > 0 {
		from := r.unscrubbed[0]
		r.unscrubbed = r.unscrubbed[1:]
		r.removeDeltas(string(from), trimAtOnce)
	} else if r.sweeping {
		page, _ := readPage(r.rows.CaptureRows(), r.swept, sweepAtOnce) // a failure halts the ledger
		r.sweeping, r.swept = page.Last != Tag{}, page.Last

		for _, variable := range page.Alive {
			if r.IsDropped(variable.Kind()) {
				r.join([]GlobalChange{DeletionOf(variable)})
			}
		}
	}
}

package host

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides when a doubtful entry may leave the record of a job. An entry is doubtful while a set may or may not
// hold its element: the addition was begun, or the process has removed the element (see outputs.go). While the entry is
// there, each run that does not want the element removes it again if it turns up. Without the entry, a late addition would
// stay for ever.
//
// A set's Assign calls these methods, on the goroutine of the run:
//
//  1. Ripe, for the elements of which no addition can be under way. Assign then reads the set at all replicas.
//  2. TookBack, after it has removed elements that were on record as written, and that the set held.
//  3. Forget, for the ripe elements that no replica holds.
//
// The read alone proves nothing while an addition is under way, or is only on a silo that is down. So an element is ripe at
// once only after TookBack. Any other has to wait for doubtTime, or for doubtTimeWithDead while a silo is away. The waits
// are kept in memory, and begin anew when the job moves.

const (
	// doubtTime is far longer than a run and its requests last.
	doubtTime = 10 * time.Minute
	// doubtTimeWithDead is how long a silo that is down may take to bring its last writes.
	doubtTimeWithDead = 7 * 24 * time.Hour
	// askAgain is after how long Assign asks all replicas again, if one has not answered.
	askAgain = time.Minute
	// forgetBytes of entries are removed by one write.
	forgetBytes = 16 << 10
)

// doubts is what a job knows of the doubtful entries of its record.
type doubts struct {
	// since has, by record.Output, since when an element is in doubt. The zero time says that the job has seen the write,
	// and has removed the element.
	since map[string]time.Time
	asked time.Time // when Ripe last returned elements; zero once Forget has followed
}

func (d *doubts) set(output string, since time.Time) {
	if d.since == nil {
		d.since = map[string]time.Time{}
	}
	d.since[output] = since
}

// read updates the doubts from the entries that the record has now. left are the entries that this job knew before. The wait
// begins now for a doubtful entry that is new to the job.
func (d *doubts) read(left, entries map[string]struct{}) {
	before := d.since
	now := time.Now()
	d.since = nil
	for entry := range entries {
		mark, output, _ := record.Parse(entry)
		_, own := left[entry]
		since, known := before[output]
		if mark == record.Doubtful && (!own || !known) {
			d.set(output, now)
		} else if _, done := d.since[output]; known && !done { // a doubt outlives a later write of its element
			d.set(output, since)
		}
	}
}

// renew notes that an element is written or removed again. If the element is waiting, its wait begins anew. If it was ripe
// at once, it no longer is.
func (d *doubts) renew(output string) {
	if d.since[output].IsZero() {
		delete(d.since, output)
	} else {
		d.since[output] = time.Now()
	}
}

// TookBack says that the run has removed elements that were on record as written, and that the set held. Their additions
// have arrived, so they are ripe at once. An element that is waiting because of another addition goes on waiting.
func (t *turn) TookBack(variable wire.ID, elems []string) {
	for _, e := range elems {
		if output := record.Output(variable, e); t.job.doubts.since[output].IsZero() {
			t.job.doubts.set(output, time.Time{})
		}
	}
}

// Ripe returns the elements that may leave the record if no replica holds them. It returns none unless they are more than least.
func (t *turn) Ripe(variable wire.ID, least int) (elems []string) {
	d := &t.job.doubts
	// d.asked stays set if no Forget has followed, as when a replica did not answer.
	if len(d.since) <= least || time.Since(d.asked) < askAgain {
		return nil
	}

	wait := doubtTime
	away := func(m view.Member) bool { return m.State != view.Active && t.s.host.mayReturn(m) }
	if v := t.s.host.config.Views.Current(); v == nil || slices.ContainsFunc(v.Members, away) {
		wait = doubtTimeWithDead
	}

	prefix := record.Output(variable, "")
	before := time.Now().Add(-wait)
	for output, since := range d.since {
		if e, ours := strings.CutPrefix(output, prefix); ours && since.Before(before) {
			elems = append(elems, e)
		}
	}

	if len(elems) <= least {
		return nil
	}

	d.asked = time.Now()
	return elems
}

// Forget takes the doubtful entries of elements off the record: those that the run has read there.
func (t *turn) Forget(ctx context.Context, variable wire.ID, elems []string) error {
	if err := t.may(); err != nil {
		return fmt.Errorf("the record of what process %s writes to variable %s: %w", t.job.p.name, variable, err)
	}

	t.job.doubts.asked = time.Time{}
	outputs := map[string]bool{}
	for _, e := range elems {
		outputs[record.Output(variable, e)] = true
	}

	return t.removeEntries(ctx, func(entry string) bool {
		mark, output, _ := record.Parse(entry)
		return mark == record.Doubtful && outputs[output]
	})
}

// removeEntries takes some of the entries that the job knows off its record.
func (t *turn) removeEntries(ctx context.Context, goes func(entry string) bool) error {
	var writes [][]string
	size := forgetBytes
	for entry := range t.job.outputs {
		if _, output, _ := record.Parse(entry); goes(entry) {
			size += len(entry) + entryOverhead
			if size > forgetBytes {
				writes = append(writes, nil)
				size = len(entry)
			}

			writes[len(writes)-1] = append(writes[len(writes)-1], entry)
			delete(t.job.outputs, entry)
			delete(t.job.doubts.since, output)
		}
	}

	for _, entries := range writes {
		if err := record.At(t.engine, t.job.p.name, t.job.key).Remove(ctx, entries...); err != nil {
			return err
		}
	}

	return nil
}

// entryOverhead is about what a write needs for an entry, besides its text.
const entryOverhead = 24

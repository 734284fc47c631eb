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

// This file decides when an uncertain entry may be removed from the record of a job (one key of a process). An entry is uncertain
// while it is unknown whether a set holds its element: either an addition was started, or the process has removed the element (see
// outputs.go). While the entry exists, each run that does not want the element removes it again if it reappears. Without the entry,
// a late addition would remain forever.
//
// A set's Assign calls these methods, on the goroutine of the run:
//
//  1. Ripe, to get the elements for which no addition can be in flight, and whose entries may therefore be removed. Assign then
//     reads the set at all replicas.
//  2. TookBack, after it has removed elements that were recorded as written, and that the set held.
//  3. Forget, for those of the elements from step 1 that no replica holds.
//
// The read alone proves nothing while an addition is in flight, or exists only on a silo that is down. Ripe therefore returns an
// element immediately only after TookBack. Any other element has to wait for uncertainTTL, or for uncertainTTLWithDeadSilo while
// a silo is down. The waiting times are kept in memory, and restart when the job moves.

const (
	// uncertainTTL is the normal waiting time. It is far longer than a run and its requests can last.
	uncertainTTL = 10 * time.Minute
	// uncertainTTLWithDeadSilo is how long a silo that is down may take to deliver its last writes.
	uncertainTTLWithDeadSilo = 7 * 24 * time.Hour
	// recheckInterval is how long Assign waits before it asks all replicas again, if a replica has not answered.
	recheckInterval = time.Minute
	// maxForgetBytes limits the size of the entries that one write removes.
	maxForgetBytes = 16 << 10
)

// uncertainEntries is a job's in-memory state about the uncertain entries of its record.
type uncertainEntries struct {
	// since maps a record.Output to the time at which the element became uncertain. The zero time means that the job has seen the
	// element in the set, and has removed it (see TookBack).
	since       map[string]time.Time
	lastChecked time.Time // when Ripe last returned elements; zero once Forget has followed
}

func (d *uncertainEntries) set(output string, since time.Time) {
	if d.since == nil {
		d.since = map[string]time.Time{}
	}
	d.since[output] = since
}

// update brings d in line with the current entries of the record. previous holds the entries that this job knew before. For an
// uncertain entry that is new to the job, the waiting time starts now.
func (d *uncertainEntries) update(previous, entries map[string]struct{}) {
	before := d.since
	now := time.Now()
	d.since = nil
	for entry := range entries {
		tag, output, _ := record.Parse(entry)
		_, wasKnown := previous[entry]
		since, hasSince := before[output]
		if tag == record.Doubtful && (!wasKnown || !hasSince) {
			d.set(output, now)
		} else if _, done := d.since[output]; hasSince && !done { // an element stays uncertain even if it is written later
			d.set(output, since)
		}
	}
}

// renew records that an element is written or removed again. If the element is waiting, its waiting time restarts. If it was
// exempt from waiting (see TookBack), it no longer is.
func (d *uncertainEntries) renew(output string) {
	if d.since[output].IsZero() {
		delete(d.since, output)
	} else {
		d.since[output] = time.Now()
	}
}

// TookBack records that the run has removed elements that were recorded as written, and that the set held. Their additions have
// arrived, so their entries may be removed without waiting. An element that is waiting because of another addition keeps waiting.
func (t *runEngine) TookBack(variable wire.ID, elems []string) {
	for _, e := range elems {
		if output := record.Output(variable, e); t.job.uncertain.since[output].IsZero() {
			t.job.uncertain.set(output, time.Time{})
		}
	}
}

// Ripe returns the elements that may be removed from the record if no replica holds them. It returns nil unless their number
// exceeds threshold.
func (t *runEngine) Ripe(variable wire.ID, threshold int) (elems []string) {
	d := &t.job.uncertain
	// d.lastChecked stays set if no Forget has followed, as when a replica did not answer.
	if len(d.since) <= threshold || time.Since(d.lastChecked) < recheckInterval {
		return nil
	}

	wait := uncertainTTL
	isDown := func(m view.Member) bool { return m.State != view.Active && t.scheduler.host.mayReturn(m) }
	if v := t.scheduler.host.config.Views.Current(); v == nil || slices.ContainsFunc(v.Members, isDown) {
		wait = uncertainTTLWithDeadSilo
	}

	prefix := record.Output(variable, "")
	deadline := time.Now().Add(-wait)
	for output, since := range d.since {
		if e, matches := strings.CutPrefix(output, prefix); matches && since.Before(deadline) {
			elems = append(elems, e)
		}
	}

	if len(elems) <= threshold {
		return nil
	}

	d.lastChecked = time.Now()
	return elems
}

// Forget removes the uncertain entries of elems from the record. It removes only entries that the run has read there.
func (t *runEngine) Forget(ctx context.Context, variable wire.ID, elems []string) error {
	if err := t.checkGrant(); err != nil {
		return fmt.Errorf("the record of what process %s writes to variable %s: %w", t.job.process.name, variable, err)
	}

	t.job.uncertain.lastChecked = time.Time{}
	outputs := map[string]bool{}
	for _, e := range elems {
		outputs[record.Output(variable, e)] = true
	}

	return t.removeEntries(ctx, func(entry string) bool {
		tag, output, _ := record.Parse(entry)
		return tag == record.Doubtful && outputs[output]
	})
}

// removeEntries removes from the job's record those entries that the job knows and for which shouldRemove returns true.
func (t *runEngine) removeEntries(ctx context.Context, shouldRemove func(entry string) bool) error {
	var writes [][]string
	size := maxForgetBytes
	for entry := range t.job.outputs {
		if _, output, _ := record.Parse(entry); shouldRemove(entry) {
			size += len(entry) + entryOverhead
			if size > maxForgetBytes {
				writes = append(writes, nil)
				size = len(entry)
			}

			writes[len(writes)-1] = append(writes[len(writes)-1], entry)
			delete(t.job.outputs, entry)
			delete(t.job.uncertain.since, output)
		}
	}

	for _, entries := range writes {
		if err := record.At(t.engine, t.job.process.name, t.job.key).Remove(ctx, entries...); err != nil {
			return err
		}
	}

	return nil
}

// entryOverhead is the approximate number of bytes that a write needs per entry, besides the entry's text.
const entryOverhead = 24

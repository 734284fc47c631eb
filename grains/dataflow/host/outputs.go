package host

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"strings"

	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes a turn a wire.Recorder. The job's record lists the elements that the process has put into sets, so that
// its next run, on whichever silo, writes only the difference. The record and a set are two variables, and a silo may die
// between the writes to them. So the record is an intent log. A set's Assign (package variable) reads it with Outputs, and
// then:
//
//  1. calls RecordOutputs with the elements that it will add (Begun) and remove (Doubted). Both become doubtful: the set
//     may or may not hold them;
//  2. changes the set;
//  3. calls RecordOutputs with the elements that it has added (Written). They become written.
//
// The next run adds a doubtful element if it wants it, and otherwise removes it if the set holds it. It does not add a
// written element again, even if somebody else has removed it. A removed element stays doubtful, because a replica may
// still bring an addition of it. doubts.go decides when such an entry may go.
//
// An entry is a mark of one character (record.Written or record.Doubtful), the id of the run, and the variable with the
// element (record.Output). Two silos may run a job at once while its key moves. The id keeps their entries apart, so a run
// removes only entries that it has seen, and never one that the other run is just adding.

// OutputsKind is the hidden family of the records. Silos host it besides the application's kinds.
func OutputsKind() wire.Kind { return record.Kind() }

// Outputs implements wire.Recorder. It reads the record anew, keeps all its entries in job.outputs, and returns the elements
// of one variable.
func (t *turn) Outputs(ctx context.Context, variable wire.ID) (written, doubtful map[string]struct{}, err error) {
	all, err := record.Read(ctx, t.records(), t.job.p.name, t.job.key)
	if err != nil {
		return nil, nil, err
	}

	// Doubtful entries that the job did not know begin their wait (doubts.go).
	t.job.doubts.read(t.job.outputs, all)
	t.job.outputs = all
	t.hasRead = true
	written, doubtful = record.Outputs(all, variable)

	return written, doubtful, nil
}

// RecordOutputs implements wire.Recorder.
func (t *turn) RecordOutputs(ctx context.Context, variable wire.ID, c wire.OutputChange) error {
	if err := t.may(); err != nil {
		return fmt.Errorf("the record of what process %s writes to variable %s: %w", t.job.p.name, variable, err)
	}

	// Writes to a deleted variable are ignored, so there is nothing to record.
	if t.s.host.isDeleted(variable) {
		return nil
	}

	if t.run == "" {
		t.run = rand.Text()[:record.RunLength]
	}

	off := map[string]string{} // by record.Output: the marks of the entries to remove
	on := map[string]string{}  // by record.Output: the mark of the entry to add
	mark := func(elems []string, add, remove string) {
		for _, e := range elems {
			of := record.Output(variable, e)
			off[of] += remove

			// A write of the element may be under way again, so its entry must not go yet.
			t.job.doubts.renew(of)
			if add != "" {
				on[of] = add
			}
		}
	}

	// The arguments are the elements, the mark that they get, and the mark that they lose.
	mark(c.Begun, record.Doubtful, "")
	mark(c.Written, record.Written, record.Doubtful)
	mark(c.Doubted, record.Doubtful, record.Written)
	now := maps.Clone(t.job.outputs)
	if now == nil {
		now = map[string]struct{}{}
	}

	var added, removed []string
	for e := range t.job.outputs {
		if m, of, ok := record.Parse(e); ok && strings.Contains(off[of], m) {
			delete(now, e)
			removed = append(removed, e)
		}
	}

	for of, m := range on {
		e := m + t.run + of
		if _, there := now[e]; !there {
			now[e] = struct{}{}
			added = append(added, e)
		}
	}

	// If Change fails, job.outputs may differ from the record. The next Assign begins with Outputs, which reads it again.
	t.job.outputs = now
	return record.At(t.records(), t.job.p.name, t.job.key).Change(ctx, added, removed)
}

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

// This file implements wire.Recorder on a runEngine. A job is one key of a process. Its record lists the elements that the process
// has put into sets, so that its next run, on any silo, writes only the difference. The record and a set are two variables, and a
// silo may crash between the writes to them. So the record is an intent log. A set's Assign (package variable) reads it with
// Outputs, and then:
//
//  1. calls RecordOutputs with the elements that it will add (Begun) and remove (Doubted). Both become uncertain: the set
//     may or may not hold them;
//  2. changes the set;
//  3. calls RecordOutputs with the elements that it has added (Written). They become written.
//
// The next run adds an uncertain element if it wants the element, and otherwise removes it if the set holds it. It does not add a
// written element again, even if another writer has removed it. A removed element stays uncertain, because a replica may still
// deliver an addition of it. outputs_uncertain.go decides when such an entry may be removed.
//
// An entry is a type tag of one character (record.Written or record.Doubtful), the id of the run, and the variable with the
// element (record.Output). Two silos may run a job at once while its key moves. The id keeps their entries apart, so a run
// removes only entries that it has seen, and never one that the other run is just adding.

// OutputsKind returns the hidden family of the records. Silos host it in addition to the application's kinds.
func OutputsKind() wire.Kind { return record.Kind() }

// Outputs implements wire.Recorder. It reads the record again, keeps all its entries in job.outputs, and returns the elements of
// one variable.
func (t *runEngine) Outputs(ctx context.Context, variable wire.ID) (written, uncertain map[string]struct{}, err error) {
	entries, err := record.Read(ctx, t.records(), t.job.process.name, t.job.key)
	if err != nil {
		return nil, nil, err
	}

	// Start the waiting time of the uncertain entries that the job did not know (outputs_uncertain.go).
	t.job.uncertain.update(t.job.outputs, entries)
	t.job.outputs = entries
	t.hasReadRecord = true
	written, uncertain = record.Outputs(entries, variable)

	return written, uncertain, nil
}

// RecordOutputs implements wire.Recorder.
func (t *runEngine) RecordOutputs(ctx context.Context, variable wire.ID, c wire.OutputChange) error {
	if err := t.checkGrant(); err != nil {
		return fmt.Errorf("the record of what process %s writes to variable %s: %w", t.job.process.name, variable, err)
	}

	// Writes to a deleted variable are ignored, so there is nothing to record.
	if t.scheduler.host.isDeleted(variable) {
		return nil
	}

	if t.runID == "" {
		t.runID = rand.Text()[:record.RunLength]
	}

	tagsToRemove := map[string]string{} // by record.Output: the tags of the entries to remove
	tagToAdd := map[string]string{}     // by record.Output: the tag of the entry to add
	retag := func(elems []string, add, remove string) {
		for _, e := range elems {
			output := record.Output(variable, e)
			tagsToRemove[output] += remove

			// A write of the element may be in flight again, so its entry must not be removed yet.
			t.job.uncertain.renew(output)
			if add != "" {
				tagToAdd[output] = add
			}
		}
	}

	// The arguments are the elements, the tag that they get, and the tag that they lose.
	retag(c.Begun, record.Doubtful, "")
	retag(c.Written, record.Written, record.Doubtful)
	retag(c.Doubted, record.Doubtful, record.Written)
	entries := maps.Clone(t.job.outputs)
	if entries == nil {
		entries = map[string]struct{}{}
	}

	var added, removed []string
	for e := range t.job.outputs {
		if tag, output, ok := record.Parse(e); ok && strings.Contains(tagsToRemove[output], tag) {
			delete(entries, e)
			removed = append(removed, e)
		}
	}

	for output, tag := range tagToAdd {
		e := tag + t.runID + output
		if _, exists := entries[e]; !exists {
			entries[e] = struct{}{}
			added = append(added, e)
		}
	}

	// If Change fails, job.outputs may differ from the record. The next Assign begins with Outputs, which reads it again.
	t.job.outputs = entries
	return record.At(t.records(), t.job.process.name, t.job.key).Change(ctx, added, removed)
}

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

// This file makes a turn a wire.Recorder. When a process assigns elements to a set, the set's handle reads the job's record
// through Outputs, and notes each step through RecordOutputs. So the next run, on whichever silo, writes only the
// difference. Package record has the format, and doubts.go removes old entries.

// OutputsKind is the hidden family that silos host for processes besides what they are given.
func OutputsKind() wire.Kind { return record.Kind() }

// Outputs implements wire.Recorder.
func (t *turn) Outputs(ctx context.Context, variable wire.ID) (written, doubtful map[string]struct{}, err error) {
	all, err := record.Read(ctx, t.engine, t.job.p.name, t.job.key)
	if err != nil {
		return nil, nil, err
	}
	t.job.doubts.read(t.job.outputs, all)
	t.job.outputs, t.hasRead = all, true
	written, doubtful = record.Outputs(all, variable)
	return written, doubtful, nil
}

// RecordOutputs implements wire.Recorder.
func (t *turn) RecordOutputs(ctx context.Context, variable wire.ID, c wire.OutputChange) error {
	if err := t.may(); err != nil {
		return fmt.Errorf("the record of what process %s writes to variable %s: %w", t.job.p.name, variable, err)
	}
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
			t.job.doubts.renew(of)
			if add != "" {
				on[of] = add
			}
		}
	}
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
	t.job.outputs = now
	return record.At(t.engine, t.job.p.name, t.job.key).Change(ctx, added, removed)
}

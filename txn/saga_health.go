package txn

import (
	"cmp"
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reports the health of a saga for siloctl status and the metrics. Silos find these methods by a type assertion on the
// Start method of a saga's kind. Only the silo that hosts the saga's grain with the empty key, which has no run and serves List,
// calls ExamineRuns, so the cluster counts each run once.

// SagaName returns the name of the saga. Silos call it.
func (m startMethod) SagaName() string { return m.program.name }

// ExamineRuns adds the numbers of unfinished and of stuck runs to f, and a health warning that names the oldest stuck run.
func (m startMethod) ExamineRuns(ctx context.Context, e wire.Engine, f *wire.Findings) error {
	p := m.program
	unfinished, _, err := p.countRuns(ctx, e, Unfinished, 0)
	if err != nil {
		return err
	}

	stuck, first, err := p.countRuns(ctx, e, Stuck, 1)
	if err != nil {
		return err
	}

	// Figure adds the value of a metric.
	f.Figure("martinelli_saga_runs_unfinished", "Unfinished runs of the saga in the cluster. Only one silo reports them.", float64(unfinished), "saga", p.name)
	f.Figure("martinelli_saga_runs_stuck", "Runs of the saga in the cluster that are stuck. Only one silo reports them.", float64(stuck), "saga", p.name)
	if stuck > 0 {
		f.Trouble(wire.Trouble{
			Area: wire.AreaSaga, Name: p.name, What: "runs are stuck", Count: stuck,
			Next:  "List them with siloctl sagas --stuck " + p.name + ". Fix the cause and resume them, or cancel or abandon them",
			Cause: fmt.Sprintf("run %s, at %s: %s", first.ID, stepNameOf(first.Step), cmp.Or(first.Problem, first.Error)),
		})
	}

	return nil
}

// ExamineLimits adds a health warning to f if a limiter on this silo, which enforces a concurrency limit, may be stalled, because
// its queue waits for a permit whose run does not confirm that it still uses it. Every silo calls it.
func (m startMethod) ExamineLimits(f *wire.Findings) {
	m.program.unconfirmed.Report(f, wire.Trouble{
		Area: wire.AreaSaga, Name: m.program.name, What: "runs wait for a concurrency limit whose permit may be lost",
		Next: "Finish the upgrade, and check that the run with the permit answers. Otherwise the permit returns when the step's Timeout has passed",
	})
}

// countRuns returns the number of runs in a selection, and also its first run if size is 1.
func (p *sagaProgram) countRuns(ctx context.Context, e wire.Engine, selection Selection, size int) (total int, first sagaRecord, err error) {
	_, entries := sagaRowCodecs()
	q := &wire.Query{From: entries.Append(nil, flow.Entry[Selection, sagaRow]{Key: selection}), Size: size}
	if _, err := e.Follow(wire.WithQuery(ctx, q), p.viewName()); err != nil || len(q.Entries) == 0 {
		return q.Total, first, err
	}

	entry, err := entries.Decode(q.Entries[0])
	if err == nil {
		first, err = decodeSagaRecord([]byte(entry.Value.Summary))
	}

	first.ID = entry.Value.ID
	return q.Total, first, err
}

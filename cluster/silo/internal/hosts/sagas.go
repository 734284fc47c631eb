package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The list of a saga's runs looks like a view to its readers, but no operator computes it. The ledgers keep the runs in sorted
// lists, and this file answers the queries from those lists.

// saga is implemented by one of the methods of a saga's kind. Package txn documents these functions.
type saga interface {
	SagaName() string
	ExamineRuns(context.Context, wire.Engine, *wire.Findings) error
	ExamineLimits(*wire.Findings)
	RunsView() string
	AnswerRuns(q *wire.Query, maxBytes int, read func(wanted func(string) bool, order int64, id string, each func(id, summary string)) (int, bool, error)) error
}

// sagasOf returns the sagas among kinds, keyed by view name.
func sagasOf(kinds map[string]wire.Kind) map[string]saga {
	all := map[string]saga{}
	for _, k := range kinds {
		if k.Grain() == nil {
			continue
		}

		for _, m := range k.Grain().Methods {
			if runs, ok := m.(saga); ok {
				all[runs.RunsView()] = runs
			}
		}
	}

	return all
}

// sagaViews answers queries about sagas from the ledgers' lists, and passes all other requests to the dataflow host.
type sagaViews struct{ *Hosts }

// Follow implements engine.Flows. It returns a copy of a dataflow operator's output that is kept up to date.
func (s sagaViews) Follow(ctx context.Context, node string) (wire.Followed, error) {
	runs, q := s.sagas[node], wire.QueryOf(ctx)
	if runs == nil || q == nil {
		return s.Flows.Follow(ctx, node)
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	return nil, runs.AnswerRuns(q, s.MaxMessage/2, func(wanted func(string) bool, order int64, id string, each func(id, summary string)) (int, bool, error) {
		listQuery := commit.ListQuery{Kind: txn.SagaPrefix + runs.SagaName(), State: records.RunState, Order: order, Key: id, Size: q.Size}
		page, total, err := s.Leaders.List(ctx, listQuery, wanted)
		for _, run := range page.States {
			each(run.Key, run.Brief) // Brief is the run's summary
		}

		return total, page.More, err
	})
}

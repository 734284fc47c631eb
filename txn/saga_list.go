package txn

import (
	"context"
	"encoding/base64"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lists the runs of a saga. List calls the saga's grain with the empty key. That grain queries a view, which its
// silo answers from the ledger's lists (AnswerRuns in saga_stored.go). A page has summaries: records without data, from
// which the caller makes each Status. The cursor Next is the last row of a page, encoded.

// Selection says which runs [SagaOf.List] returns.
type Selection uint8

// The selections.
const (
	// Unfinished runs are listed oldest first.
	Unfinished Selection = iota + 1
	// Stuck runs are the unfinished ones whose Status says so, oldest first.
	Stuck
	// Finished runs are listed by their end, latest first.
	Finished
)

// maxRunPage is the largest size of a page.
const maxRunPage = 1000

// RunPage is a part of a list of runs.
type RunPage struct {
	Runs []Status
	// Total is the length of the whole list.
	Total int
	// Next continues after the last run. It is "" on the last page.
	Next string
}

// List returns up to size runs, from 1 to 1,000. after is "" for the first page, and else the Next of the page before. The list
// follows the runs some milliseconds later, and is no part of an atomic block.
//
// With several ledgers, a page asks the leader of each. The answer names each different set of compensations that
// unfinished runs have, and must fit Config.MaxMessage. The default has room for a few thousand sets. Each step with
// both If and a compensation can double their number.
func (s SagaOf[T]) List(ctx context.Context, c grains.Caller, which Selection, after string, size int) (RunPage, error) {
	q := sagaRequest{Which: which, Name: after, Size: size}
	if err := q.checkPage(); err != nil {
		return RunPage{}, err
	}

	a, err := runRef{caller: c, saga: s.name}.call(ctx, opList, q)
	page := RunPage{Total: a.Total, Next: a.Next}
	for _, r := range a.Page {
		page.Runs = append(page.Runs, r.status())
	}

	return page, err
}

func (q sagaRequest) checkPage() error {
	if q.Which < Unfinished || q.Which > Finished || q.Size < 1 || q.Size > maxRunPage {
		return fmt.Errorf("%w: a page of %d runs of selection %d: ask for 1 to %d of txn.Unfinished, txn.Stuck or txn.Finished",
			ErrRunLimit, q.Size, q.Which, maxRunPage)
	}
	return nil
}

// summary returns the record as callers get it: with the run's id, with Problem if this build cannot go on with the run, and
// without what a Status does not need.
func (p *sagaProgram) summary(id string, r sagaRecord) sagaRecord {
	if r.unfinished() {
		if plan, err := p.planOf(&r); err != nil {
			r.Problem = err.Error()
		} else if s := plan.step(r.Step); s != nil {
			r.Round = s.roundIn(&r)
		}

		r.Undo = nil
		r.Done = nil
	}

	r.ID = id
	r.Rounds = nil
	return r.brief()
}

// brief returns the record without the fields that no summary needs. Of signals it keeps only the names. Done stays only if
// an earlier release has dropped the names of the run's pivots, because planOf then judges by Done whether the run can move.
func (r sagaRecord) brief() sagaRecord {
	names := r.Signals
	r.Nonce = ""
	r.Data = nil
	r.Cause = nil
	r.Values = nil
	r.Waits = nil
	r.Signals = nil
	r.OpenLoops = nil
	r.KnowsLoops = false
	r.RunningChildren += len(r.Children.Running)
	r.Parent, r.Children = sagaParent{}, sagaChildren{Waiting: r.Children.Waiting}

	if !r.lostPivots() {
		r.Done = nil
	}

	for name := range names {
		r.signal(name, nil)
	}

	return r
}

// order is the sort key of a run in its list: unfinished runs come oldest first, and finished ones latest first.
func (r *sagaRecord) order() int64 {
	if r.unfinished() {
		return r.Started.UnixMicro()
	}
	return -r.Ended.UnixMicro()
}

// sagaRow is a run in a list.
//
//pb:options decode=decodeSagaRow
type sagaRow struct {
	In      Selection `pb:"1"` // 0: the run is forgotten
	Order   int64     `pb:"2,zigzag"`
	ID      string    `pb:"3"`
	Summary string    `pb:"4"` // encoded
}

// row returns the row of a run, with the narrowest selection that has the run in this build.
func (p *sagaProgram) row(id string, r sagaRecord) sagaRow {
	if r.Phase == 0 {
		return sagaRow{ID: id}
	}

	r = p.summary("", r)
	row := sagaRow{In: Unfinished, Order: r.order(), ID: id, Summary: string(appendSagaRecord(nil, r))}
	switch {
	case !r.unfinished():
		row.In = Finished
	case r.stuck():
		row.In = Stuck
	}

	return row
}

// sagaRowCodecs returns the codec of a row, and that of an entry of the view: a selection with a row.
func sagaRowCodecs() (wire.Codec[sagaRow], wire.Codec[flow.Entry[Selection, sagaRow]]) {
	rows := wire.Codec[sagaRow]{Append: appendSagaRow, Decode: decodeSagaRow}
	return rows, flow.EntryCodec(wire.UintCodec[Selection](), rows)
}

// view is the name under which silos answer for the lists of runs: see AnswerRuns.
func (p *sagaProgram) view() string { return SagaPrefix + p.name + ".runs" }

// list serves List. The grain queries the view for the caller, so that the caller's node need not know the saga.
func (g *sagaGrain) list(ctx context.Context, q sagaRequest) (a sagaReply, err error) {
	if err := q.checkPage(); err != nil {
		return a, err
	}

	rows, entries := sagaRowCodecs()
	from := flow.Entry[Selection, sagaRow]{Key: q.Which}
	if q.Name != "" {
		b, err := base64.RawURLEncoding.DecodeString(q.Name)
		if err == nil {
			from.Value, err = rows.Decode(b)
		}

		if err != nil || from.Value.In != q.Which {
			return a, fmt.Errorf("%w: %.40q is not the Next of a page of this list: start again with the first page", ErrRunLimit, q.Name)
		}
	}

	// Follow fills in the query's Entries, Total and More.
	query := &wire.Query{From: entries.Append(nil, from), After: q.Name != "", Size: q.Size}
	if _, err := wire.Of(g).Follow(wire.WithQuery(ctx, query), g.program.view()); err != nil {
		return a, err
	}

	a.Total = query.Total
	for _, b := range query.Entries {
		e, err := entries.Decode(b)
		if err != nil {
			return a, err
		}

		r, err := decodeSagaRecord([]byte(e.Value.Summary))
		if err != nil {
			return a, err
		}

		r.ID = e.Value.ID
		a.Page = append(a.Page, r)
		if query.More {
			a.Next = base64.RawURLEncoding.EncodeToString(rows.Append(nil, e.Value))
		}
	}

	return a, nil
}

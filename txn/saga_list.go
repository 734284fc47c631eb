package txn

import (
	"context"
	"encoding/base64"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lists the runs of a saga. List calls the saga's grain with the empty key. That grain has no run. It queries a view,
// which its silo answers from the ledger's sorted indexes (AnswerRuns in saga_list_ledger.go). A page contains summaries: records
// without data, from which the caller builds each Status. The cursor Next is the last row (a sagaRow) of a page, encoded.

// Selection specifies which runs [SagaOf.List] returns.
type Selection uint8

// The selections.
const (
	// Unfinished runs are listed oldest first.
	Unfinished Selection = iota + 1
	// Stuck runs are the unfinished runs whose Status.Stuck is true, oldest first.
	Stuck
	// Finished runs are listed by their end time, latest first.
	Finished
)

// maxRunPage is the largest size of a page.
const maxRunPage = 1000

// RunPage is one page of a list of runs.
type RunPage struct {
	Runs []Status
	// Total is the length of the whole list.
	Total int
	// Next is the cursor that continues the list after the last run of this page. It is "" on the last page.
	Next string
}

// List returns up to size runs, where size is from 1 to 1,000. after is "" for the first page, and otherwise the Next of the
// previous page. The list lags behind the runs by a few milliseconds, and is not part of a transaction.
//
// With several ledgers, each page queries the leader of every ledger. The response names each distinct set of compensations that
// unfinished runs have, and must fit into Config.MaxMessage. The default is enough for a few thousand sets. Each step with both
// If and a compensation can double their number.
func (s SagaOf[T]) List(ctx context.Context, c grains.Caller, selection Selection, after string, size int) (RunPage, error) {
	request := sagaRequest{Which: selection, Name: after, Size: size}
	if err := request.checkPage(); err != nil {
		return RunPage{}, err
	}

	reply, err := runRef{caller: c, saga: s.name}.call(ctx, opList, request)
	page := RunPage{Total: reply.Total, Next: reply.Next}
	for _, r := range reply.Page {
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

// summary returns the record as callers get it: with the run's id, with Problem if this build cannot continue the run, and
// without the fields that a Status does not need.
func (p *sagaProgram) summary(id string, r sagaRecord) sagaRecord {
	if r.isUnfinished() {
		if def, err := p.definitionFor(&r); err != nil {
			r.Problem = err.Error()
		} else if s := def.stepByLabel(r.Step); s != nil {
			r.Round = s.roundIn(&r)
		}

		r.Undo = nil
		r.Done = nil
	}

	r.ID = id
	r.Rounds = nil
	return r.trimmed()
}

// trimmed returns the record without the fields that no summary needs. It keeps only the names of signals. Done, the list of passed
// steps, stays only if a silo of release 0.3 has stored the run without the names of its pivots, because definitionFor then uses
// Done to decide whether the run can be migrated.
func (r sagaRecord) trimmed() sagaRecord {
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

	if !r.hasLostPivotNames() {
		r.Done = nil
	}

	for name := range names {
		r.setSignal(name, nil)
	}

	return r
}

// sortKey is the sort key of a run in its index: unfinished runs come oldest first, and finished ones latest first.
func (r *sagaRecord) sortKey() int64 {
	if r.isUnfinished() {
		return r.Started.UnixMicro()
	}
	return -r.Ended.UnixMicro()
}

// sagaRow is a run in a list.
//
//pb:options decode=decodeSagaRow
type sagaRow struct {
	In      Selection `pb:"1"` // the narrowest selection that contains the run; 0 if the run was deleted
	Order   int64     `pb:"2,zigzag"`
	ID      string    `pb:"3"`
	Summary string    `pb:"4"` // an encoded sagaRecord
}

// row returns the row of a run, with the narrowest selection that contains the run in this build.
func (p *sagaProgram) row(id string, r sagaRecord) sagaRow {
	if r.Phase == 0 {
		return sagaRow{ID: id}
	}

	r = p.summary("", r)
	row := sagaRow{In: Unfinished, Order: r.sortKey(), ID: id, Summary: string(appendSagaRecord(nil, r))}
	switch {
	case !r.isUnfinished():
		row.In = Finished
	case r.isStuck():
		row.In = Stuck
	}

	return row
}

// sagaRowCodecs returns the codec of a row, and that of an entry of the view: a selection with a row.
func sagaRowCodecs() (wire.Codec[sagaRow], wire.Codec[flow.Entry[Selection, sagaRow]]) {
	rows := wire.Codec[sagaRow]{Append: appendSagaRow, Decode: decodeSagaRow}
	return rows, flow.EntryCodec(wire.UintCodec[Selection](), rows)
}

// viewName returns the name of the view through which silos serve the lists of runs: see AnswerRuns.
func (p *sagaProgram) viewName() string { return SagaPrefix + p.name + ".runs" }

// list serves List. The grain queries the view for the caller, so that the caller's node need not know the saga.
func (g *sagaGrain) list(ctx context.Context, request sagaRequest) (reply sagaReply, err error) {
	if err := request.checkPage(); err != nil {
		return reply, err
	}

	rows, entries := sagaRowCodecs()
	from := flow.Entry[Selection, sagaRow]{Key: request.Which}
	if request.Name != "" {
		b, err := base64.RawURLEncoding.DecodeString(request.Name)
		if err == nil {
			from.Value, err = rows.Decode(b)
		}

		if err != nil || from.Value.In != request.Which {
			return reply, fmt.Errorf("%w: %.40q is not the Next of a page of this list: start again with the first page", ErrRunLimit, request.Name)
		}
	}

	// Follow fills in the query's Entries, Total and More.
	query := &wire.Query{From: entries.Append(nil, from), After: request.Name != "", Size: request.Size}
	if _, err := wire.Of(g).Follow(wire.WithQuery(ctx, query), g.program.viewName()); err != nil {
		return reply, err
	}

	reply.Total = query.Total
	for _, b := range query.Entries {
		e, err := entries.Decode(b)
		if err != nil {
			return reply, err
		}

		r, err := decodeSagaRecord([]byte(e.Value.Summary))
		if err != nil {
			return reply, err
		}

		r.ID = e.Value.ID
		reply.Page = append(reply.Page, r)
		if query.More {
			reply.Next = base64.RawURLEncoding.EncodeToString(rows.Append(nil, e.Value))
		}
	}

	return reply, nil
}

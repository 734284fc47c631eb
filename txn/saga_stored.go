package txn

import (
	"math"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ListOfRun is for silos. It says where the ledger lists an encoded run, and what it shows of it there. The list is "" for none.
func ListOfRun(record []byte) (list string, order int64, brief string) {
	r, err := decodeSagaRecord(record)
	if err != nil || r.Phase == 0 {
		return "", 0, ""
	}
	b := appendSagaRecord(make([]byte, 0, len(record)-len(r.Data)), r.class())
	list = string(b)
	return list, r.order(), string(appendSagaRecord(b[:0], r.brief()))
}

// class keeps only what decides the selections of a run, in any build: see planOf. The ledger has a list for each class. So a
// new build finds the runs that are stuck without reading any.
func (r *sagaRecord) class() sagaRecord {
	if !r.unfinished() {
		return sagaRecord{Phase: Completed}
	}
	class := sagaRecord{Phase: Running, Version: r.Version, Plan: r.Plan, Undo: r.Undo}
	if r.Phase == Running && r.Begun && sortOf(r.Step) == callStep {
		class.Step, class.Begun = r.Step, true
	}
	if r.Past {
		class.Past, class.Pivots = true, r.Pivots
	}
	if r.lostPivots() {
		class.Done = r.Done
	}
	if r.Tries >= stuckAfter {
		class.Tries = stuckAfter
	}
	return class
}

// readLists calls each with the first runs of the wanted lists, from an order and an id on.
type readLists = func(wanted func(list string) bool, order int64, id string, each func(id, brief string)) (total int, more bool, err error)

// RunsView is the view that lists of runs query.
func (m startMethod) RunsView() string { return m.program.view() }

// AnswerRuns answers a query of that view from the lists of the ledger, in about room bytes.
func (m startMethod) AnswerRuns(q *wire.Query, room int, read readLists) error {
	_, entries := sagaRowCodecs()
	from, err := entries.Decode(q.From)
	if err != nil {
		return err
	}
	rowOf := func(id, encoded string) sagaRow {
		r, _ := decodeSagaRecord([]byte(encoded)) // ListOfRun has made it
		return m.program.row(id, r)
	}
	wanted := func(list string) bool {
		in := rowOf("", list).In
		return in == from.Key || in == Stuck && from.Key == Unfinished
	}
	order, id := int64(math.MinInt64), ""
	if q.After {
		order, id = from.Value.Order, from.Value.ID+"\x00"
	}
	cut := false
	total, more, err := read(wanted, order, id, func(id, brief string) {
		row := rowOf(id, brief)
		row.In = from.Key
		entry := entries.Append(nil, flow.Entry[Selection, sagaRow]{Key: from.Key, Value: row})
		room -= len(entry)
		if cut = room < 0 && len(q.Entries) > 0; !cut {
			q.Entries = append(q.Entries, entry)
		}
	})
	q.Total, q.More = total, more || cut
	return err
}

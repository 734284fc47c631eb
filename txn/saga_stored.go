package txn

import (
	"math"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the silos' side of the lists of runs; saga_list.go is the callers' side. A ledger calls ListOfRun with the
// record of a run, to learn in which ordered list the run belongs. Whether a run is stuck depends on the build, so the
// ledger cannot keep one list of stuck runs. It keeps a list for each class of runs instead, named by the encoded class.
// AnswerRuns decides for each class whether this build selects it, and reads only those lists.

// ListOfRun is for silos. For the encoded record of a run, it returns the ledger's list that has the run, the run's sort key
// in that list, and the shortened record that the list keeps. The list is "" if the run belongs in none.
func ListOfRun(record []byte) (list string, order int64, brief string) {
	r, err := decodeStoredRun(record)
	if err != nil || r.Phase == 0 {
		return "", 0, ""
	}

	b := appendSagaRecord(make([]byte, 0, len(record)-len(r.Data)), r.class())
	list = string(b)
	return list, r.order(), string(appendSagaRecord(b[:0], r.brief()))
}

// class returns a record with only the fields that decide whether a run is finished, unfinished or stuck, in any build.
// These are the fields that planOf reads, and whether the tries have reached stuckAfter. All finished runs have one class.
// So a new build finds its stuck runs without reading the record of any.
func (r *sagaRecord) class() sagaRecord {
	if !r.unfinished() {
		return sagaRecord{Phase: Completed}
	}

	class := sagaRecord{Phase: Running, Version: r.Version, Plan: r.Plan, Undo: r.Undo}
	if r.isUnderWay() {
		class.Step = r.Step
		class.Begun = true
	}

	if r.Past {
		class.Past = true
		class.Pivots = r.Pivots
	}

	if r.lostPivots() {
		class.Done = r.Done
	}
	if r.Tries >= stuckAfter || r.Paused {
		class.Tries = stuckAfter
	}

	return class
}

// readLists reads the ledgers' lists for which wanted returns true, merged. It calls each for one page of runs, beginning at
// order and id. It returns the length of those lists together, and whether more runs follow.
type readLists = func(wanted func(list string) bool, order int64, id string, each func(id, brief string)) (total int, more bool, err error)

// RunsView returns the name of the view that List queries. No dataflow graph has that view: silos pass its queries to
// AnswerRuns.
func (m startMethod) RunsView() string { return m.program.view() }

// AnswerRuns answers a query of RunsView from the lists of the ledger, in about room bytes. The key of q.From is the
// Selection. If q.After is set, its value is the last row of the page before.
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
		in := rowOf("", list).In // the name of a list is an encoded class, which is a record too
		return in == from.Key || in == Stuck && from.Key == Unfinished
	}

	order := int64(math.MinInt64)
	id := ""
	if q.After {
		// That is the first possible position after the row.
		order = from.Value.Order
		id = from.Value.ID + "\x00"
	}

	full := false
	total, more, err := read(wanted, order, id, func(id, brief string) {
		row := rowOf(id, brief)
		row.In = from.Key
		entry := entries.Append(nil, flow.Entry[Selection, sagaRow]{Key: from.Key, Value: row})
		room -= len(entry)
		full = room < 0 && len(q.Entries) > 0
		if !full {
			q.Entries = append(q.Entries, entry)
		}
	})

	q.Total = total
	q.More = more || full
	return err
}

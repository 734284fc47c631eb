package txn

import (
	"math"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the silos' side of listing runs; saga_list.go is the callers' side. A ledger calls ListOfRun with the record
// of a run, to learn in which sorted index the run belongs. Whether a run is stuck depends on the build, so the ledger cannot
// keep one index of stuck runs. It keeps an index for each class of runs instead, named by the encoded class. A class is the set of
// runs that agree in all fields that decide whether a run is stuck: see sagaRecord.class. AnswerRuns decides for each class
// whether this build selects it, and reads only those indexes.

// ListOfRun is for silos. For the encoded record of a run, it returns the name of the ledger's index that contains the run, the
// run's sort key in that index, and the shortened record that the index keeps. The name of the index is "" if the run belongs in
// none.
func ListOfRun(record []byte) (index string, order int64, trimmedRecord string) {
	r, err := decodeStoredRun(record)
	if err != nil || r.Phase == 0 {
		return "", 0, ""
	}

	b := appendSagaRecord(make([]byte, 0, len(record)-len(r.Data)), r.class())
	index = string(b)
	return index, r.sortKey(), string(appendSagaRecord(b[:0], r.trimmed()))
}

// class returns a record with only the fields that decide whether a run is finished, unfinished or stuck, in any build. These are
// the fields that definitionFor reads, and whether the failed attempts have reached stuckAfterAttempts. All finished runs have one
// class. So a new build finds its stuck runs without reading the record of any run.
func (r *sagaRecord) class() sagaRecord {
	if !r.isUnfinished() {
		return sagaRecord{Phase: Completed}
	}

	// Plan is the hash of the version's steps, and Undo lists the steps to compensate.
	class := sagaRecord{Phase: Running, Version: r.Version, Plan: r.Plan, Undo: r.Undo}
	if r.hasStepInFlight() {
		class.Step = r.Step
		class.Begun = true
	}

	if r.Past { // a pivot has succeeded
		class.Past = true
		class.Pivots = r.Pivots
	}

	if r.hasLostPivotNames() {
		class.Done = r.Done // the steps that the run has passed
	}
	if r.Tries >= stuckAfterAttempts || r.Paused {
		class.Tries = stuckAfterAttempts
	}

	return class
}

// readIndexes reads the ledgers' indexes for which wanted returns true, merged. It calls the callback each for every run of one
// page, beginning at order and id. It returns the total number of runs in those indexes, and whether more runs follow.
type readIndexes = func(wanted func(index string) bool, order int64, id string, each func(id, trimmedRecord string)) (total int, more bool, err error)

// RunsView returns the name of the view that List queries. No dataflow graph has that view: silos pass its queries to
// AnswerRuns.
func (m startMethod) RunsView() string { return m.program.viewName() }

// AnswerRuns answers a query of RunsView from the indexes of the ledger, in about maxBytes bytes. The key of q.From is the
// Selection. If q.After is set, its value is the last row of the previous page.
func (m startMethod) AnswerRuns(q *wire.Query, maxBytes int, read readIndexes) error {
	_, entries := sagaRowCodecs()
	from, err := entries.Decode(q.From)
	if err != nil {
		return err
	}

	rowOf := func(id, encoded string) sagaRow {
		r, _ := decodeSagaRecord([]byte(encoded)) // ListOfRun has encoded it
		return m.program.row(id, r)
	}

	wanted := func(index string) bool {
		selection := rowOf("", index).In // the name of an index is an encoded class, which is a record too
		return selection == from.Key || selection == Stuck && from.Key == Unfinished
	}

	order := int64(math.MinInt64)
	id := ""
	if q.After {
		// Appending a zero byte to the id gives the first possible position after that row.
		order = from.Value.Order
		id = from.Value.ID + "\x00"
	}

	full := false
	total, more, err := read(wanted, order, id, func(id, trimmedRecord string) {
		row := rowOf(id, trimmedRecord)
		row.In = from.Key
		entry := entries.Append(nil, flow.Entry[Selection, sagaRow]{Key: from.Key, Value: row})
		maxBytes -= len(entry)
		full = maxBytes < 0 && len(q.Entries) > 0
		if !full {
			q.Entries = append(q.Entries, entry)
		}
	})

	q.Total = total
	q.More = more || full
	return err
}

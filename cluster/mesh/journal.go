package mesh

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the layout of a node's store, and the buffer of what is still to be written. A variable is stored as
// numbered records: a whole state, and then deltas. Node.applyEffects adds each change to the journal, and Node.flush
// (store.go) takes all of them as one batch. The journal itself neither reads nor writes the store.

// The keys of the store. A name is its length in one byte, and its text.
const (
	headKey         = "!mesh" // storeFormat, then Config.Name. It sorts first
	crossingPrefix  = "c"     // the name of an invariant, a key: its record
	deliveredPrefix = "d"     // the name of a kind, a key: no bytes. Other nodes have stored all of this dormant variable
	schemaPrefix    = "s"     // a kind: the schema of the last build that had it
	deltaPrefix     = "v"     // the name of a kind, a key, a number in 4 bytes, big-endian: a delta. The state is their join
	storeFormat     = "\x01"
)

func storeKey(prefix string, id wire.ID) string {
	return prefix + string([]byte{byte(len(id.Kind()))}) + id.Kind() + id.Key()
}

func parseStoreKey(key string) (id wire.ID, ok bool) {
	if len(key) < 2 || len(key) < 2+int(key[1]) {
		return id, false
	}
	return wire.NewID(key[2:][:key[1]], key[2:][key[1]:]), true
}

func deltaKey(id wire.ID, number uint32) string {
	return string(binary.BigEndian.AppendUint32([]byte(storeKey(deltaPrefix, id)), number))
}

func parseDeltaKey(key string) (id wire.ID, number uint32, ok bool) {
	end := max(0, len(key)-4)
	id, ok = parseStoreKey(key[:end])
	if ok {
		number = binary.BigEndian.Uint32([]byte(key[end:]))
	}

	return id, number, ok
}

const (
	// recordCost is about what a store needs for a record beside its value.
	recordCost = 64
	// stallTime is after how long a write of the store counts as a trouble.
	stallTime = 10 * time.Second
	// maxReceipts bounds the receipts that wait for a stalled store. Further ones are dropped, and those deliveries are repeated.
	maxReceipts = 1 << 16
)

// journal tracks which records the store has, and buffers those that it lacks. Node.mu guards it.
type journal struct {
	store     store.Store        // nil: nothing is stored
	logs      map[wire.ID]extent // has an entry for each stored variable
	crossings map[wire.ID][]byte // the records of invariants, by invariant and key
	delivered map[wire.ID]bool   // the dormant variables that other nodes have stored

	dirty    map[wire.ID]*unstored
	records  []store.Record   // written before dirty: the records of a failed write, and those that are no deltas
	receipts []spread.Receipt // are confirmed after the next write
	next     *commit          // the next write; nil while nobody waits for it
	busy     bool             // a writer runs
	began    time.Time        // when the present write began; zero if there is none
	failure  error            // of the last write
}

// extent counts the records of a variable: a state, and deltas after it.
type extent struct {
	records     uint32
	first, rest int // the bytes of the state, and of the deltas with their recordCost
}

// unstored is what the store lacks of a variable. Without deltas the state replaces all its records.
type unstored struct {
	state  wire.Object
	deltas [][]byte
}

// commit is one write of the store.
type commit struct {
	done chan struct{}
	err  error
}

// add buffers a novelty. When the deltas outweigh the stored state, the whole state is written instead. So the records take
// at most twice the size of the state that was written last.
func (j *journal) add(id wire.ID, state wire.Object, novelty []byte) {
	if j.store == nil {
		return
	}

	e := j.logs[id]
	u := j.dirty[id]
	e.rest += len(novelty) + recordCost
	j.logs[id] = e

	switch {
	case e.rest > e.first || state.Empty():
		j.rewrite(id, state)
	case u == nil:
		j.dirty[id] = &unstored{state, [][]byte{novelty}}
	case u.deltas != nil: // deltas wait already
		u.deltas = append(u.deltas, novelty)
	default: // a rewrite is due already, but its state may be an older, stranded copy
		u.state = state
	}
}

// rewrite has the next write replace all records of a variable by its state.
func (j *journal) rewrite(id wire.ID, state wire.Object) {
	if j.store != nil {
		j.dirty[id] = &unstored{state: state}
		if _, known := j.logs[id]; !known { // so that outside finds it before the next write
			j.logs[id] = extent{}
		}
	}
}

// setCrossing replaces the record of an invariant for a key. nil deletes it.
func (j *journal) setCrossing(id wire.ID, record []byte) {
	j.crossings[id] = record
	if record == nil {
		delete(j.crossings, id)
	}
	if j.store != nil {
		j.records = append(j.records, store.Record{Key: storeKey(crossingPrefix, id), Value: record})
	}
}

// setDelivered records whether other nodes have stored a dormant variable. If they have, Open need not load and deliver it.
func (j *journal) setDelivered(id wire.ID, delivered bool) {
	if j.store == nil || j.delivered[id] == delivered {
		return
	}

	r := store.Record{Key: storeKey(deliveredPrefix, id)}
	if delivered {
		j.delivered[id] = true
		r.Value = []byte{}
	} else {
		delete(j.delivered, id)
	}

	j.records = append(j.records, r)
}

// deleteRecords deletes the records of a variable from a number on.
func (j *journal) deleteRecords(id wire.ID, from uint32) {
	for number := from; number < j.logs[id].records; number++ {
		j.records = append(j.records, store.Record{Key: deltaKey(id, number)})
	}
}

// nextCommit returns the write that will have all changes so far, or nil without a store.
func (j *journal) nextCommit() *commit {
	if j.next == nil && j.store != nil {
		j.next = &commit{done: make(chan struct{})}
	}
	return j.next
}

// lacks says whether flush has anything to do.
func (j *journal) lacks() bool {
	return len(j.dirty) > 0 || len(j.records) > 0 || len(j.receipts) > 0 || j.next != nil
}

// take empties the buffer, and returns it as a batch. A rewrite puts the state into record 0 and deletes the later records.
// Deltas get the next numbers. Of several records with one key only the last stays, so the batch does not grow while writes
// fail. logs counts the records at once, because flush keeps a batch that has failed for the next try.
func (j *journal) take() []store.Record {
	for id, u := range j.dirty {
		e := j.logs[id]
		if u.deltas == nil {
			j.deleteRecords(id, 1)
			u.deltas = [][]byte{u.state.State()}
			e = extent{first: len(u.deltas[0])}
		}

		for _, delta := range u.deltas {
			j.records = append(j.records, store.Record{Key: deltaKey(id, e.records), Value: delta})
			e.records++
		}

		j.logs[id] = e
	}

	last := make(map[string]store.Record, len(j.records))
	for _, r := range j.records {
		last[r.Key] = r
	}

	j.records = nil
	j.dirty = map[wire.ID]*unstored{}
	return slices.SortedFunc(maps.Values(last), func(a, b store.Record) int { return strings.Compare(a.Key, b.Key) })
}

// outside returns the stored variables that are not in a scope.
func (j *journal) outside(s spread.Scope) (ids []wire.ID) {
	for id := range j.logs {
		if !s.Has(id) {
			ids = append(ids, id)
		}
	}

	return ids
}

var errStalled = errors.New("the store has not finished a write for ten seconds, and the node's writes wait: check its disk")

func (j *journal) troubles(now time.Time) []error {
	switch {
	case j.failure != nil:
		return []error{fmt.Errorf("the node refuses writes until its store works: %w", j.failure)}
	case !j.began.IsZero() && now.Sub(j.began) >= stallTime:
		return []error{errStalled}
	}

	return nil
}

func (j *journal) close() error {
	if j.store == nil {
		return nil
	}
	return j.store.Close()
}

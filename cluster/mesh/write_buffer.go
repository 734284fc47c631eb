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

// This file defines the layout of a node's store, and the buffer of unwritten records. A variable is stored as numbered records:
// a whole state, and then deltas. Node.applyEffects adds each change to the write buffer, and Node.flush (store.go) takes all of them
// as one batch. The buffer itself neither reads nor writes the store.
//
// A variable is dormant if it is stored, but the node no longer holds it or the build lacks it. The node delivers a variable that
// it no longer holds to a node that wants it, which confirms with a receipt.

// The keys of the store. The comments list the rest of each key, and then the value. A name is encoded as a length byte followed
// by its text.
const (
	headerKey       = "!mesh" // value: storeFormat, then Config.Name. This first record is the header
	invariantPrefix = "c"     // an invariant's name and a key; value: the invariant's record
	deliveredPrefix = "d"     // a kind's name and a key; empty value. Other nodes have stored this dormant variable completely
	schemaPrefix    = "s"     // a kind; value: its schema in the last build that had it
	deltaPrefix     = "v"     // a kind's name, a key and a big-endian uint32; value: a delta. The state is the join of the deltas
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
	// recordOverhead is roughly how many bytes a store needs for a record in addition to its value.
	recordOverhead = 64
	// stallThreshold is how long a write to the store may take before it causes a health warning.
	stallThreshold = 10 * time.Second
	// maxReceipts bounds the receipts that wait for a stalled store. Further ones are dropped, and those deliveries are repeated.
	maxReceipts = 1 << 16
)

// writeBuffer tracks which records the store has, and buffers the records that are not written yet. Node.mu guards it.
type writeBuffer struct {
	store            store.Store            // nil: nothing is stored
	storedSizes      map[wire.ID]storedSize // has an entry for each stored variable
	invariantRecords map[wire.ID][]byte     // the records of invariants, by invariant and key
	delivered        map[wire.ID]bool       // the dormant variables that other nodes have stored

	dirty      map[wire.ID]*pendingWrite
	records    []store.Record   // written before dirty: the records of a failed write, and records that are not deltas
	receipts   []spread.Receipt // confirmed after the next write
	next       *commit          // the next write; nil while nobody waits for it
	busy       bool             // whether a writer is running
	writeStart time.Time        // when the current write began; zero if there is none
	failure    error            // the error of the last write
}

// storedSize counts the records of a variable: a state, and deltas after it.
type storedSize struct {
	records                uint32
	stateBytes, deltaBytes int // the size of the state, and of the deltas including their recordOverhead
}

// pendingWrite holds the unwritten changes of a variable. If deltas is nil, the state replaces all of the variable's records.
type pendingWrite struct {
	state  wire.Object
	deltas [][]byte
}

// commit is one write of the store.
type commit struct {
	done chan struct{}
	err  error
}

// add buffers a novelty (the new part of a delta). When the deltas outweigh the stored state, the whole state is written instead.
// So the records take at most twice the size of the state that was written last.
func (buf *writeBuffer) add(id wire.ID, state wire.Object, novelty []byte) {
	if buf.store == nil {
		return
	}

	e := buf.storedSizes[id]
	pending := buf.dirty[id]
	e.deltaBytes += len(novelty) + recordOverhead
	buf.storedSizes[id] = e

	switch {
	case e.deltaBytes > e.stateBytes || state.Empty():
		buf.rewrite(id, state)
	case pending == nil:
		buf.dirty[id] = &pendingWrite{state, [][]byte{novelty}}
	case pending.deltas != nil: // deltas are already pending
		pending.deltas = append(pending.deltas, novelty)
	default: // a rewrite is due already, but its state may be an older copy from when the variable was forwarded
		pending.state = state
	}
}

// rewrite makes the next write replace all records of a variable with its state.
func (buf *writeBuffer) rewrite(id wire.ID, state wire.Object) {
	if buf.store != nil {
		buf.dirty[id] = &pendingWrite{state: state}
		if _, known := buf.storedSizes[id]; !known { // so that storedOutside finds the variable before the next write
			buf.storedSizes[id] = storedSize{}
		}
	}
}

// setInvariantRecord replaces the record of an invariant for a key. nil deletes it.
func (buf *writeBuffer) setInvariantRecord(id wire.ID, record []byte) {
	buf.invariantRecords[id] = record
	if record == nil {
		delete(buf.invariantRecords, id)
	}
	if buf.store != nil {
		buf.records = append(buf.records, store.Record{Key: storeKey(invariantPrefix, id), Value: record})
	}
}

// setDelivered records whether other nodes have stored a dormant variable. If they have, Open need not load and deliver it.
func (buf *writeBuffer) setDelivered(id wire.ID, delivered bool) {
	if buf.store == nil || buf.delivered[id] == delivered {
		return
	}

	r := store.Record{Key: storeKey(deliveredPrefix, id)}
	if delivered {
		buf.delivered[id] = true
		r.Value = []byte{}
	} else {
		delete(buf.delivered, id)
	}

	buf.records = append(buf.records, r)
}

// deleteRecords deletes the records of a variable whose numbers are at least from.
func (buf *writeBuffer) deleteRecords(id wire.ID, from uint32) {
	for number := from; number < buf.storedSizes[id].records; number++ {
		buf.records = append(buf.records, store.Record{Key: deltaKey(id, number)})
	}
}

// nextCommit returns the write that will contain all changes so far, or nil without a store.
func (buf *writeBuffer) nextCommit() *commit {
	if buf.next == nil && buf.store != nil {
		buf.next = &commit{done: make(chan struct{})}
	}
	return buf.next
}

// hasWork reports whether flush has anything to do.
func (buf *writeBuffer) hasWork() bool {
	return len(buf.dirty) > 0 || len(buf.records) > 0 || len(buf.receipts) > 0 || buf.next != nil
}

// takeBatch empties the buffer, and returns it as a batch. A rewrite puts the state into record 0 and deletes the later records.
// Deltas get the next numbers. If several records have the same key, only the last is kept, so the batch does not grow while
// writes fail. storedSizes is updated immediately, because flush keeps a failed batch for the next attempt.
func (buf *writeBuffer) takeBatch() []store.Record {
	for id, pending := range buf.dirty {
		e := buf.storedSizes[id]
		if pending.deltas == nil {
			buf.deleteRecords(id, 1)
			pending.deltas = [][]byte{pending.state.State()}
			e = storedSize{stateBytes: len(pending.deltas[0])}
		}

		for _, delta := range pending.deltas {
			buf.records = append(buf.records, store.Record{Key: deltaKey(id, e.records), Value: delta})
			e.records++
		}

		buf.storedSizes[id] = e
	}

	last := make(map[string]store.Record, len(buf.records))
	for _, r := range buf.records {
		last[r.Key] = r
	}

	buf.records = nil
	buf.dirty = map[wire.ID]*pendingWrite{}
	return slices.SortedFunc(maps.Values(last), func(a, b store.Record) int { return strings.Compare(a.Key, b.Key) })
}

// storedOutside returns the stored variables that are not in a scope.
func (buf *writeBuffer) storedOutside(s spread.Scope) (ids []wire.ID) {
	for id := range buf.storedSizes {
		if !s.Has(id) {
			ids = append(ids, id)
		}
	}

	return ids
}

var errStalled = errors.New("the store has not finished a write for ten seconds, and the node's writes wait: check its disk")

func (buf *writeBuffer) warnings(now time.Time) []error {
	switch {
	case buf.failure != nil:
		return []error{fmt.Errorf("the node refuses writes until its store works: %w", buf.failure)}
	case !buf.writeStart.IsZero() && now.Sub(buf.writeStart) >= stallThreshold:
		return []error{errStalled}
	}

	return nil
}

func (buf *writeBuffer) close() error {
	if buf.store == nil {
		return nil
	}
	return buf.store.Close()
}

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
	if id, ok = parseStoreKey(key[:end]); ok {
		number = binary.BigEndian.Uint32([]byte(key[end:]))
	}
	return id, number, ok
}

const (
	// recordCost is about what a store needs for a record beside its value.
	recordCost = 64
	// stallTime is after how long a write of the store counts as a trouble.
	stallTime = 10 * time.Second
	// maxReceipts bounds those that wait for a stalled store. The senders of the others ask again.
	maxReceipts = 1 << 16
)

// journal knows what the store has, and what it lacks. Node.mu guards it.
type journal struct {
	store     store.Store // nil: nothing is stored
	logs      map[wire.ID]extent
	crossings map[wire.ID][]byte // by invariant and key
	delivered map[wire.ID]bool

	dirty    map[wire.ID]*unstored
	records  []store.Record   // go first: those of a write that has failed, and those that are no deltas
	receipts []spread.Receipt // wait for the next write
	next     *commit          // nil while nobody waits
	busy     bool             // a writer runs
	began    time.Time        // the write that is under way
	failure  error            // of the last write
}

// extent is the records of a variable: a state, and deltas after it.
type extent struct {
	records     uint32
	first, rest int // bytes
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

// add notes a novelty. When the deltas outweigh the state, that is written anew. So the store has at most twice the last state.
func (j *journal) add(id wire.ID, state wire.Object, novelty []byte) {
	if j.store == nil {
		return
	}
	e, u := j.logs[id], j.dirty[id]
	e.rest += len(novelty) + recordCost
	switch j.logs[id] = e; {
	case e.rest > e.first || state.Empty():
		j.rewrite(id, state)
	case u == nil:
		j.dirty[id] = &unstored{state, [][]byte{novelty}}
	case u.deltas != nil:
		u.deltas = append(u.deltas, novelty)
	default: // the rewrite may be that of a stranded copy
		u.state = state
	}
}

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
	if j.crossings[id] = record; record == nil {
		delete(j.crossings, id)
	}
	if j.store != nil {
		j.records = append(j.records, store.Record{Key: storeKey(crossingPrefix, id), Value: record})
	}
}

// setDelivered notes whether a later run can leave a dormant variable in the store.
func (j *journal) setDelivered(id wire.ID, delivered bool) {
	if j.store == nil || j.delivered[id] == delivered {
		return
	}
	r := store.Record{Key: storeKey(deliveredPrefix, id)}
	if delivered {
		j.delivered[id], r.Value = true, []byte{}
	} else {
		delete(j.delivered, id)
	}
	j.records = append(j.records, r)
}

// cut deletes the records of a variable from a number on.
func (j *journal) cut(id wire.ID, from uint32) {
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

func (j *journal) lacks() bool {
	return len(j.dirty) > 0 || len(j.records) > 0 || len(j.receipts) > 0 || j.next != nil
}

// take returns what the store lacks, with each key once. So the batch does not grow while writes fail.
func (j *journal) take() []store.Record {
	for id, u := range j.dirty {
		e := j.logs[id]
		if u.deltas == nil {
			j.cut(id, 1)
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
	j.records, j.dirty = nil, map[wire.ID]*unstored{}
	return slices.SortedFunc(maps.Values(last), func(a, b store.Record) int { return strings.Compare(a.Key, b.Key) })
}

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

package device

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// acknowledged keeps the last changes of this store after the ledger has counted them, up to Config.MaxAcknowledged. If the cluster
// goes back in time, HandBack gives them to it again. They stay encoded until then.
type acknowledged struct {
	*env
	logs *changeLogs

	batches []batch // oldest first
	bytes   int
	last    uint64 // the greatest number of a batch
}

// batch is the changes of one variable that have left its log together.
type batch struct {
	number   uint64
	variable wire.ID
	value    []byte
}

// void stands in for an operation that is to have no effect. No type can decode it, so every ledger counts a refusal, and
// the sequence goes on.
var void = []byte{0xff}

// Void says whether a change only stands in for one that cannot be handed back. A silo refuses it with ErrLost, which copies
// of the store then hear.
func Void(c *commit.Change) bool { return bytes.Equal(c.Op, void) }

// MakeVoid gives a change the operation that has no effect.
func MakeVoid(c *commit.Change) { c.Op = void }

// voided returns an empty change with the name of another. It keeps the numbers of their sequence consecutive.
func voided(c commit.Change) commit.Change {
	c.Op, c.Group, c.Refusal, c.Reason = void, commit.Group{}, 0, ""
	return c
}

func (e *entry) void() bool { return Void(&e.Change) }

// keep keeps the entries of a variable that have left its log. receipts say which dots they have become.
func (a *acknowledged) keep(v *variable, left []*entry, receipts []Receipt) {
	if a.config.MaxAcknowledged <= 0 {
		return
	}
	var changes []commit.Change
	var dots, ahead, ranks []byte
	for _, e := range left {
		c := e.Change
		if !e.own && !e.void() || c.Refusal > commit.CauseTooOld { // the ledger has not counted those
			continue
		}
		if c.Refusal != 0 {
			c = voided(c)
		}
		if e.ahead {
			ahead = binary.AppendUvarint(ahead, uint64(len(changes)))
		}
		ranks = binary.AppendUvarint(ranks, e.order())
		changes, dots = append(changes, c), binary.AppendUvarint(dots, e.firstDot(receipts))
	}
	if changes == nil {
		return
	}
	a.last++
	b := batch{a.last, v.id, putStoredBatch(nil, &storedBatch{changes, dots, a.clock.now(), ahead, ranks})}
	a.out.store(numberedKey(acknowledgedPrefix, b.number), b.value)
	a.add(b)
	a.trim(a.config.MaxAcknowledged)
}

// predate has the batches that were acknowledged after a time count as acknowledged then.
func (a *acknowledged) predate(at int64) {
	for i := range a.batches {
		b := &a.batches[i]
		if all, _ := decodeBatch(b.value); all[0].answeredAt > at { // it was checked when it was loaded
			value := wire.AppendInt(slices.Clip(b.value), 3, at) // the last field of a number counts
			a.bytes, b.value = a.bytes+len(value)-len(b.value), value
			a.out.store(numberedKey(acknowledgedPrefix, b.number), value)
		}
	}
}

// firstDot returns the ledger's dot that the first of a change has become; 0 if it has none, or the receipts do not tell.
func (e *entry) firstDot(receipts []Receipt) (dot uint64) {
	if r := find(receipts, e.Opening.Name); r != nil && e.Last > e.After {
		_ = r.Became(crdt.Run{From: e.After + 1, To: e.After + 1}, commit.Actor, func(r crdt.Run) { dot = r.From })
	}
	return dot
}

func (a *acknowledged) add(b batch) {
	a.batches, a.bytes, a.last = append(a.batches, b), a.bytes+len(b.value)+recordCost, b.number
}

// trim deletes the oldest batches, until the rest takes no more than some bytes. It says whether it has deleted any.
func (a *acknowledged) trim(limit int) (some bool) {
	for ; a.bytes > max(limit, 0); some = true {
		a.forgetBatch(a.batches[0])
		a.batches[0], a.batches = batch{}, a.batches[1:]
	}
	return some
}

// forget deletes the batches of a variable.
func (a *acknowledged) forget(id wire.ID) {
	a.batches = slices.DeleteFunc(a.batches, func(b batch) bool {
		if b.variable == id {
			a.forgetBatch(b)
		}
		return b.variable == id
	})
}

func (a *acknowledged) forgetBatch(b batch) {
	a.bytes -= len(b.value) + recordCost
	a.out.store(numberedKey(acknowledgedPrefix, b.number), nil)
}

func (a *acknowledged) load(key string, value []byte) error {
	all, err := decodeBatch(value)
	if err == nil && (len(key) != 9 || len(all) == 0) {
		err = errKey
	}
	if err == nil {
		a.add(batch{binary.BigEndian.Uint64([]byte(key[1:])), all[0].Variable, value})
		a.logs.notePosition(all[len(all)-1].rank)
	}
	return err
}

// storedBatch is the value of a batch.
type storedBatch struct {
	changes []commit.Change `pb:"1,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	dots    []byte          `pb:"2"`        // the first of each change, as varints
	at      int64           `pb:"3,zigzag"` // when they were acknowledged
	ahead   []byte          `pb:"4"`        // the indexes of those that were ahead, as varints
	ranks   []byte          `pb:"5"`        // the order of each, as varints
}

// decodeBatch returns entries that are done.
func decodeBatch(value []byte) (all []*entry, err error) {
	var s storedBatch
	err = takeStoredBatch(value, &s)
	dots, ahead, ranks := s.dots, s.ahead, s.ranks
	for i, c := range s.changes {
		dot, n := binary.Uvarint(dots)
		e := &entry{Change: c, done: true, became: dot, answeredAt: s.at}
		if next, n := binary.Uvarint(ahead); n > 0 && next == uint64(i) {
			e.ahead, ahead = true, ahead[n:]
		}
		if rank, n := binary.Uvarint(ranks); n > 0 {
			e.rank, ranks = rank, ranks[n:]
		}
		e.own, dots, all = !e.void(), dots[max(n, 0):], append(all, e)
	}
	return all, err
}

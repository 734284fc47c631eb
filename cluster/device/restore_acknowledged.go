package device

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A cluster is rolled back when it is restored from a backup, or is started from an old copy of its directories. It then lacks
// changes that it has acknowledged, that is, reported to the device as processed. This file keeps the most recently acknowledged
// changes, so that the device can resubmit them (restore_resubmit.go). bases.absorb passes each change here when it is removed
// from its log, and Machine.startOver reads the kept changes.
//
// See doc.go for the terms that this file uses.

// acknowledged keeps the latest changes of this store after the ledger has processed them, up to Config.MaxAcknowledged bytes. If
// the cluster is rolled back, HandBack resubmits them. They stay encoded until then.
type acknowledged struct {
	*env
	logs *changeLogs

	batches []batch // oldest first
	bytes   int
	last    uint64 // the highest batch number
}

// batch contains the changes of one variable that were removed from its log together.
type batch struct {
	number   uint64
	variable wire.ID
	value    []byte
}

// noOpPayload is an operation without an effect. It replaces the operation of a change that must not be applied, but whose number
// must be used. No type can decode it, so every ledger records a refusal, and the sequence continues.
var noOpPayload = []byte{0xff}

// Void reports whether c is a no-op change: a placeholder for a change that cannot be resubmitted. A silo refuses it with ErrLost,
// and copies of the store then learn of that refusal.
func Void(c *commit.Change) bool { return bytes.Equal(c.Op, noOpPayload) }

// MakeVoid replaces the operation of c with the operation that has no effect.
func MakeVoid(c *commit.Change) { c.Op = noOpPayload }

// noOpFor returns a no-op change with the opening and the number of c. It keeps the numbers of c's sequence consecutive.
func noOpFor(c commit.Change) commit.Change {
	c.Op = noOpPayload
	c.Group = commit.Group{}
	c.Refusal = 0
	c.Reason = ""
	return c
}

func (e *entry) isNoOp() bool { return Void(&e.Change) }

// keep stores, as one batch, this store's own changes among the entries that were removed from the log of v. A refused change is
// kept as a no-op change. receipts map the dots of the changes to ledger dots.
//
// Resubmission needs three more facts about each change: its first ledger dot, to rename the dots that later changes have
// observed; whether its timestamp was in the future (entry.ahead, see change_timestamps.go); and its order among the changes of all
// variables.
func (a *acknowledged) keep(v *variable, removed []*entry, receipts []Receipt) {
	if a.config.MaxAcknowledged <= 0 {
		return
	}

	var changes []commit.Change
	var dots, ahead, originalOrders []byte
	for _, e := range removed {
		c := e.Change
		// Skip the changes from peers, and the refusals that the ledger does not record. Their causes have greater values than
		// CauseTooOld.
		if !e.own && !e.isNoOp() || c.Refusal > commit.CauseTooOld {
			continue
		}

		if c.Refusal != 0 {
			c = noOpFor(c)
		}
		if e.ahead {
			ahead = binary.AppendUvarint(ahead, uint64(len(changes)))
		}

		originalOrders = binary.AppendUvarint(originalOrders, e.order())
		changes = append(changes, c)
		dots = binary.AppendUvarint(dots, e.firstDot(receipts))
	}

	if changes == nil {
		return
	}

	a.last++
	b := batch{a.last, v.id, putStoredBatch(nil, &storedBatch{changes, dots, a.clock.now(), ahead, originalOrders})}
	a.out.store(numberedKey(acknowledgedPrefix, b.number), b.value)
	a.add(b)
	a.trim(a.config.MaxAcknowledged)
}

// capAnswerTimes lowers the acknowledgement time of each batch to at most limit. Machine.markFutureWrites calls it when the
// device's clock turns out to have been ahead.
func (a *acknowledged) capAnswerTimes(limit int64) {
	for i := range a.batches {
		b := &a.batches[i]
		if entries, _ := decodeBatch(b.value); entries[0].answeredAt > limit { // the batch was validated when it was loaded
			value := wire.AppendInt(slices.Clip(b.value), 3, limit) // if a field number occurs twice, the later value wins
			a.bytes = a.bytes + len(value) - len(b.value)
			b.value = value
			a.out.store(numberedKey(acknowledgedPrefix, b.number), value)
		}
	}
}

// firstDot returns the ledger dot that was assigned to the first dot of e. It returns 0 if e has no dots, or if the receipts do not
// cover that dot. Receipt.Became yields the ledger dots that were assigned to a range of dots.
func (e *entry) firstDot(receipts []Receipt) (dot uint64) {
	if r := findReceipt(receipts, e.Opening.Name); r != nil && e.Last > e.After {
		_ = r.Became(crdt.Run{From: e.After + 1, To: e.After + 1}, commit.Actor, func(r crdt.Run) { dot = r.From })
	}
	return dot
}

func (a *acknowledged) add(b batch) {
	a.batches = append(a.batches, b)
	a.bytes = a.bytes + len(b.value) + recordCost
	a.last = b.number
}

// trim deletes the oldest batches until the remaining ones take at most limit bytes. It reports whether it deleted any.
func (a *acknowledged) trim(limit int) (deleted bool) {
	for ; a.bytes > max(limit, 0); deleted = true {
		a.forgetBatch(a.batches[0])
		a.batches[0], a.batches = batch{}, a.batches[1:]
	}
	return deleted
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
	entries, err := decodeBatch(value)
	if err == nil && (len(key) != 9 || len(entries) == 0) {
		err = errKey
	}

	if err == nil {
		a.add(batch{binary.BigEndian.Uint64([]byte(key[1:])), entries[0].Variable, value})
		a.logs.notePosition(entries[len(entries)-1].originalOrder)
	}

	return err
}

// storedBatch is the stored form of a batch.
type storedBatch struct {
	changes        []commit.Change `pb:"1,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	dots           []byte          `pb:"2"`        // entry.firstDot of each change, as varints
	at             int64           `pb:"3,zigzag"` // when the changes were acknowledged
	ahead          []byte          `pb:"4"`        // the indexes of the changes with entry.ahead, as varints
	originalOrders []byte          `pb:"5"`        // entry.order of each change, as varints
}

// decodeBatch returns the changes of a stored batch, as entries that are marked as answered.
func decodeBatch(value []byte) (entries []*entry, err error) {
	var s storedBatch
	err = consumeStoredBatch(value, &s)
	dots := s.dots
	ahead := s.ahead
	originalOrders := s.originalOrders
	for i, c := range s.changes {
		dot, n := binary.Uvarint(dots)
		e := &entry{Change: c, done: true, ledgerDot: dot, answeredAt: s.at}
		if next, n := binary.Uvarint(ahead); n > 0 && next == uint64(i) {
			e.ahead = true
			ahead = ahead[n:]
		}

		if originalOrder, n := binary.Uvarint(originalOrders); n > 0 {
			e.originalOrder = originalOrder
			originalOrders = originalOrders[n:]
		}

		e.own, dots, entries = !e.isNoOp(), dots[max(n, 0):], append(entries, e)
	}

	return entries, err
}

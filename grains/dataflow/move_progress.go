package dataflow

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the stored progress of a move (move.go), which ensures that each change is transferred once. The record is a
// set from package record. It contains the deltas of the old variable that were transferred, and one head entry, which identifies
// the last step. The join (merge) of the deltas is a state that only grows. So reading a stale replica undoes nothing, and a change
// that was transferred never looks new again. A list of the transferred elements would not be enough, because it cannot distinguish
// a removal from a stale replica.
//
// A step adds one delta, in a transaction that also makes the step's writes to the new variable. Writes with fixed timestamps,
// which keep the time of the old variable's write, are made after the transaction instead, and are repeated until a second
// transaction has recorded them as done. Each transaction replaces the head, and fails if the head is not the one that this silo
// knows. So two silos that both run the move cannot perform the same step twice.
//
// The embedded variable.Carrier holds the join of the deltas (Copy). Its Load joins a delta whose writes were already made. Its
// Take joins a new delta, and returns the function that writes to the new variable. Timed reports whether those writes have fixed
// timestamps: repeating them changes nothing, but a transaction would give them new timestamps.

// An entry of the record consists of a type tag (one character), the number of its step in 16 hex
// digits and, for a delta, the delta's bytes. These tags are stored, and must not change.
const (
	tagDelta   = "="
	tagHead    = "+"
	tagPending = "~" // a head whose step still has writes to make
)

// entryOverhead is the size that is counted for an entry in addition to its bytes. compactSlack is how many bytes a record may
// take beyond twice the size of its state.
const entryOverhead, compactSlack = 64, 4 << 10

var errSuperseded = errors.New("another silo has advanced the move meanwhile")

// progress records how much of one variable has been transferred. After an error it is ahead of the stored record, and must be
// loaded again.
type progress struct {
	*variable.Carrier
	engine    wire.Engine
	source    wire.ID
	record    *variable.SetHandle[string]
	stepBytes int // the maximum size of one step's delta

	head             string // the entry of the head; "" before the first step
	step             int64
	pending          []byte   // the delta of the head's step, if its writes are not yet recorded as done; Copy does not include it
	deltas           []string // the record's entries that are deltas
	deltaBytes       int      // the total size of deltas, including entryOverhead for each
	compactThreshold int      // compact does nothing until deltaBytes exceeds this
}

// recordName takes the place of a process's name in the keys of records. So a move that is renamed does not start from
// scratch.
func (m *move) recordName() string { return fmt.Sprintf("move %q %q", m.source, m.dest) }

func formatEntry(tag string, step int64, delta []byte) string {
	return fmt.Sprintf("%s%0*x%s", tag, record.RunLength, step, delta)
}

// load reads the record of a key, with all steps that were committed.
func (m *move) load(ctx context.Context, e wire.Engine, key string) (_ *progress, err error) {
	p := &progress{
		engine:           e,
		source:           wire.NewID(m.source, key),
		record:           record.At(e, m.recordName(), key),
		stepBytes:        maxStepBytes,
		compactThreshold: compactSlack,
	}
	p.Carrier, err = m.newConverter(wire.NewPlace(e), key)
	if err != nil {
		return nil, err
	}

	entries, err := txn.ReadAtomic(ctx, wire.NewCaller(e), p.record.All)
	if err != nil {
		return nil, err
	}

	for _, entry := range slices.Sorted(entries) {
		if tag, _, _ := record.Parse(entry); tag == tagDelta {
			p.trackDelta(entry)
		} else {
			p.head = entry
		}
	}

	if p.head == "" {
		return p, nil
	}

	p.step, err = stepOf(p.head)
	if err != nil {
		return nil, err
	}

	for _, entry := range p.deltas {
		_, delta, _ := record.Parse(entry)
		step, err := stepOf(entry)
		if err == nil && p.head == formatEntry(tagPending, step, nil) {
			p.pending = []byte(delta)
		} else if err == nil {
			err = p.Load([]byte(delta), step)
		}

		if err != nil {
			return nil, err
		}
	}

	return p, nil
}

func stepOf(entry string) (int64, error) {
	step, err := strconv.ParseInt(entry[min(1, len(entry)):min(1+record.RunLength, len(entry))], 16, 64)
	if err != nil {
		return 0, fmt.Errorf("the record of the move: %w", &wire.DecodeFailure{Err: err})
	}
	return step, nil
}

// trackDelta notes that the record has the given delta entry.
func (p *progress) trackDelta(entry string) {
	p.deltas = append(p.deltas, entry)
	p.deltaBytes = p.deltaBytes + len(entry) + entryOverhead
}

// readMissing reads the old variable, and returns the parts that p.Copy may lack, in chunks. The result is nil if the read
// returns no state.
func (p *progress) readMissing(ctx context.Context, e wire.Engine) (chunks iter.Seq[[]byte], err error) {
	var chunksErr error
	err = e.Read(ctx, p.source, func(state wire.Object) { chunks, chunksErr = state.Pieces(p.Copy.FineDigest(), p.stepBytes) })
	return chunks, errors.Join(err, chunksErr)
}

// joinAndSplit joins new deltas of the old variable, and returns the result in chunks of one step each.
func (p *progress) joinAndSplit(novelties [][]byte) (iter.Seq[[]byte], error) {
	kind, _ := p.engine.Hosted(p.source.Kind())
	joined := kind.Variable().Lattice.New()
	for _, n := range novelties {
		if _, err := joined.Join(n); err != nil {
			return nil, err
		}
	}

	return joined.Pieces(nil, p.stepBytes)
}

// resume finishes a step that was interrupted.
func (p *progress) resume(ctx context.Context) error {
	if p.pending == nil {
		return nil
	}

	write, err := p.Take(p.pending, p.step)
	if err != nil {
		return err
	}

	p.pending = nil
	return p.finish(ctx, write)
}

// transfer performs a step for each chunk that p.Copy lacks.
func (p *progress) transfer(ctx context.Context, chunks iter.Seq[[]byte]) error {
	for chunk := range chunks {
		if p.Copy.Covers(chunk) {
			continue
		}
		if err := p.advance(ctx, chunk); err != nil {
			return err
		}
	}

	return p.compact(ctx)
}

// advance performs one step: it joins a delta into p.Copy, records the delta, and writes its consequences to the new variable.
func (p *progress) advance(ctx context.Context, delta []byte) error {
	p.step++
	write, err := p.Take(delta, p.step)
	if err != nil {
		return err
	}

	add := []string{formatEntry(tagDelta, p.step, delta)}
	p.trackDelta(add[0])
	if !p.Timed {
		return p.commit(ctx, tagHead, add, nil, write)
	}
	if err := p.commit(ctx, tagPending, add, nil, nil); err != nil {
		return err
	}

	return p.finish(ctx, write)
}

// finish makes the writes with fixed timestamps for the head's step, and records them as done.
func (p *progress) finish(ctx context.Context, write func(context.Context) error) error {
	if err := write(variable.WithLevel(ctx, variable.Majority)); err != nil {
		return err
	}
	return p.commit(ctx, tagHead, nil, nil, nil)
}

// commit changes the record and sets its head to the current step, in one transaction with write, which may be nil.
func (p *progress) commit(ctx context.Context, tag string, add, remove []string, write func(context.Context) error) error {
	head := formatEntry(tag, p.step, nil)
	add = append(add, head)
	if p.head != "" {
		remove = append(slices.Clip(remove), p.head)
	}

	err := txn.Atomic(ctx, wire.NewCaller(p.engine), func(ctx context.Context) error {
		// With txn.Validate, the ledger checks this read at the commit, so the head cannot change in between.
		if err := p.checkHead(txn.Validate(ctx)); err != nil {
			return err
		}

		if write != nil {
			if err := write(ctx); err != nil {
				return err
			}
		}

		return p.record.Change(ctx, add, remove)
	})

	p.head = head
	return err
}

// checkHead returns errSuperseded if the record's head is not the one that p knows.
func (p *progress) checkHead(ctx context.Context) (err error) {
	var unchanged bool
	if p.head != "" {
		unchanged, err = p.record.Contains(ctx, p.head)
	} else {
		var n int
		n, err = p.record.Len(ctx)
		unchanged = n == 0
	}

	if err == nil && !unchanged {
		return errSuperseded
	}

	return err
}

// compact replaces the deltas with the chunks of their join, if the deltas take much more space. It adds before it removes, so it
// may be interrupted at any point. Its amortized cost is proportional to the cost of the steps.
func (p *progress) compact(ctx context.Context) error {
	if p.deltaBytes <= p.compactThreshold {
		return nil
	}

	stateBytes := len(p.Copy.State())
	p.compactThreshold = 2*stateBytes + compactSlack
	if p.deltaBytes <= p.compactThreshold*3/4 {
		return nil
	}

	chunks, err := p.Copy.Pieces(nil, p.stepBytes)
	if err != nil {
		return err
	}

	old := p.deltas
	p.deltas = nil
	p.deltaBytes = 0

	for chunk := range chunks {
		p.step++
		entry := formatEntry(tagDelta, p.step, chunk)
		p.trackDelta(entry)

		if err := p.commit(ctx, tagHead, []string{entry}, nil, nil); err != nil {
			return err
		}
	}

	for len(old) > 0 {
		n, size := 1, len(old[0])
		for ; n < len(old) && size+len(old[n]) <= p.stepBytes; n++ {
			size += len(old[n]) + entryOverhead
		}

		p.step++
		if err := p.commit(ctx, tagHead, nil, old[:n], nil); err != nil {
			return err
		}

		old = old[n:]
	}

	return nil
}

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

// This file has the stored progress of a move (move.go), which makes sure that each change is carried over once. The record
// is a set of package record. It has the deltas of the old variable that were carried over, and one head, which names the
// last step. The join of the deltas is a state that only grows. So reading a replica that lags undoes nothing, and a change
// that was carried over never looks new again. A list of the carried elements would not do: it cannot tell a removal from a
// replica that lags.
//
// A step adds one delta, in an atomic block that also makes its writes to the new variable. Writes with fixed times follow
// the block instead, and are repeated until a second block has noted them. Each block replaces the head, and fails if the
// head is not the one that this silo knows. So two silos that both run the move cannot make one step twice.
//
// The embedded variable.Carrier has the join of the deltas (Copy). Its Load joins a delta whose writes were made before.
// Its Take joins a new one, and returns the function that writes to the new variable. Timed says that those writes have
// fixed times: repeating them changes nothing, but a block would give them new times.

// An entry of the record is a mark, the number of its step in 16 hex digits, and for a delta its bytes. These are stored.
const (
	markDelta   = "="
	markHead    = "+"
	markPending = "~" // a head whose step has writes to be made
)

// entryCost is what an entry counts beside its bytes, and leastWaste what a record may take beyond twice its state.
const entryCost, leastWaste = 64, 4 << 10

var errOvertaken = errors.New("another silo has carried it further meanwhile")

// progress is how far one variable is carried over. After an error it is ahead of the record, and must be loaded again.
type progress struct {
	*variable.Carrier
	engine wire.Engine
	from   wire.ID
	record *variable.SetHandle[string]
	piece  int // the most bytes of one step's delta

	head    string // the entry of the head; "" before the first step
	step    int64
	pending []byte   // the delta of the head's step, if its writes are not noted yet; the copy lacks it
	deltas  []string // the record's entries that are deltas
	bytes   int      // of those
	roomFor int      // compact does nothing until bytes exceeds this
}

// recordName takes the place of a process's name in the keys of records. So a move that is renamed does not begin again.
func (m *move) recordName() string { return fmt.Sprintf("move %q %q", m.from, m.to) }

func entry(mark string, step int64, delta []byte) string {
	return fmt.Sprintf("%s%0*x%s", mark, record.RunLength, step, delta)
}

// load reads the record of a key, with all steps that were committed.
func (m *move) load(ctx context.Context, e wire.Engine, key string) (_ *progress, err error) {
	p := &progress{engine: e, from: wire.NewID(m.from, key), record: record.At(e, m.recordName(), key), piece: movePiece, roomFor: leastWaste}
	p.Carrier, err = m.carrier(wire.NewPlace(e), key)
	if err != nil {
		return nil, err
	}

	entries, err := txn.ReadAtomic(ctx, wire.NewCaller(e), p.record.All)
	if err != nil {
		return nil, err
	}

	for _, one := range slices.Sorted(entries) {
		if mark, _, _ := record.Parse(one); mark == markDelta {
			p.keep(one)
		} else {
			p.head = one
		}
	}

	if p.head == "" {
		return p, nil
	}

	p.step, err = stepOf(p.head)
	if err != nil {
		return nil, err
	}

	for _, one := range p.deltas {
		_, delta, _ := record.Parse(one)
		step, err := stepOf(one)
		if err == nil && p.head == entry(markPending, step, nil) {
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

// keep notes that the record has an entry with a delta.
func (p *progress) keep(entry string) {
	p.deltas = append(p.deltas, entry)
	p.bytes = p.bytes + len(entry) + entryCost
}

// lacks reads the old variable, and returns in pieces what the copy may lack of it. That is nil if the read shows no state.
func (p *progress) lacks(ctx context.Context, e wire.Engine) (pieces iter.Seq[[]byte], err error) {
	var wrong error
	err = e.Read(ctx, p.from, func(state wire.Object) { pieces, wrong = state.Pieces(p.Copy.FineDigest(), p.piece) })
	return pieces, errors.Join(err, wrong)
}

// divide joins new deltas of the old variable, and returns the result in pieces of one step each.
func (p *progress) divide(novelties [][]byte) (iter.Seq[[]byte], error) {
	k, _ := p.engine.Hosted(p.from.Kind())
	sum := k.Variable().Lattice.New()
	for _, n := range novelties {
		if _, err := sum.Join(n); err != nil {
			return nil, err
		}
	}

	return sum.Pieces(nil, p.piece)
}

// resume finishes a step that was cut off.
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

// carry makes a step for each piece that the copy lacks.
func (p *progress) carry(ctx context.Context, pieces iter.Seq[[]byte]) error {
	for piece := range pieces {
		if p.Copy.Covers(piece) {
			continue
		}
		if err := p.advance(ctx, piece); err != nil {
			return err
		}
	}

	return p.compact(ctx)
}

// advance makes one step: it joins a delta into the copy, records the delta, and writes its consequences to the new
// variable.
func (p *progress) advance(ctx context.Context, delta []byte) error {
	p.step++
	write, err := p.Take(delta, p.step)
	if err != nil {
		return err
	}

	add := []string{entry(markDelta, p.step, delta)}
	p.keep(add[0])
	if !p.Timed {
		return p.commit(ctx, markHead, add, nil, write)
	}
	if err := p.commit(ctx, markPending, add, nil, nil); err != nil {
		return err
	}

	return p.finish(ctx, write)
}

// finish makes the timed writes of the head's step, and notes that.
func (p *progress) finish(ctx context.Context, write func(context.Context) error) error {
	if err := write(variable.WithLevel(ctx, variable.Majority)); err != nil {
		return err
	}
	return p.commit(ctx, markHead, nil, nil, nil)
}

// commit changes the record and gives it the head of the present step, in one block with write, which may be nil.
func (p *progress) commit(ctx context.Context, mark string, add, remove []string, write func(context.Context) error) error {
	head := entry(mark, p.step, nil)
	add = append(add, head)
	if p.head != "" {
		remove = append(slices.Clip(remove), p.head)
	}

	err := txn.Atomic(ctx, wire.NewCaller(p.engine), func(ctx context.Context) error {
		// Under Validate the ledger checks this read at the commit, so the head cannot change in between.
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

// checkHead returns errOvertaken if the record's head is not the one that p knows.
func (p *progress) checkHead(ctx context.Context) (err error) {
	var same bool
	if p.head != "" {
		same, err = p.record.Contains(ctx, p.head)
	} else {
		var n int
		n, err = p.record.Len(ctx)
		same = n == 0
	}

	if err == nil && !same {
		return errOvertaken
	}

	return err
}

// compact replaces the deltas by the pieces of their join, if they take much more room. It adds before it removes, so it may be
// cut off anywhere. Averaged over many steps it costs what they do.
func (p *progress) compact(ctx context.Context) error {
	if p.bytes <= p.roomFor {
		return nil
	}

	whole := len(p.Copy.State())
	p.roomFor = 2*whole + leastWaste
	if p.bytes <= p.roomFor*3/4 {
		return nil
	}

	pieces, err := p.Copy.Pieces(nil, p.piece)
	if err != nil {
		return err
	}

	old := p.deltas
	p.deltas = nil
	p.bytes = 0

	for piece := range pieces {
		p.step++
		one := entry(markDelta, p.step, piece)
		p.keep(one)

		if err := p.commit(ctx, markHead, []string{one}, nil, nil); err != nil {
			return err
		}
	}

	for len(old) > 0 {
		n, size := 1, len(old[0])
		for ; n < len(old) && size+len(old[n]) <= p.piece; n++ {
			size += len(old[n]) + entryCost
		}

		p.step++
		if err := p.commit(ctx, markHead, nil, old[:n], nil); err != nil {
			return err
		}

		old = old[n:]
	}

	return nil
}

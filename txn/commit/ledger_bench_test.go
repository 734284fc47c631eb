package commit

import (
	"fmt"
	"testing"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// One purchase: three states read and written, one entry.
func BenchmarkApply(b *testing.B) {
	l := NewLedger(Config{})
	l.Apply(1, EncodeEntry(Register{}))
	var d Decision
	for i := range 3 {
		d.Reads = append(d.Reads, Read{Key: key(fmt.Sprint(i))})
		d.Writes = append(d.Writes, Write{Key: key(fmt.Sprint(i)), Value: make([]byte, 100)})
	}

	b.ReportAllocs()
	seq := uint64(0)
	for b.Loop() {
		seq++
		d.Attempt = attempt(1, seq, 1)
		l.Apply(seq+1, EncodeEntry(d))

		for i := range d.Reads {
			d.Reads[i].Version = d.Attempt
		}
	}
}

// How long taking a snapshot keeps Apply waiting, with 100,000 states.
func BenchmarkSnapshotCapture(b *testing.B) {
	l := NewLedger(Config{})
	for i := range 100_000 {
		l.states.memory.put(key(fmt.Sprint(i)), state{version: attempt(1, 1, 1)})
	}

	for b.Loop() {
		l.Snapshot().Release()
	}
}

// One purchase of an item that a list suggests: the transaction also removes an element from a set.
func BenchmarkApplyRemoval(b *testing.B) {
	l := newVariablesLedger(0)
	l.Apply(1, EncodeEntry(Register{}))
	b.ReportAllocs()

	seq := uint64(0)
	for b.Loop() {
		seq++
		d := Decision{Attempt: attempt(1, seq, 1), Late: true, Ops: []Operation{{
			Variable: wire.NewID("set", fmt.Sprint(seq%1000)), At: seq, Op: setOp(crdt.SetOp[string]{Add: []string{"a"}, Remove: []string{"b"}}),
		}}}
		l.Apply(seq+1, EncodeEntry(d))
		l.Drain(func(Delta) {})
	}
}

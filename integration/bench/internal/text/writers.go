package text

import (
	"errors"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/trace"
)

// This file replays a trace on two copies of a crdt.Text, for the parts traces and devices. Before each transaction, its
// agent's copy joins those operations of the other agent that the recording says it had seen.

// writers are the two agents of a trace. Each has a copy of the text, as an editor does, with just the edits that it had seen in
// the recording.
type writers struct {
	as [2]*crdt.Minter
	// made is told of each operation of an agent. needs is called before an agent's copy takes one of the other.
	made  func(agent int, p trace.Patch, op *crdt.Text) error
	needs func(agent int, op *crdt.Text) error

	texts [2]*crdt.Text
	sent  [2][][][]byte // by agent, transaction and patch
	taken [2]int        // transactions of the other
}

func newWriters() *writers {
	return &writers{
		as:    [2]*crdt.Minter{crdt.NewPen("ada", 1, 0).Draft(), crdt.NewPen("bob", 1, 0).Draft()},
		made:  func(int, trace.Patch, *crdt.Text) error { return nil },
		needs: func(int, *crdt.Text) error { return nil },
		texts: [2]*crdt.Text{crdt.NewText(), crdt.NewText()},
	}
}

// replay makes all edits. Then both copies have them.
func (w *writers) replay(t trace.Trace) error {
	for i, seen := range t.Seen() {
		txn := t.Transactions[i]
		if err := w.take(txn.Agent, seen[1-txn.Agent]); err != nil {
			return err
		}
		if err := w.edit(txn); err != nil {
			return err
		}
	}

	return errors.Join(w.take(0, len(w.sent[1])), w.take(1, len(w.sent[0])))
}

func (w *writers) edit(txn trace.Transaction) error {
	var ops [][]byte
	for _, p := range txn.Patches {
		op, err := w.texts[txn.Agent].Splice(w.as[txn.Agent], p.At, p.Delete, p.Insert)
		if err == nil {
			err = w.made(txn.Agent, p, op)
		}

		if err != nil {
			return err
		}

		ops = append(ops, op.Signed(crdt.Signature{}).Append(nil))
	}

	w.sent[txn.Agent] = append(w.sent[txn.Agent], ops)
	return nil
}

// take brings the other's first n transactions into the copy of an agent.
func (w *writers) take(agent, n int) error {
	for ; w.taken[agent] < n; w.taken[agent]++ {
		for _, b := range w.sent[1-agent][w.taken[agent]] {
			op, err := crdt.DecodeText(b)
			if err == nil {
				err = w.needs(agent, op)
			}

			if err != nil {
				return err
			}

			w.texts[agent].Join(op)
		}
	}

	return nil
}

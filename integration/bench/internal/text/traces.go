package text

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/trace"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// together is the trace of two writers.
const together = "friendsforever"

// traces replays each trace on two replicas in this process, and weighs the operations of its keystrokes.
func (r *run) traces(ctx context.Context) error {
	s := r.Section("traces", report.Row{"", "transactions", "keystrokes", "bytes of one", "at most", "with signature", "at most", "final text"},
		"A keystroke inserts one character, or deletes one.")
	names := slices.Concat(compared, []string{"sveltecomponent", "json-crdt-blog-post", "friendsforever_flat", together})
	right := 0
	for _, name := range names {
		t, err := r.read(name)
		if err != nil {
			return err
		}

		var bare, signed sizes
		w := newWriters()
		w.made = func(_ int, p trace.Patch, op *crdt.Text) error {
			if p.Delete+utf8.RuneCountInString(p.Insert) == 1 {
				signed.add(op)
				bare.add(op.Clone().Signed(crdt.Signature{}))
			}
			return ctx.Err()
		}

		if err := w.replay(t); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}

		ok := w.texts[0].Value() == t.Final && w.texts[1].Value() == t.Final
		if ok {
			right++
		}

		s.Rows = append(s.Rows, report.Row{name, len(t.Transactions), bare.n, bare.mean(), bare.most, signed.mean(), signed.most, ok})
		if slices.Contains(compared, name) {
			r.AtMost(name+": bytes of the largest keystroke", float64(bare.most), 40)
		}
	}

	r.Exactly("traces that give their final text", right, len(names))
	return nil
}

// sizes are those of some operations, in bytes.
type sizes struct{ n, sum, most int }

func (s *sizes) add(op *crdt.Text) {
	bytes := len(op.Append(nil))
	s.n = s.n + 1
	s.sum = s.sum + bytes
	s.most = max(s.most, bytes)
}

func (s *sizes) mean() string { return report.Number(float64(s.sum) / float64(s.n)) }

// read returns as much of a trace as the plan says. Nobody has recorded the text after a part of the concurrent one, so that is
// taken from a replay.
func (r *run) read(name string) (trace.Trace, error) {
	folder := "sequential"
	if name == together {
		folder = "concurrent"
	}

	t, err := trace.Read(filepath.Join(r.Root, tracesDir, folder, name+".json.gz"))
	switch {
	case err != nil || r.transactions == 0:
		return t, err
	case name != together:
		return t.First(r.transactions), nil
	}

	w := newWriters()
	t.Transactions = t.Transactions[:r.transactions]
	err = w.replay(t)
	t.Final = w.texts[0].Value()

	return t, err
}

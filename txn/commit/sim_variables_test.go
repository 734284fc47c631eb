package commit

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// variablesWorld simulates replicas of variables that follow one log, each at its own pace, and transactions that are prepared at
// any replica and decided later. The final values of the variables must equal the result of applying the committed transactions
// to plain values, one after the other in log order.
type variablesWorld struct {
	rand   *rand.Rand
	faults faults
	log    [][]byte
	tip    *Ledger // has applied all of log
	follow []*desk
	open   []*varTransaction
	seq    uint64

	// The plain values.
	sets     map[string]map[string]bool // of set, rwset and drafts
	register string
	entries  map[string]string

	committed, conflicts int
}

// varTransaction is a transaction in progress: its intended changes, and the operations that replicas have prepared for them.
type varTransaction struct {
	at    Attempt
	steps []varStep
	ops   []Operation
}

// varStep adds or removes an element, or writes it.
type varStep struct {
	kind, elem string
	remove     bool
}

func newVariablesWorld(seed uint64, break_ func(*variablesWorld)) *variablesWorld {
	w := &variablesWorld{
		rand: rand.New(rand.NewPCG(seed, 11)), entries: map[string]string{},
		sets: map[string]map[string]bool{"set": {}, "rwset": {}, "drafts": {}},
	}

	break_(w)
	w.tip = w.newDesk().Ledger

	for range 3 {
		w.follow = append(w.follow, w.newDesk())
	}

	w.submit(Register{})
	return w
}

func (w *variablesWorld) newDesk() *desk {
	d := &desk{replica: map[string]wire.Object{}, rig: &rig{Ledger: newVariablesLedger(4 << 10)}}
	d.faults = w.faults
	return d
}

func (w *variablesWorld) submit(c Command) Result {
	w.log = append(w.log, EncodeEntry(c))
	rs, err := DecodeResults(w.tip.Apply(uint64(len(w.log)), w.log[len(w.log)-1]))
	if err != nil {
		panic(err)
	}

	return rs[0]
}

func (w *variablesWorld) advance(d *desk, to uint64) {
	for pos := d.Pos() + 1; pos <= to; pos++ {
		d.Apply(pos, w.log[pos-1])
	}
	d.catchUp()
}

// prepare makes a replica prepare the transaction's operations.
func (w *variablesWorld) prepare(b *varTransaction, d *desk) {
	b.ops = nil
	for _, s := range b.steps {
		var op []byte
		of := crdt.SetOp[string]{Add: []string{s.elem}}
		if s.remove {
			of = crdt.SetOp[string]{Remove: []string{s.elem}}
		}

		switch s.kind {
		case "set", "rwset":
			op = setOp(of)
		case "register":
			op = registerOp(s.elem)
		case "map":
			m := crdt.RegisterMapOp[string, string]{Set: []crdt.RegisterMapSet[string, string]{{Key: s.elem, Value: b.at.String()}}}
			if s.remove {
				m = crdt.RegisterMapOp[string, string]{Remove: []crdt.RegisterMapRemove[string]{{Key: s.elem}}}
			}
			op = crdt.AppendRegisterMapOp(nil, m, textCodec, textCodec)
		case "drafts": // based on what the transaction sees, including its own changes
			var before [][]byte
			for _, o := range b.ops {
				if o.Variable.Kind() == s.kind {
					before = append(before, o.Op)
				}
			}

			seen, err := lattices[s.kind].(wire.LateLattice).With(d.object(s.kind), before)
			if err != nil {
				panic(err)
			}

			set, err := crdt.DecodeSet(seen.State(), textCodec)
			if err != nil {
				panic(err)
			}

			if s.remove {
				op = set.Remove(s.elem).Append(nil, textCodec)
			} else {
				op = set.Add(crdt.NewDraft(), s.elem).Append(nil, textCodec)
			}
		}

		b.ops = append(b.ops, d.prepare(s.kind, op))
	}
}

func (w *variablesWorld) begin() {
	w.seq++
	b := &varTransaction{at: attempt(1, w.seq, 1)}
	for range 1 + w.rand.IntN(3) {
		kinds := []string{"set", "rwset", "register", "map", "drafts"}
		b.steps = append(b.steps, varStep{kinds[w.rand.IntN(len(kinds))], string(rune('a' + w.rand.IntN(4))), w.rand.IntN(2) == 0})
	}

	w.prepare(b, w.follow[w.rand.IntN(len(w.follow))])
	w.open = append(w.open, b)
}

// decide submits a transaction, and retries it if necessary.
func (w *variablesWorld) decide(b *varTransaction) error {
	r := w.submit(Decision{Attempt: b.at, Ops: b.ops, Late: true})
	switch r.Code {
	case Committed:
		w.committed++
		w.apply(b)
	case Conflict:
		w.conflicts++
		b.at.N++
		d := w.follow[w.rand.IntN(len(w.follow))]
		w.advance(d, r.After)
		w.prepare(b, d)
		w.open = append(w.open, b)
	default:
		return fmt.Errorf("%v: %v %s", b.at, r.Code, r.Reason)
	}

	return nil
}

// apply applies the transaction's changes to the plain values.
func (w *variablesWorld) apply(b *varTransaction) {
	for _, s := range b.steps {
		switch {
		case s.kind == "register":
			w.register = s.elem
		case s.kind == "map" && s.remove:
			delete(w.entries, s.elem)
		case s.kind == "map":
			w.entries[s.elem] = b.at.String()
		case s.remove:
			delete(w.sets[s.kind], s.elem)
		default:
			w.sets[s.kind][s.elem] = true
		}
	}
}

func (w *variablesWorld) run() error {
	for range 400 {
		d := w.follow[w.rand.IntN(len(w.follow))]
		switch w.rand.IntN(8) {
		case 0, 1, 2:
			w.begin()
		case 3, 4, 5:
			if len(w.open) > 0 {
				i := w.rand.IntN(len(w.open))
				b := w.open[i]
				w.open = slices.Delete(w.open, i, i+1)

				if err := w.decide(b); err != nil {
					return err
				}
			}
		case 6:
			w.advance(d, d.Pos()+w.rand.Uint64N(uint64(len(w.log))-d.Pos()+1))
		case 7: // it restarts from another replica's snapshot
			from := w.follow[w.rand.IntN(len(w.follow))]
			if from == d || from.Pos() < d.Pos() || from.Pos() == 0 {
				continue
			}

			var b bytes.Buffer
			s := from.Snapshot()
			if err := s.Write(&b); err != nil {
				return err
			}

			s.Release()
			if err := d.Restore(&b); err != nil {
				return err
			}

			for kind, o := range from.replica { // replicas compare what they have
				if _, err := d.object(kind).Join(o.State()); err != nil {
					return err
				}
			}

			d.catchUp()
		}
	}

	for i, d := range w.follow {
		w.advance(d, uint64(len(w.log)))
		if d.Hash() != w.tip.Hash() {
			return fmt.Errorf("replica %d has diverged", i)
		}
		if err := w.check(d); err != nil {
			return fmt.Errorf("replica %d: %w", i, err)
		}
	}

	return nil
}

func (w *variablesWorld) check(d *desk) error {
	same := func(kind string, got, want []string) error {
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s holds %v, not %v", kind, got, want)
		}

		return nil
	}

	set, err := crdt.DecodeSet(d.object("set").State(), textCodec)
	if err == nil {
		err = same("set", slices.Collect(set.All()), slices.Collect(maps.Keys(w.sets["set"])))
	}

	if err != nil {
		return err
	}

	set, err = crdt.DecodeSet(d.object("drafts").State(), textCodec)
	if err == nil {
		err = same("drafts", slices.Collect(set.All()), slices.Collect(maps.Keys(w.sets["drafts"])))
	}

	if err != nil {
		return err
	}

	rw, err := crdt.DecodeRWSet(d.object("rwset").State(), textCodec)
	if err == nil {
		err = same("rwset", slices.Collect(rw.All()), slices.Collect(maps.Keys(w.sets["rwset"])))
	}

	if err != nil {
		return err
	}

	r, err := crdt.DecodeRegister(d.object("register").State(), textCodec)
	if err != nil {
		return err
	}
	if v, _ := r.Get(); v != w.register {
		return fmt.Errorf("register holds %q, not %q", v, w.register)
	}

	m, err := crdt.DecodeRegisterMap(d.object("map").State(), textCodec, textCodec)
	if err == nil && !maps.Equal(maps.Collect(m.All()), w.entries) {
		err = fmt.Errorf("map holds %v, not %v", maps.Collect(m.All()), w.entries)
	}

	return err
}

func TestVariablesChangeInTheOrderOfTheLog(t *testing.T) {
	t.Parallel()

	seeds := uint64(100)
	if testing.Short() {
		seeds = 20
	}

	committed, conflicts := 0, 0
	for seed := range seeds {
		w := newVariablesWorld(seed, func(*variablesWorld) {})
		require.NoError(t, w.run(), "seed %d", seed)
		committed = committed + w.committed
		conflicts = conflicts + w.conflicts
	}

	require.Positive(t, conflicts)
	require.Greater(t, committed, conflicts)
}

func TestChangesAreLostWithoutThePast(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	for seed := range uint64(100) {
		if err := newVariablesWorld(seed, func(w *variablesWorld) { w.faults.ignoreRecentDeltas = true }).run(); err != nil {
			t.Logf("seed %d: %v", seed, err)
			return
		}
	}

	t.Fatal("no seed showed it")
}

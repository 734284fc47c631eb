package commit

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	textCodec = wire.StringCodec[string]()
	lattices  = map[string]wire.Lattice{
		"set":      variable.SetKind(variable.Set[string]("set"), textCodec).Variable().Lattice,
		"rwset":    variable.RWSetKind(variable.RWSet[string]("rwset"), textCodec).Variable().Lattice,
		"register": variable.RegisterKind(variable.Register[string]("register"), textCodec).Variable().Lattice,
		"map":      variable.MapKind(variable.Map[string, string]("map"), textCodec, textCodec).Variable().Lattice,
		"counter":  variable.CounterKind(variable.Counter("counter")).Variable().Lattice,
		"drafts":   variable.OfKind(variable.Of[*crdt.Set[string]]("drafts"), crdt.SetCodec(textCodec)).Variable().Lattice,
		"mv":       variable.MVRegisterKind(variable.MVRegister[string]("mv"), textCodec).Variable().Lattice,
		"ewflag":   variable.EWFlagKind(variable.EWFlag("ewflag")).Variable().Lattice,
		"last":     variable.OfKind(variable.Of[*crdt.Register[string]]("last"), crdt.RegisterCodec(textCodec)).Variable().Lattice,
	}
)

// desk is a ledger of real variables, and a replica of them that may lag behind.
type desk struct {
	*rig
	seq     uint64
	replica map[string]wire.Object
	applied uint64
}

func newDesk(t testing.TB, past int) *desk {
	d := &desk{replica: map[string]wire.Object{}, rig: &rig{Ledger: newVariablesLedger(past)}}
	require.Equal(t, Done, d.one(Register{}).Code)
	return d
}

func newVariablesLedger(past int) *Ledger {
	lattice := func(v wire.ID) (wire.Lattice, error) {
		if l := lattices[v.Kind()]; l != nil {
			return l, nil
		}
		return nil, &Unknown{Variable: v.Kind()}
	}

	return NewLedger(Config{
		Past: past, Silos: []string{"a", "b"},
		Effect: func(v wire.ID, own, op []byte) ([]byte, []byte, error) {
			l, err := lattice(v)
			if err != nil {
				return nil, nil, err
			}
			return l.Effect(1, own, op)
		},
		EffectAfter: func(v wire.ID, own, op []byte, past wire.Past) ([]byte, []byte, error) {
			l, err := lattice(v)
			if err != nil {
				return nil, nil, err
			}
			return l.(wire.LateLattice).EffectAfter(1, own, op, past)
		},
		Object: func(v wire.ID) wire.Object { return lattices[v.Kind()].New() },
	})
}

func (d *desk) object(kind string) wire.Object {
	if d.replica[kind] == nil {
		d.replica[kind] = lattices[kind].New()
	}
	return d.replica[kind]
}

// catchUp makes the replica apply the deltas of all transactions.
func (d *desk) catchUp() {
	d.Drain(func(delta Delta) {
		if _, err := d.object(delta.Variable.Kind()).Join(delta.Bytes); err != nil {
			panic(err)
		}
	})

	d.applied = d.Pos()
}

// prepare is what the replica makes of an operation now.
func (d *desk) prepare(kind string, op []byte) Operation {
	prepared, err := d.object(kind).Prepare(1000, op)
	if err != nil {
		panic(err)
	}
	return Operation{Variable: wire.NewID(kind, ""), Op: prepared, At: d.applied}
}

// transact submits operations as one transaction, and returns the result.
func (d *desk) transact(ops ...Operation) Result {
	d.seq++
	return d.one(Decision{Attempt: attempt(1, d.seq, 1), Ops: ops, Late: true})
}

func setOp(op crdt.SetOp[string]) []byte { return crdt.AppendSetOp(nil, op, textCodec) }

func registerOp(v string) []byte {
	return crdt.AppendRegisterOp(nil, crdt.RegisterOp[string]{Value: v}, textCodec)
}

// A transaction's change to a variable wins over all earlier transactions, even if the replica that prepared it had not received
// them.
func TestLaterBlocksWin(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	add := crdt.SetOp[string]{Add: []string{"x"}}
	remove := crdt.SetOp[string]{Remove: []string{"x"}}
	mapOp := func(op crdt.RegisterMapOp[string, string]) []byte {
		return crdt.AppendRegisterMapOp(nil, op, textCodec, textCodec)
	}
	for _, c := range []struct {
		kind        string
		first, then []byte
		want        string
	}{
		{"set", setOp(add), setOp(remove), "Set(0)"},
		{"set", setOp(remove), setOp(add), "Set(1)[x]"},
		{"rwset", setOp(add), setOp(remove), "RWSet(0)"},
		{"rwset", setOp(remove), setOp(add), "RWSet(1)[x]"},
		{"register", registerOp("z"), registerOp("a"), "Register(a at"},
		{"map", mapOp(crdt.RegisterMapOp[string, string]{Set: []crdt.RegisterMapSet[string, string]{{Key: "k", Value: "v"}}}),
			mapOp(crdt.RegisterMapOp[string, string]{Remove: []crdt.RegisterMapRemove[string]{{Key: "k"}}}), "RegisterMap(0,"},
	} {
		run := func(blind bool) string {
			d := newDesk(t, 0)
			d.faults.ignoreRecentDeltas = mutations.Switch(blind)
			d.catchUp()
			require.Equal(t, Committed, d.transact(d.prepare("counter", crdt.CounterOp{N: 1}.Append(nil))).Code)

			one := d.prepare(c.kind, c.first)
			two := d.prepare(c.kind, c.then)
			require.Equal(t, Committed, d.transact(one).Code)
			require.Equal(t, Committed, d.transact(two).Code)
			require.Equal(t, Committed, d.transact(one, two).Code, "and so within one transaction")

			d.catchUp()
			return d.object(c.kind).String()
		}
		require.Contains(t, run(false), c.want, c.kind)
	}

	d := newDesk(t, 0)
	d.faults.ignoreRecentDeltas = true
	one := d.prepare("set", setOp(add))
	two := d.prepare("set", setOp(remove))
	d.transact(one)
	d.transact(two)
	d.catchUp()
	require.False(t, d.object("set").Empty(), "without the ledger's past the removal is lost")
}

// Increments and additions never wait for a replica; a draft that depends on what it was made of does.
func TestDraftsAreMadeAnewWhereTheyMissed(t *testing.T) {
	t.Parallel()

	d := newDesk(t, 0)
	d.transact(d.prepare("counter", crdt.CounterOp{N: 1}.Append(nil)))
	d.catchUp()

	draft := func(change func(s *crdt.Set[string], as *crdt.Minter) *crdt.Set[string]) Operation {
		s, err := crdt.DecodeSet(d.object("drafts").State(), textCodec)
		require.NoError(t, err)
		return d.prepare("drafts", change(s, crdt.NewDraft()).Append(nil, textCodec))
	}

	add := func(e string) Operation {
		return draft(func(s *crdt.Set[string], as *crdt.Minter) *crdt.Set[string] { return s.Add(as, e) })
	}
	remove := func() Operation {
		return draft(func(s *crdt.Set[string], _ *crdt.Minter) *crdt.Set[string] { return s.Remove("x") })
	}
	x, y := add("x"), add("y")
	require.Equal(t, Committed, d.transact(x).Code)
	require.Equal(t, Committed, d.transact(y).Code)

	blind := remove() // of nothing, as far as the replica knows
	r := d.transact(blind)
	require.Equal(t, Conflict, r.Code)
	require.Equal(t, d.Pos(), r.After, "where to try again")

	d.catchUp()
	require.Equal(t, Committed, d.transact(remove()).Code)
	d.catchUp()
	require.Contains(t, d.object("drafts").String(), "Set(1)[y]")
}

// What the past no longer has an operation cannot observe: it is prepared again.
func TestThePastIsBounded(t *testing.T) {
	t.Parallel()

	d := newDesk(t, 16<<10)
	d.transact(d.prepare("counter", crdt.CounterOp{N: 1}.Append(nil)))
	d.catchUp()
	old := d.prepare("set", setOp(crdt.SetOp[string]{Remove: []string{"0"}}))
	added := d.prepare("set", setOp(crdt.SetOp[string]{Add: []string{"new"}}))

	for i := range 200 {
		require.Equal(t, Committed, d.transact(d.prepare("set", setOp(crdt.SetOp[string]{Add: []string{fmt.Sprint(i)}}))).Code)
	}

	require.Equal(t, Conflict, d.transact(old).Code)
	require.Equal(t, Committed, d.transact(added).Code, "what observes nothing is never too old")
	require.LessOrEqual(t, len(d.Ledger.variables.recent.segments), maxSegments)

	size := 0
	for _, e := range d.Ledger.variables.recent.segments {
		size += e.bytes
	}

	require.Less(t, size, 20<<10)

	var b bytes.Buffer
	s := d.Snapshot()
	require.NoError(t, s.Write(&b))
	s.Release()
	to := newDesk(t, 16<<10)
	require.NoError(t, to.Restore(bytes.NewReader(b.Bytes())))

	to.at, to.seq = d.at, d.seq
	d.catchUp()
	late := d.prepare("set", setOp(crdt.SetOp[string]{Remove: []string{"199"}}))

	for range 100 {
		op := d.prepare("set", setOp(crdt.SetOp[string]{Add: []string{"more"}}))
		require.Equal(t, d.transact(op), to.transact(op))
	}

	require.Equal(t, d.transact(late), to.transact(late))
	require.Equal(t, d.Hash(), to.Hash(), "a replica that began with a snapshot observes the same")

	for cut := range b.Len() {
		require.ErrorIs(t, newDesk(t, 0).Restore(bytes.NewReader(b.Bytes()[:cut])), ErrSnapshot)
	}
}

// An entry that requires another build is not left out: the others apply it.
func TestUnknownEntriesHalt(t *testing.T) {
	t.Parallel()

	d := newDesk(t, 0)
	at := d.Pos()
	require.Nil(t, d.Apply(at+1, []byte{newestFormat + 1, 1, 2, 3}))

	var unknown *Unknown
	require.ErrorAs(t, d.Halted(), &unknown)
	require.Equal(t, newestFormat+1, unknown.Format)
	require.Equal(t, at, d.Pos())
	require.Nil(t, d.Apply(at+2, EncodeEntry(Register{})), "nothing comes after it")

	read := []Read{{Key: key("never written")}}
	require.Equal(t, read, d.Validate(read), "what has come since may have changed it")

	for _, late := range []bool{false, true} {
		d = newDesk(t, 0)
		op := Operation{Variable: wire.NewID("new", "x"), Op: []byte("op")}
		require.Nil(t, d.Apply(d.Pos()+1, EncodeEntry(Decision{Attempt: attempt(1, 1, 1), Ops: []Operation{op}, Late: late})))
		require.True(t, errors.As(d.Halted(), &unknown))
		require.Equal(t, "new", unknown.Variable)
	}
}

// Entries and snapshots of the first form are what they were: builds that know no other must read and hash them alike.
func TestTheFirstFormStays(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	r.do(Register{}, Register{})
	r.do(adds(1, 3))
	r.do(write(attempt(2, 1, 1), key("x"), Attempt{}, "v"))
	r.do(write(attempt(2, 2, 1), key("x"), Attempt{}, "w"))
	r.do(Logged{Silo: "a", Pos: 1}, Inquire{ID: ID{Client: 1, Seq: 9}})
	var b bytes.Buffer
	s := r.Snapshot()
	require.NoError(t, s.Write(&b))

	s.Release()
	require.Equal(t, [2]uint64{0x41d6226f3927d17d, 0x99b1a329c3b1ca7e}, [2]uint64{r.Hash(), xxh3.Hash(b.Bytes())})
}

// Grains that a transaction calls concurrently do not see each other's changes. Each can undo only its own changes.
func TestChangesMadeAtOnceAreToldApart(t *testing.T) {
	t.Parallel()

	d := newDesk(t, 0)
	d.transact(d.prepare("counter", crdt.CounterOp{N: 1}.Append(nil)))

	change := func(do func(s *crdt.Set[string]) *crdt.Set[string], before ...Operation) Operation {
		var ops [][]byte
		for _, o := range before {
			ops = append(ops, o.Op)
		}

		seen, err := lattices["drafts"].(wire.LateLattice).With(d.object("drafts"), ops)
		require.NoError(t, err)
		s, err := crdt.DecodeSet(seen.State(), textCodec)
		require.NoError(t, err)
		return d.prepare("drafts", do(s).Append(nil, textCodec))
	}

	add := func(e string) func(*crdt.Set[string]) *crdt.Set[string] {
		return func(s *crdt.Set[string]) *crdt.Set[string] { return s.Add(crdt.NewDraft(), e) }
	}
	remove := func(e string) func(*crdt.Set[string]) *crdt.Set[string] {
		return func(s *crdt.Set[string]) *crdt.Set[string] { return s.Remove(e) }
	}
	d.catchUp()
	require.Equal(t, Committed, d.transact(change(add("old"))).Code)

	d.catchUp()
	theirs, mine := change(add("theirs")), change(add("mine"))
	back := change(remove("mine"), mine)
	require.Equal(t, Committed, d.transact(theirs, mine, back).Code)

	d.catchUp()
	require.Contains(t, d.object("drafts").String(), "Set(2)[old theirs]")

	mine = change(add("mine"))
	back = change(remove("mine"), mine)
	again := change(add("mine"), mine, back)
	require.Equal(t, Committed, d.transact(mine, back, again, change(remove("mine"), mine, back, again)).Code, "equal changes are told apart, too")

	d.catchUp()
	require.Contains(t, d.object("drafts").String(), "Set(2)[old theirs]")

	mine = change(add("mine"))
	d.seq++
	entry := Decision{Attempt: attempt(1, d.seq, 1), Ops: []Operation{mine, change(remove("mine"), mine)}}
	for i := range entry.Ops {
		entry.Ops[i].At = 0
	}

	require.Equal(t, Committed, d.one(entry).Code)
	d.catchUp()
	require.Contains(t, d.object("drafts").String(), "[old theirs mine]", "a client of the first release takes out nothing of others")
}

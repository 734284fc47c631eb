package crdttest

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

type (
	mergingMap = *crdt.RegisterMap[uint64, string]
	mergingOp  = crdt.RegisterMapOp[uint64, string]
	// row has the fields 1 to 3, and as field 4 the number of the write that has set it.
	row [4]uint64
)

// encode writes the fields in descending order, so that joins have to sort them.
func (r row) encode() (b []byte) {
	for i, v := range slices.Backward(r[:]) {
		if v != 0 {
			b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType), v)
		}
	}

	return b
}

func decodeRow(message string) (r row) {
	for b := []byte(message); len(b) > 0; {
		number, _, n := protowire.ConsumeTag(b)
		v, m := protowire.ConsumeVarint(b[n:])
		r[number-1] = v
		b = b[n+m:]
	}

	return r
}

// recordWrite is a Set, a removal or an update, as the oracle knows it.
type recordWrite struct {
	key     uint64
	at      int64
	actor   crdt.Actor
	removes bool
	row     row      // of an update: row[3] is the Set that it has read
	fields  []uint32 // of an update
	delta   mergingMap
}

// drawWrite makes a random write of a replica with a wrong clock. A ledger may lower the timestamp of a Set. serial is unique.
func drawWrite(t *rapid.T, m mergingMap, serial uint64, actor crdt.Actor) recordWrite {
	w := recordWrite{key: rapid.Uint64Range(0, 1).Draw(t, "key"), actor: actor, row: row{3: serial}}
	for i := range 3 {
		w.row[i] = rapid.Uint64Range(0, 2).Draw(t, "value")
	}

	var op mergingOp
	var naming crdt.Naming
	id, exists := m.Record(w.key)
	switch kind := rapid.IntRange(0, 5).Draw(t, "kind"); {
	case kind == 0:
		w.removes, op.Remove = true, []crdt.RegisterMapRemove[uint64]{{Key: w.key}}
	case kind == 1 || !exists:
		op.Set = []crdt.RegisterMapSet[uint64, string]{{Key: w.key, Value: string(w.row.encode())}}
	default:
		read, _ := m.Get(w.key)
		w.row[3], w.fields = decodeRow(read)[3], rapid.SliceOfN(rapid.Uint32Range(1, 3), 1, 3).Draw(t, "fields")
		id.Timestamp += rapid.Int64Range(0, 1).Draw(t, "lowered by") * 5
		op.Update = []crdt.RegisterMapUpdate[uint64]{{Key: w.key, Record: id, Fields: crdt.PickFields(w.row.encode(), w.fields)}}
	}

	w.delta = m.Prepare(op, rapid.Int64Range(1, 12).Draw(t, "clock")).EffectAs(actor, &naming)
	w.at = naming.Found.Newest
	return w
}

func TestMergingMapLaws(t *testing.T) {
	t.Parallel()
	codec := crdt.MergingMapCodec(Uints(), Strings())
	Laws(t, Subject[mergingMap]{
		New: func() mergingMap { return crdt.NewMergingMap(Uints(), Strings()) },
		Begin: func() func(*rapid.T, int, mergingMap) mergingMap {
			return func(t *rapid.T, _ int, m mergingMap) mergingMap {
				// Few serials and actors, so that stamps and whole Sets are often equal.
				return m.Join(drawWrite(t, m, rapid.Uint64Range(1, 2).Draw(t, "serial"), crdt.Actor(rapid.IntRange(1, 2).Draw(t, "actor"))).delta)
			}
		},
		Append: codec.Append, Decode: codec.Decode, LooseDigest: true,
	})
}

// specifiedRows computes from some writes what a map must show.
func specifiedRows(writes []recordWrite) map[uint64]row {
	slices.SortFunc(writes, func(a, b recordWrite) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.actor, b.actor)) })
	rows := map[uint64]row{}
	for _, w := range writes {
		switch r, exists := rows[w.key]; {
		case w.removes:
			delete(rows, w.key)
		case w.fields == nil:
			rows[w.key] = w.row
		case exists && r[3] == w.row[3]:
			for _, n := range w.fields {
				r[n-1] = w.row[n-1]
			}
			rows[w.key] = r
		}
	}

	return rows
}

// Replicas get single writes in any order, and repair each other. After each step a replica shows what its writes specify, and
// so does a reader that follows only JoinTrace.
func TestMergingMapAgainstOracle(t *testing.T) {
	t.Parallel()
	codec := crdt.MergingMapCodec(Uints(), Strings())
	rapid.Check(t, func(t *rapid.T) {
		type replica struct {
			state  mergingMap
			has    map[int]bool
			traced map[[2]any]int
		}

		var replicas []replica
		for range Replicas {
			replicas = append(replicas, replica{crdt.EmptyState(codec), map[int]bool{}, map[[2]any]int{}})
		}

		var writes []recordWrite
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			at := rapid.IntRange(0, Replicas-1).Draw(t, "replica")
			r := replicas[at]
			var delta mergingMap
			switch step := rapid.IntRange(0, 5).Draw(t, "step"); {
			case step < 2 || len(writes) == 0:
				r.has[len(writes)] = true
				writes = append(writes, drawWrite(t, r.state, uint64(len(writes)+1), crdt.Actor(at+1)))
				delta = writes[len(writes)-1].delta
			case step < 5:
				i := rapid.IntRange(0, len(writes)-1).Draw(t, "write")
				r.has[i] = true
				delta = writes[i].delta
			default:
				from := rapid.SampledFrom(replicas).Draw(t, "from")
				maps.Copy(r.has, from.has)
				delta, _ = from.state.Since(r.state.Digest())
			}

			delta, err := codec.Decode(codec.Append(nil, delta))
			require.NoError(t, err)
			weigh := func(weight int) func(uint64, string) {
				return func(k uint64, v string) { r.traced[[2]any{k, decodeRow(v)}] += weight }
			}
			r.state.JoinTrace(delta, weigh(+1), weigh(-1))

			var known []recordWrite
			for i := range r.has {
				known = append(known, writes[i])
			}

			shown := map[uint64]row{}
			weights := map[[2]any]int{}
			for k, v := range r.state.All() {
				shown[k], weights[[2]any{k, decodeRow(v)}] = decodeRow(v), 1
			}

			require.Equal(t, specifiedRows(known), shown)
			require.Equal(t, len(shown), r.state.Len())
			maps.DeleteFunc(r.traced, func(_ [2]any, weight int) bool { return weight == 0 })
			require.Equal(t, weights, r.traced)
		}
	})
}

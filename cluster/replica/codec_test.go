package replica

import (
	"math"
	"testing"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func drawMessage(t *rapid.T) *message {
	number := rapid.Uint64()
	data := rapid.Custom(func(t *rapid.T) []byte {
		b := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "bytes")
		if len(b) == 0 {
			return nil
		}
		return b
	})

	id := rapid.Custom(func(t *rapid.T) wire.ID {
		return wire.NewID(rapid.SampledFrom([]string{"a.A", "b.B", ""}).Draw(t, "kind"), rapid.String().Draw(t, "key"))
	})
	m := &message{to: machine.Incarnation(number.Draw(t, "to")), trees: rapid.Bool().Draw(t, "trees")}

	payload := rapid.Custom(func(t *rapid.T) frame {
		f := frame{key: id.Draw(t, "key"), delta: append(data.Draw(t, "delta"), 1)}
		if rapid.Bool().Draw(t, "news") {
			f.broadcast = &broadcast{root: rapid.Uint64Min(1).Draw(t, "root"), replicaSetHash: number.Draw(t, "circle")}
		}
		return f
	})

	switch rapid.IntRange(0, 8).Draw(t, "body") {
	case 0:
		first := rapid.Uint64Range(1, math.MaxUint64-100).Draw(t, "first")
		m.batch = &batch{stream: rapid.Uint64Min(1).Draw(t, "stream"), base: rapid.Uint64Range(1, first).Draw(t, "base"), first: first}
		for range rapid.IntRange(0, 9).Draw(t, "frames") {
			f := payload.Draw(t, "frame")
			if rapid.Bool().Draw(t, "lazy") {
				f = frame{broadcast: &broadcast{id: number.Draw(t, "id")}, lazy: true}
			}
			m.batch.frames = append(m.batch.frames, f)
		}

		if rapid.Bool().Draw(t, "mark") {
			m.batch.frames = append(m.batch.frames, frame{})
		}
	case 1:
		m.ack = &ack{stream: number.Draw(t, "stream"), next: number.Draw(t, "next"), missing: number.Draw(t, "missing"), until: number.Draw(t, "until")}
		m.ack.pos = number.Draw(t, "pos")
		for _, kind := range []string{"a.A", "b.B"}[:rapid.IntRange(0, 2).Draw(t, "omitted")] {
			m.ack.omit(Omitted{kind, number.Draw(t, "omission")})
		}
	case 2:
		m.sums = &sums{id: number.Draw(t, "id"), lo: number.Draw(t, "lo"), shift: uint8(rapid.IntRange(0, 64).Draw(t, "shift"))}
		m.sums.kind = rapid.SampledFrom([]string{"", "a.A", "b.B"}).Draw(t, "kind")
		room := math.MaxUint64>>m.sums.shift - m.sums.lo>>m.sums.shift
		for range 1 + rapid.Uint64Range(0, min(room, 20)).Draw(t, "sums") {
			m.sums.sums = append(m.sums.sums, number.Draw(t, "sum"))
		}
	case 3:
		m.sumsReply = &sumsReply{id: number.Draw(t, "id"), last: number.Draw(t, "last"), stalled: rapid.Bool().Draw(t, "stalled")}
		for range rapid.IntRange(0, 4).Draw(t, "segments") {
			s := segment{lo: number.Draw(t, "lo"), last: number.Draw(t, "last")}
			for range rapid.IntRange(0, 4).Draw(t, "entries") {
				s.entries = append(s.entries, keyHash{id.Draw(t, "key"), number.Draw(t, "hash")})
			}
			m.sumsReply.segments = append(m.sumsReply.segments, s)
		}
	case 4:
		m.digests = &digests{id: number.Draw(t, "id")}
		for range rapid.IntRange(0, 9).Draw(t, "items") {
			m.digests.items = append(m.digests.items, keyDigest{id.Draw(t, "key"), data.Draw(t, "digest")})
		}
	case 5:
		m.answers = &answers{id: number.Draw(t, "id")}
		for range rapid.IntRange(0, 9).Draw(t, "items") {
			m.answers.items = append(m.answers.items, answer{key: id.Draw(t, "key"), digest: data.Draw(t, "digest"),
				delta: data.Draw(t, "delta"), refused: rapid.Bool().Draw(t, "refused"), tooLarge: number.Draw(t, "size")})
		}
	case 6:
		m.totals = &totals{id: number.Draw(t, "id"), only: rapid.Bool().Draw(t, "only")}
		for range rapid.IntRange(0, 4).Draw(t, "kinds") {
			m.totals.kinds = append(m.totals.kinds, kindSum{id.Draw(t, "kind").Kind(), number.Draw(t, "sum")})
		}
	case 8:
		m.treeControl = &treeControl{}
		for _, list := range []*[]uint64{&m.treeControl.grafts, &m.treeControl.prunes, &m.treeControl.stable} {
			*list = append(*list, rapid.SliceOfN(number, 0, 3).Draw(t, "numbers")...)
		}
		m.treeControl.graftAnswers = append(m.treeControl.graftAnswers, rapid.SliceOfN(payload, 0, 3).Draw(t, "supplies")...)
	case 7:
		m.totalsReply = &totalsReply{id: number.Draw(t, "id")}
		for range rapid.IntRange(0, 4).Draw(t, "kinds") {
			m.totalsReply.kinds = append(m.totalsReply.kinds, id.Draw(t, "kind").Kind())
		}
	}

	return m
}

func TestCodecRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := drawMessage(t)
		got, err := decode(m.encode())
		require.NoError(t, err)
		require.Equal(t, m, got)
	})
}

func TestCodecRefuses(t *testing.T) {
	t.Parallel()

	whole := (&message{to: 1, batch: &batch{stream: 1, base: 1, first: 1, frames: []frame{{key: key(1), delta: []byte("x")}}}}).encode()
	for cut := range whole {
		_, err := decode(whole[:cut])
		require.Error(t, err, "cut at %d", cut)
	}

	for name, m := range map[string]*message{
		"stream 0":             {batch: &batch{base: 1, first: 1}},
		"base 0":               {batch: &batch{stream: 1, first: 1}},
		"base beyond first":    {batch: &batch{stream: 1, base: 3, first: 2}},
		"numbers wrap":         {batch: &batch{stream: 1, base: 1, first: math.MaxUint64, frames: make([]frame, 1)}},
		"frames after a mark":  {batch: &batch{stream: 1, base: 1, first: 1, frames: make([]frame, 2)}},
		"no sums":              {sums: &sums{}},
		"shift":                {sums: &sums{shift: 65, sums: make([]uint64, 1)}},
		"sums beyond the end":  {sums: &sums{shift: 64, sums: make([]uint64, 2)}},
		"sums beyond the end2": {sums: &sums{lo: math.MaxUint64, sums: make([]uint64, 2)}},
	} {
		_, err := decode(m.encode())
		require.Error(t, err, name)
	}

	two := append(whole, whole...)
	_, err := decode(two)
	require.ErrorIs(t, err, errBody)
}

// FuzzReceive feeds any bytes to a machine that is in the middle of everything.
func FuzzReceive(f *testing.F) {
	f.Add((&message{to: 1, batch: &batch{stream: 1, base: 1, first: 1, frames: []frame{{key: key(1), delta: []byte{1, 1, 0}}, {}}}}).encode())
	f.Add((&message{to: 1, ack: &ack{stream: 1, next: 2, missing: 1}}).encode())
	f.Add((&message{to: 1, sums: &sums{id: 1, shift: 64, sums: []uint64{7}}}).encode())
	f.Add((&message{to: 1, sumsReply: &sumsReply{id: 1, last: math.MaxUint64,
		segments: []segment{{last: math.MaxUint64, entries: []keyHash{{key(2), 3}}}}}}).encode())
	f.Add((&message{to: 1, digests: &digests{id: 1, items: []keyDigest{{key(1), nil}}}}).encode())
	f.Add((&message{to: 1, answers: &answers{id: 2, items: []answer{{key: key(1), delta: []byte{9}}}}}).encode())
	f.Add((&message{to: 1, totals: &totals{id: 1, kinds: []kindSum{{"test.Var", 7}, {"other", 0}}}}).encode())
	f.Add((&message{to: 1, totalsReply: &totalsReply{id: 1, kinds: []string{"test.Var", "other"}}}).encode())
	f.Add((&message{to: 1, sums: &sums{id: 1, kind: "other", shift: 64, sums: []uint64{7}}}).encode())
	f.Add((&message{to: 1, trees: true, batch: &batch{stream: 1, base: 1, first: 1, frames: []frame{{broadcast: &broadcast{id: 7}, lazy: true}}}}).encode())
	f.Add((&message{to: 1, treeControl: &treeControl{grafts: []uint64{7}, prunes: []uint64{0}, stable: []uint64{7},
		graftAnswers: []frame{{key: key(1), delta: []byte{2, 1, 0}, broadcast: &broadcast{root: 5}}}}}).encode())

	f.Fuzz(func(t *testing.T, b []byte) {
		p := newPair(t)
		p.a.step(Local{Key: key(1), Novelty: p.a.set(key(1)).add(dot{1, 1}, "x")})
		p.a.step(Received{2, 1, b})
		p.a.step(Tick{})
		p.exchangeFor(200) // a neighbour that lied about its numbers may repeat itself for ever

		if m, err := decode(b); err == nil {
			again, err := decode(m.encode())
			require.NoError(t, err)
			require.Equal(t, m.encode(), again.encode())
		}
	})
}

// The empty state of a user's type may have no bytes, and a variable that is no family has no key.
func TestAFrameWithoutBytesIsNoMark(t *testing.T) {
	t.Parallel()

	id := wire.NewID("a.A", "")
	m := &message{batch: &batch{stream: 1, base: 1, first: 1, frames: []frame{{key: id}, {key: id, delta: []byte{1}}}}}
	got, err := decode(m.encode())
	require.NoError(t, err)
	require.Equal(t, m, got)
}

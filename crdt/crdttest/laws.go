package crdttest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

// Laws runs each law as a property test. For each case, run plays a random history of mutators and joins at three replicas, and
// collects every state, delta and novelty in a pool. The law draws its operands from that pool, so it sees only states that real
// replicas can reach. A mutator is a method that changes a state and returns the delta. A novelty is what Join returns: the part of
// a delta that was new.

// Subject is a lattice under test.
type Subject[L crdt.Lattice[L]] struct {
	// New returns the empty state (bottom).
	New func() L
	// Begin is called once for each history. The function that it returns applies a random mutator to state, which is the only
	// state of the given replica (0 … Replicas-1). That function returns the mutator's delta, or nil if nothing changed.
	Begin func() func(t *rapid.T, replica int, state L) (delta L)
	// Append and Decode are the canonical encoding.
	Append func(b []byte, state L) []byte
	Decode func(b []byte) (L, error)
	// LooseDigest allows Since to return more than the other replica lacks, as long as the result repairs that replica.
	LooseDigest bool
}

// missingFunc returns a message that names the first function that the subject lacks, or "" if it has all of them.
func (s Subject[L]) missingFunc() string {
	switch {
	case s.New == nil:
		return "Subject.New is nil: it returns the least state"
	case s.Begin == nil:
		return "Subject.Begin is nil: it returns what changes a state at random"
	case s.Append == nil:
		return "Subject.Append is nil: it appends the canonical encoding"
	case s.Decode == nil:
		return "Subject.Decode is nil: it reads the canonical encoding"
	}

	return ""
}

// withCounting returns a copy of the subject whose mutator calls are counted in n.
func (s Subject[L]) withCounting(n *mutationCount) Subject[L] {
	begin := s.Begin
	s.Begin = func() func(*rapid.T, int, L) L {
		mutate := begin()
		return func(t *rapid.T, replica int, state L) L {
			n.calls++
			delta := mutate(t, replica, state)
			if !delta.IsEmpty() {
				n.changes++
			}

			return delta
		}
	}

	return s
}

// mutationCount counts the calls of mutators, and how many of those calls changed the state.
type mutationCount struct{ calls, changes int }

// minMutatorCalls is the number of mutator calls without a change after which the test concludes that no mutator ever changes
// anything.
const minMutatorCalls = 100

// noChangeMessage returns a failure message if many mutators were called and none changed anything, in which case the laws have
// tested nothing. Otherwise it returns "".
func (n mutationCount) noChangeMessage() string {
	if n.calls < minMutatorCalls || n.changes > 0 {
		return ""
	}
	return fmt.Sprintf("none of %d mutators changed anything, so the laws were tested only on the least state: "+
		"what Subject.Begin returns must change the state and return the delta", n.calls)
}

// Replicas is how many replicas take part in a history.
const Replicas = 3

// history holds the states of the replicas and everything that they sent, all from one run. States that no history can produce
// need not obey any law.
type history[L crdt.Lattice[L]] struct {
	states          []L    // one per replica
	pool            []L    // intermediate states and deltas, which must never change
	aliasingProblem string // describes a value in pool that changed nevertheless, or is "" if none did
}

// snapshot is a state or delta, together with its encoding at the time when it was returned.
type snapshot[L crdt.Lattice[L]] struct {
	label string
	state L
	bytes []byte
}

func (s Subject[L]) snapshot(label string, state L) snapshot[L] {
	return snapshot[L]{label, state, s.Append(nil, state)}
}

// findChanged describes the first of the values that has changed since its snapshot was taken, or returns "" if none has.
func (s Subject[L]) findChanged(snapshots []snapshot[L]) string {
	for _, x := range snapshots {
		if current := s.Append(nil, x.state); !bytes.Equal(x.bytes, current) {
			return fmt.Sprintf("%s shares with a state and changed with it: encoded %x before, %x after, as %v", x.label, x.bytes, current, x.state)
		}
	}

	return ""
}

// findAliasing joins b into a copy of a, and then changes the results by joining c. If b, the novelty or the joined state changes
// along with another value, the two share memory, and findAliasing describes the problem. Otherwise it returns "".
func (s Subject[L]) findAliasing(a, b, c L) string {
	joined, cloneOfB := a.Clone(), b.Clone()
	novelty := joined.Join(b)
	snapshots := []snapshot[L]{s.snapshot("the argument of Join", b), s.snapshot("a novelty", novelty)}
	cloneOfB.Join(c)
	joined.Join(c)

	if problem := s.findChanged(snapshots); problem != "" || novelty.IsEmpty() {
		return problem
	}

	snapshots = []snapshot[L]{s.snapshot("the argument of Join", b), s.snapshot("the state that returned a novelty", joined)}
	novelty.Join(c)
	return s.findChanged(snapshots)
}

// run plays a random history. Along the way, it checks that each mutator has the same effect as joining its delta.
func (s Subject[L]) run(t *rapid.T) history[L] {
	mutate := s.Begin()
	h := history[L]{pool: []L{s.New()}}
	for range Replicas {
		h.states = append(h.states, s.New())
	}

	var sent []snapshot[L]
	steps := rapid.IntRange(1, 40).Draw(t, "steps")
	for range steps {
		i := rapid.IntRange(0, Replicas-1).Draw(t, "replica")
		switch rapid.IntRange(0, 4).Draw(t, "step") {
		case 0, 1, 2:
			before := h.states[i].Clone()
			delta := mutate(t, i, h.states[i])
			novelty := before.Join(delta)
			require.True(t, before.Equal(h.states[i]), "a mutator is not the join of its delta %v: %v, want %v", delta, before, h.states[i])
			require.True(t, novelty.Equal(delta), "a mutator's delta %v is not its novelty %v", delta, novelty)

			h.pool, sent = append(h.pool, delta), append(sent, s.snapshot("a mutator's delta", delta))
		case 3:
			clone := h.states[i].Clone()
			h.pool, sent = append(h.pool, clone), append(sent, s.snapshot("a clone", clone))
		case 4:
			novelty := h.states[i].Join(h.draw(t, "joined"))
			h.pool, sent = append(h.pool, novelty), append(sent, s.snapshot("a novelty", novelty))
		}
	}

	h.aliasingProblem = s.findChanged(sent)
	for _, st := range h.states {
		h.pool = append(h.pool, st.Clone())
	}

	return h
}

func (h *history[L]) draw(t *rapid.T, label string) L {
	i := rapid.IntRange(0, len(h.pool)-1).Draw(t, label)
	return h.pool[i]
}

func join[L crdt.Lattice[L]](a, b L) L {
	c := a.Clone()
	c.Join(b)
	return c
}

// Laws checks all laws, each as a subtest. It fails when a function of the subject is missing, or when no
// mutator ever changed anything.
func Laws[L crdt.Lattice[L]](t *testing.T, s Subject[L]) {
	t.Helper()

	if missing := s.missingFunc(); missing != "" {
		t.Fatal(missing)
	}

	check := func(name string, law func(Subject[L], *rapid.T, history[L])) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			var n mutationCount
			counted := s.withCounting(&n)
			rapid.Check(t, func(t *rapid.T) {
				h := counted.run(t)
				require.Empty(t, h.aliasingProblem)
				law(counted, t, h)
			})

			require.Empty(t, n.noChangeMessage())
		})
	}

	check("join", Subject[L].joinLaws)
	check("order", Subject[L].orderLaws)
	check("novelty", Subject[L].noveltyLaws)
	check("encoding", Subject[L].encodingLaws)
	check("digest", Subject[L].digestLaws)
}

func (s Subject[L]) joinLaws(t *rapid.T, h history[L]) {
	a := h.draw(t, "a")
	b := h.draw(t, "b")
	c := h.draw(t, "c")
	same := func(x, y L, law string) {
		require.True(t, x.Equal(y), "%s: %v and %v, of a=%v b=%v c=%v", law, x, y, a, b, c)
		require.Equal(t, x.Hash(), y.Hash(), "%s: hashes of %v and %v", law, x, y)
	}
	same(join(a, b), join(b, a), "commutative")
	same(join(join(a, b), c), join(a, join(b, c)), "associative")
	same(join(a, a), a, "idempotent")
	same(join(a, s.New()), a, "the least state is neutral")
	same(join(s.New(), a), a, "joining into the least state")

	original := b.Clone()
	require.Empty(t, s.findAliasing(a, b, c), "of a=%v b=%v c=%v", a, b, c)
	same(original, b, "unchanged")
}

func (s Subject[L]) orderLaws(t *rapid.T, h history[L]) {
	a := h.draw(t, "a")
	b := h.draw(t, "b")
	c := h.draw(t, "c")
	ab := join(a, b)
	require.True(t, a.LessOrEqual(a), "reflexive: %v", a)
	require.True(t, s.New().LessOrEqual(a), "the least state is least: %v", a)
	require.True(t, a.LessOrEqual(ab) && b.LessOrEqual(ab), "join is an upper bound: %v of %v and %v", ab, a, b)
	require.Equal(t, a.LessOrEqual(b), ab.Equal(b), "a ≤ b means a ⊔ b = b: %v, %v", a, b)
	require.Equal(t, a.Equal(b), a.LessOrEqual(b) && b.LessOrEqual(a), "antisymmetric: %v, %v", a, b)

	if a.LessOrEqual(c) && b.LessOrEqual(c) {
		require.True(t, ab.LessOrEqual(c), "join is the least upper bound: %v, %v ≤ %v", a, b, c)
	}

	require.Equal(t, a.IsEmpty(), a.Equal(s.New()), "IsEmpty: %v", a)
}

func (s Subject[L]) noveltyLaws(t *rapid.T, h history[L]) {
	state, delta := h.draw(t, "state"), h.draw(t, "delta")
	joined := state.Clone()
	novelty := joined.Join(delta)
	require.True(t, join(state, novelty).Equal(joined), "novelty %v of %v in %v", novelty, delta, state)
	require.Equal(t, delta.LessOrEqual(state), novelty.IsEmpty(), "novelty %v of %v in %v", novelty, delta, state)
	var none L
	require.Equal(t, any(novelty) == any(none), novelty.IsEmpty(), "an empty novelty must be nil: %v", novelty)

	want, whole := s.New(), s.New()
	for _, part := range delta.Parts() {
		whole.Join(part)
		if !part.LessOrEqual(state) {
			want.Join(part)
		}
	}
	require.True(t, whole.Equal(delta), "the parts of %v make %v", delta, whole)
	require.True(t, novelty.Equal(want), "novelty of %v in %v is %v; the smallest is %v", delta, state, novelty, want)
	require.True(t, joined.Join(delta).IsEmpty(), "joining the same delta twice returns a novelty")
}

func (s Subject[L]) encodingLaws(t *rapid.T, h history[L]) {
	a, b := h.draw(t, "a"), h.draw(t, "b")
	prefix := []byte("prefix")
	enc := s.Append(prefix, a)
	require.Equal(t, "prefix", string(enc[:6]))

	enc = enc[6:]
	got, err := s.Decode(enc)
	require.NoError(t, err, "%v", a)
	require.True(t, got.Equal(a), "%v decoded as %v", a, got)
	require.Equal(t, a.Hash(), got.Hash())
	require.Equal(t, string(enc), string(s.Append(nil, got)))
	require.Equal(t, a.Equal(b), string(enc) == string(s.Append(nil, b)), "equal states have equal bytes: %v, %v", a, b)
	require.Equal(t, s.Append(nil, join(a, b)), s.Append(nil, join(b, a)))
	require.NotEmpty(t, fmt.Sprint(a))

	for cut := range enc { // a truncated encoding may decode, but only to a state that encodes to exactly those bytes
		if part, err := s.Decode(enc[:cut]); err == nil {
			require.Equal(t, enc[:cut], s.Append([]byte{}, part))
		}
	}
}

func (s Subject[L]) digestLaws(t *rapid.T, h history[L]) {
	a, b := h.draw(t, "a").Clone(), h.draw(t, "b").Clone()
	since := func(x, y L) L {
		d, err := x.Since(y.Digest())
		require.NoError(t, err)
		require.True(t, d.LessOrEqual(x), "Since returned %v, which is not part of %v", d, x)
		return d
	}
	require.True(t, since(a, a).IsEmpty(), "an equal replica lacks nothing: %v", since(a, a))
	require.Equal(t, string(a.Digest()), string(a.Clone().Digest()))

	forB, forA := since(a, b), since(b, a)
	answers := []snapshot[L]{s.snapshot("an answer to a digest", forB), s.snapshot("an answer to a digest", forA)}
	if !s.LooseDigest {
		require.True(t, b.Clone().Join(a).Equal(forB), "Since of %v for %v: %v", a, b, forB)
	}
	if forB.IsEmpty() && forA.IsEmpty() {
		require.True(t, a.Equal(b), "nothing to repair between %v and %v", a, b)
	}

	joined := join(a, b)
	a.Join(forA)
	b.Join(forB)
	require.True(t, a.Equal(joined) && b.Equal(joined), "repaired to %v and %v, want %v", a, b, joined)
	require.Empty(t, s.findChanged(answers))
}

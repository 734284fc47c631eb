package host

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A session reads a copy of a union that has an element, and then one that lacks it. The frontiers of the sources do not tell
// the two apart.
func TestSessionDoesNotGoBackBehindSeveralInputs(t *testing.T) {
	t.Parallel()

	at := func(source string, n uint64) frontiers {
		return frontiers{source: {Ingress: 1, Number: n, Hash: n * uint64(len(source)), Exact: true}}
	}
	element := batchOf(flow.Weighted[string]{Elem: "a", Weight: 1})

	begin := func(s *operatorInstance, first, second frontiers, batches ...[]byte) *operatorInstance {
		require.NoError(t, s.replace(0, batches, first, false))
		require.NoError(t, s.replace(1, nil, second, false))
		return s
	}

	copyOf := func(s *operatorInstance) *outputCopy {
		return &outputCopy{node: "both", copy: kinds()["both"].Node().Materialize(), frontier: s.out.frontier}
	}

	read := func(first, second *outputCopy) error {
		var session wire.Session
		require.NoError(t, first.tryUseIn(&session, func(any) {}))
		return second.tryUseIn(&session, func(any) {})
	}

	t.Run("one of two paths is ahead", func(t *testing.T) {
		s := begin(twoInputs(t), at("x", 3), at("x", 3))
		old := copyOf(s)
		require.NoError(t, s.change(0, &change{batch: element, frontier: at("x", 4)}))
		require.ErrorIs(t, read(copyOf(s), old), wire.ErrBehind)
		require.NoError(t, read(old, copyOf(s)))
	})

	t.Run("two runs are ahead in different sources", func(t *testing.T) {
		one := begin(twoInputs(t), at("x", 2), at("yy", 1), element)
		other := twoInputs(t)
		other.out.incarnation += 1000
		require.ErrorIs(t, read(copyOf(one), copyOf(begin(other, at("x", 1), at("yy", 5)))), wire.ErrReset)
		require.NoError(t, read(copyOf(one), copyOf(begin(other, at("x", 2), at("yy", 1), element))), "the sources are equal")
	})

	t.Run("an input goes back", func(t *testing.T) {
		s := begin(twoInputs(t), at("x", 2), at("yy", 1), element)
		old := copyOf(s)
		require.ErrorIs(t, read(old, copyOf(begin(s, at("x", 1), at("yy", 5)))), wire.ErrReset)
	})
}

func TestSessionGoesOnWhereAnotherIngressHadTheSameState(t *testing.T) {
	t.Parallel()

	f := &outputCopy{node: "both", copy: kinds()["both"].Node().Materialize()}
	move := func(ingress, number, hash uint64) {
		f.advance(frontiers{"x": {Ingress: ingress, Number: number, Hash: hash, Exact: true}})
	}
	var early, late wire.Session
	read := func(s *wire.Session) error { return f.tryUseIn(s, func(any) {}) }
	move(1, 9, 70)
	require.NoError(t, errors.Join(read(&early), read(&late)))

	move(2, 5, 70)
	move(2, 6, 80)
	require.NoError(t, read(&early))
	move(2, 4, 60) // from a second run of the operator, which lags
	require.ErrorIs(t, read(&early), wire.ErrBehind)
	require.ErrorIs(t, read(&late), wire.ErrReset)
	require.NoError(t, read(&late), "the error comes once")
}

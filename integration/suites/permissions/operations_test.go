package permissions

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// replica is the place of a hook, with one variable.
type replica struct {
	wire.Engine
	kind  wire.Kind
	state wire.Object
	own   []byte
}

func (r *replica) Hosted(string) (wire.Kind, bool) { return r.kind, true }

func (r *replica) Peek(_ context.Context, _ wire.ID, use func(wire.Object)) error {
	use(r.state)
	return nil
}

var texts = crdt.StringCodec[string]()

func (r *replica) apply(t *testing.T, op crdt.SetOp[string]) {
	prepared, err := r.state.Prepare(0, crdt.AppendSetOp(nil, op, texts))
	require.NoError(t, err)
	delta, own, err := r.kind.Variable().Lattice.Effect(7, r.own, prepared)
	require.NoError(t, err)
	r.own = own
	_, err = r.state.Join(delta)
	require.NoError(t, err)
}

// An operation removes the additions that it has observed, and all elements that its mask cannot tell apart. So a hook must not
// believe the elements that it names.
func TestHooksSeeWhatAnOperationWouldRemove(t *testing.T) {
	t.Parallel()

	encode := func(author, text string) string {
		return string(wire.AppendString(wire.AppendString(nil, 1, author), 2, text))
	}
	anns := encode("ann", "hello")
	bobs := encode("bob", "hello")
	gone := encode("bob", "gone")
	for _, name := range []string{Comments.Name, Pins.Name} {
		r := &replica{kind: hosted()[name]}
		r.state = r.kind.Variable().Lattice.New()

		for _, e := range []string{anns, bobs, gone} { // the dots 1, 2 and 3
			r.apply(t, crdt.SetOp[string]{Add: []string{e}})
		}

		r.apply(t, crdt.SetOp[string]{Remove: []string{gone}})
		var admits func(context.Context, []byte) error
		removed := func(op crdt.SetOp[string]) ([]Comment, error) {
			a := &wire.Asked{Place: r, Admits: admits, Op: crdt.AppendSetOp(nil, op, texts), Names: func(run crdt.Run, each func(crdt.Run)) error {
				each(crdt.Run{Actor: 7, From: run.From, To: run.To})
				return nil
			}}

			_, removed, err := variable.Elements[Comment](wire.Asking(t.Context(), a))
			return removed, err
		}

		for _, actor := range []crdt.Actor{7, crdt.FirstOpening} {
			for dot, honest := range map[uint64]bool{1: true, 2: false, 3: true, 9: false} {
				observed := []crdt.Dot{{Actor: actor, Counter: dot}}
				_, err := removed(crdt.SetOp[string]{Remove: []string{anns}, Observed: observed})
				require.Equal(t, honest, err == nil, "%s: a removal with dot %d: %v", name, dot, err)
				_, err = removed(crdt.SetOp[string]{Add: []string{anns}, Observed: observed})
				require.Equal(t, honest, err == nil, "%s: an addition with dot %d: %v", name, dot, err)
			}
		}

		// For a push, the replicas decide whether dots that are unknown here are lost.
		admits = func(_ context.Context, op []byte) error {
			require.Equal(t, crdt.AppendSetOp(nil, crdt.SetOp[string]{Observed: []crdt.Dot{{Actor: 7, Counter: 9}}}, texts), op)
			return wire.ErrNotExecuted
		}

		for dot, want := range map[uint64]string{2: "not those of its elements", 9: wire.ErrNotExecuted.Error()} {
			_, err := removed(crdt.SetOp[string]{Remove: []string{anns}, Observed: []crdt.Dot{{Actor: 7, Counter: 1}, {Actor: 7, Counter: dot}}})
			require.ErrorContains(t, err, want, name)
		}

		onlyText := string(wire.AppendUint(nil, 2, uint64(1)))
		got, err := removed(crdt.SetOp[string]{Remove: []string{anns, string(wire.AppendString([]byte(anns), protowire.MaxValidNumber, onlyText))}})
		require.NoError(t, err)
		require.ElementsMatch(t, []Comment{{"ann", "hello"}, {"bob", "hello"}, {"", "hello"}}, got, name)
	}
}

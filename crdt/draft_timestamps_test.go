package crdt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// stampsWrapper is a type of an application without a Layout. It has only the methods that are called.
type stampsWrapper struct {
	Lattice[*stampsWrapper]
	name *Register[string]
}

func (w *stampsWrapper) IsEmpty() bool { return w == nil || w.name.IsEmpty() }

func (w *stampsWrapper) Clone() *stampsWrapper {
	if w == nil {
		return &stampsWrapper{name: NewRegister(StringCodec[string]())}
	}
	return &stampsWrapper{name: w.name.Clone()}
}

func (w *stampsWrapper) Effect(m *Minter, writerState *stampsWrapper) (*stampsWrapper, error) {
	name, err := w.name.Effect(m, writerState.name)
	return &stampsWrapper{name: name}, err
}

// visitsStamps checks a composition that wrap makes of one register.
func visitsStamps[L Lattice[L]](t *testing.T, wrap func(*Register[string]) L) {
	written := func(at int64, by Actor) *Register[string] { return NewRegister(StringCodec[string]()).Set(at, by, "v") }
	register := written(100, draftActor)
	held := wrap(written(50, 1))
	draft := wrap(register)
	s := &Stamps{At: 200}
	Admit(draft, held, &Admission{Handed: true, Stamps: s})
	require.Equal(t, Stamps{At: 200, Writes: 1, Newest: 100}, *s)
	require.EqualValues(t, 100, register.Timestamp(), "the state has a write")

	var empty L
	Admit(draft, empty, &Admission{Handed: true, Stamps: s})
	require.EqualValues(t, 200, register.Timestamp())

	Admit(draft, wrap(written(300, 1)), &Admission{Handed: true, Stamps: s})
	require.EqualValues(t, 300, s.Newest)
}

func TestStampsReachTheRegistersOfCompositions(t *testing.T) {
	t.Parallel()

	type register = *Register[string]
	visitsStamps(t, func(r register) *stampsWrapper { return &stampsWrapper{name: r} })
	visitsStamps(t, func(r register) *Pair[register, register] { return &Pair[register, register]{b: r} })
	visitsStamps(t, func(r register) *LexPair[register, register] { return &LexPair[register, register]{a: r} })
	visitsStamps(t, func(r register) *LexPair[register, register] { return &LexPair[register, register]{b: r} })
}

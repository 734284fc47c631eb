package host

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

// picky is a sink that refuses some changes.
type picky struct {
	*outputCopy
	refuse bool
}

func (p *picky) change(c *change) error {
	if p.refuse {
		p.refuse = false
		return errors.New("as asked")
	}
	return p.outputCopy.change(c)
}

// After a change that could not be applied nothing but a whole snapshot will do: what is held is not what
// the number says.
func TestRefusedChangeIsFollowedByASnapshot(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	n := w.at(0)
	extraNode := w.kinds["extra"].Node()
	sink := &picky{outputCopy: &outputCopy{
		ready: make(chan struct{}), onChange: func() {}, copy: extraNode.Materialize(),
	}}
	sub := n.host.open(n.host.lifetime, n.host.target("extra"), sink)
	<-sink.ready

	holds := func(want int) func() error {
		return func() (err error) {
			sink.Use(func(v any) {
				m := v.(*flow.Materialized[any])
				if m.Len() != want {
					err = fmt.Errorf("%d elements, not %d", m.Len(), want)
				}

				for e := range m.All() {
					require.EqualValues(t, 1, m.Weight(e), "applied twice")
				}
			})

			return err
		}
	}

	for i := range 10 {
		require.NoError(t, extra.On(n.place()).Add(t.Context(), fmt.Sprint(i)))
		eventually(t, holds(i+1))
		sub.mu.Lock()
		sink.refuse = i%2 == 0
		sub.mu.Unlock()
	}
}

// Whoever follows a view knows all that a change of it has to say: from whom it comes decides.
func TestClientsFeedNoView(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.at(0).host
	sink := &outputCopy{ready: make(chan struct{}), onChange: func() {}, copy: w.kinds["extra"].Node().Materialize()}
	sub := h.open(h.lifetime, h.target("extra"), sink)
	<-sink.ready

	seq := func() uint64 {
		sub.mu.Lock()
		defer sub.mu.Unlock()
		return sub.rx.seq
	}

	sub.mu.Lock()
	forged := message{
		Type: notifyChange, Node: "extra", Subscription: sub.id, Incarnation: sub.rx.incarnation, From: sub.rx.seq, To: sub.rx.seq + 1, Last: true,
	}
	sub.mu.Unlock()

	h.ServeClientNotify("a client", forged.append(nil))
	require.Equal(t, forged.From, seq(), "it is not believed")
	unknown := message{Type: notifyUnknown, Node: "extra", Subscription: sub.id}
	h.ServeClientNotify("a client", unknown.append(nil))
	require.False(t, sub.gap.Load(), "nor that the view is gone")

	h.ServeNotify("a silo", forged.append(nil))
	require.Equal(t, forged.To, seq(), "a silo is")
}

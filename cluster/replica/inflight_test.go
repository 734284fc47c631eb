package replica

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// copiesSent runs an exchange to its end, and returns how often a has sent an element.
func (p *pair) copiesSent(elem string) (n int) {
	p.a.look = func(_ *end, s Send) { n += bytes.Count(s.Message, []byte(elem)) }
	p.exchange()
	require.True(p.t, p.a.m.Idle() && p.b.m.Idle())
	return n
}

func TestARepairLeavesOutWhatIsUnderWay(t *testing.T) {
	t.Parallel()

	copies := func(empty func(wire.ID) Object) int {
		p := newPairOf(t, Config{AntiEntropy: -1, Empty: empty})
		k := wire.NewID("set", "k")
		p.exchange()
		p.a.change(k, func(s *set) []byte { return s.add(dot{1, 1}, "missed") })
		p.a.step(Local{Key: k, Novelty: p.a.set(k).add(dot{1, 2}, "under way")})
		p.a.take() // the message is lost, and its frame stays in the window
		p.a.step(Replaced{})
		n := p.copiesSent("under way")
		require.ElementsMatch(t, []string{"missed", "under way"}, p.b.set(k).elems())

		return n
	}
	require.Equal(t, 1, copies(func(wire.ID) Object { return newSet() }))
	require.Greater(t, copies(nil), 1)
}

func TestALostAcknowledgementRepeatsNoFrame(t *testing.T) {
	t.Parallel()

	p := newPair(t)
	k := wire.NewID("set", "k")
	p.exchange()
	p.a.step(Local{Key: k, Novelty: p.a.set(k).add(dot{1, 1}, "arrived")})
	p.exchangeFor(1)
	require.NotEmpty(t, p.b.take())
	require.False(t, p.a.m.Idle())
	require.Zero(t, p.copiesSent("arrived"))
	require.Equal(t, []string{"arrived"}, p.b.set(k).elems())
}

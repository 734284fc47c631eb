package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// What a neighbour has not acknowledged is counted, and the time for which it says nothing goes on while changes are
// sent to it again and again.
func TestLag(t *testing.T) {
	t.Parallel()

	p := newPair(t)
	p.exchange()
	require.Zero(t, p.a.m.Lag(2, p.now))
	require.Zero(t, p.a.m.Lag(3, p.now), "nobody has that id")

	p.a.step(Local{Key: key(1), Novelty: p.a.set(key(1)).add(dot{1, 1}, "x")})
	for range 100 {
		p.a.take() // all is lost
		p.now += 100 * time.Millisecond
		p.a.step(Tick{})
	}

	lag := p.a.m.Lag(2, p.now)
	require.Equal(t, 1, lag.Changes)
	require.NotZero(t, lag.Bytes)
	require.Equal(t, 10*time.Second, lag.Silent)

	p.exchange()
	require.Zero(t, p.a.m.Lag(2, p.now))
}

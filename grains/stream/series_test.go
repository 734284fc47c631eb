//go:build inside

package stream

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type roomyEvents struct{ wire.EventService }

func (roomyEvents) MaxMessage() int { return 1 << 20 }

// backlogOf returns a queue with ten events of a size.
func backlogOf(size int) (*partDelivery, *keyQueue) {
	f := &partDelivery{deliverer: &deliverer{events: roomyEvents{}}, part: part{receiver: &receiver{}}, tracker: newTracker(progress{})}
	q := &keyQueue{}
	for i := range uint64(10) {
		f.tracker.push(q, wire.Event{Position: i + 1, Data: make([]byte, size)})
	}

	return f, q
}

func TestWhichEventsTravelAlone(t *testing.T) {
	for why, change := range map[string]func(*partDelivery, *keyQueue){
		"the method has one try":  func(f *partDelivery, _ *keyQueue) { f.limits.Tries = 1 },
		"the first has failed":    func(_ *partDelivery, q *keyQueue) { q.attempts = 1 },
		"the first was not taken": func(_ *partDelivery, q *keyQueue) { q.warning = &warning{} },
		"their series has failed": func(_ *partDelivery, q *keyQueue) { q.unbatchedUpTo = 1 },
	} {
		f, q := backlogOf(1)
		series, _ := f.seriesOf(q)
		require.NotNil(t, series)

		change(f, q)
		series, _ = f.seriesOf(q)
		require.Nil(t, series, why)
	}
}

func TestALaneThatFallsBehindKeepsItsSeries(t *testing.T) {
	f, q := backlogOf(10_000)
	series, _ := f.seriesOf(q)
	f.tracker.fallBehind(q)
	require.Greater(t, len(q.loaded), len(series.Args))
}

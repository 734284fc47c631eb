//go:build inside

package stream

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type largeMessageService struct{ wire.EventService }

func (largeMessageService) MaxMessage() int { return 1 << 20 }

// backlogOf returns a queue with ten events of a size.
func backlogOf(size int) (*partitionDelivery, *keyQueue) {
	f := &partitionDelivery{deliverer: &deliverer{events: largeMessageService{}}, partition: partition{receiver: &receiver{}}, tracker: newTracker(progress{})}
	q := &keyQueue{}
	for i := range uint64(10) {
		f.tracker.push(q, wire.Event{Position: i + 1, Data: make([]byte, size)})
	}

	return f, q
}

func TestWhichEventsTravelAlone(t *testing.T) {
	for why, change := range map[string]func(*partitionDelivery, *keyQueue){
		"the method has one try":  func(f *partitionDelivery, _ *keyQueue) { f.limits.Tries = 1 },
		"the first has failed":    func(_ *partitionDelivery, q *keyQueue) { q.attempts = 1 },
		"the first was not taken": func(_ *partitionDelivery, q *keyQueue) { q.warning = &warning{} },
		"their series has failed": func(_ *partitionDelivery, q *keyQueue) { q.unbatchedUpTo = 1 },
	} {
		f, q := backlogOf(1)
		batch, _ := f.batchOf(q)
		require.NotNil(t, batch)

		change(f, q)
		batch, _ = f.batchOf(q)
		require.Nil(t, batch, why)
	}
}

func TestALaneThatFallsBehindKeepsItsSeries(t *testing.T) {
	f, q := backlogOf(10_000)
	batch, _ := f.batchOf(q)
	f.tracker.evict(q)
	require.Greater(t, len(q.loaded), len(batch.Args))
}

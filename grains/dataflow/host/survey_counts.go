package host

import (
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

// instanceCounts holds the counters of an instance that Host.Survey reads without the instance's lock.
type instanceCounts struct {
	elements atomic.Int64 // size of an operator's output; a source does not count its elements
}

// subscriptionCounts holds the counters of a subscription that Host.Survey reads without the subscription's lock.
type subscriptionCounts struct {
	elements atomic.Int64 // number of elements that changes have added or removed
	delay    atomic.Int64 // nanoseconds from the arrival of the last change until it was applied
}

// countApplied counts a message that has been applied.
func (c *subscriptionCounts) countApplied(m *message, arrived time.Time) {
	n := int64(0)
	for range flow.SplitBatch(m.Batch, 1) {
		n++
	}

	if n > 0 {
		c.elements.Add(n)
		c.delay.Store(int64(time.Since(arrived)))
	}
}

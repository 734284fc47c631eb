package host

import (
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

// instanceCounts is what Host.Survey reads of an instance, without its lock.
type instanceCounts struct {
	elements atomic.Int64 // of an operator's output; a source does not count them
}

// linkCounts is what Host.Survey reads of a link, without its lock.
type linkCounts struct {
	elements atomic.Int64 // how many were added or removed by changes
	delay    atomic.Int64 // of the last change, from its arrival until it was applied, in nanoseconds
}

// took counts a message that has been applied.
func (c *linkCounts) took(m *message, arrived time.Time) {
	n := int64(0)
	for range flow.SplitBatch(m.Batch, 1) {
		n++
	}

	if n > 0 {
		c.elements.Add(n)
		c.delay.Store(int64(time.Since(arrived)))
	}
}

package mirror

import (
	"context"
	"iter"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// contents is the copy of one view. It implements wire.Followed, through which readers use it, and follow.Tapped, through which a
// second copy can be kept up to date. Its frontier identifies the updates of the source that it contains. Code that changes the
// copy must hold Copies.mu.
type contents struct {
	// The hash of all elements under the hash seed of the last silo, valid if hashed is set. Copies.mu guards these three fields.
	setHash exchange.Whole
	seed    exchange.Seed
	hashed  bool

	mu       sync.RWMutex
	elements wire.Materialized
	frontier wire.Frontier
	err      error // if set, watches end with this error
	watchers follow.Watchers
}

func newContents(kind *wire.NodeKind, frontier wire.Frontier) *contents {
	return &contents{elements: kind.Materialize(), frontier: frontier, watchers: follow.Watchers{Of: kind}}
}

// Use implements wire.Followed.
func (c *contents) Use(use func(materialized any)) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	use(c.elements.Typed())
}

// Frontier implements wire.Followed.
func (c *contents) Frontier() wire.Frontier {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.frontier
}

// Watch implements wire.Followed.
func (c *contents) Watch(ctx context.Context, changed func(added, removed any, reset bool) bool) error {
	all, w := c.Tap()
	return w.Run(ctx, all, nil, func() error {
		c.mu.RLock()
		defer c.mu.RUnlock()
		return c.err
	}, changed)
}

// Tap implements follow.Tapped.
func (c *contents) Tap() (all any, w *follow.Watcher) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.elements.All(), c.watchers.Add()
}

// Drain implements follow.Tapped.
func (c *contents) Drain(w *follow.Watcher) ([]follow.Change, wire.Frontier, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return w.Take(), c.frontier, c.err
}

func (c *contents) setError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	c.watchers.Wake()
}

// change calls update, which advances the copy to frontier, and notifies the watchers. After an error nothing has changed.
func (c *contents) change(frontier wire.Frontier, reset bool, update func(wire.Materialized) (added, removed any, err error)) (changed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	added, removed, err := update(c.elements)
	if err != nil {
		return false, err
	}

	// Queue the change for all watchers. A different Ingress means that the view's source has restarted.
	c.watchers.Tell(added, removed, reset || frontier.Ingress != c.frontier.Ingress)
	c.frontier = frontier
	return follow.Len(added)+follow.Len(removed) > 0, nil
}

// encoded yields the encodings of the elements that the copy has at the time of the call.
func (c *contents) encoded(kind *wire.NodeKind) iter.Seq[string] {
	c.mu.RLock()
	defer c.mu.RUnlock()

	all := c.elements.All()
	return func(yield func(string) bool) {
		for elem := range kind.Encode(all) {
			if !yield(string(elem)) {
				return
			}
		}
	}
}

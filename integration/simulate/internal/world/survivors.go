package world

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// A write at the level One may go with a disk that is lost or damaged, but only if no other silo has it. So the simulator reads the
// variables while the silo of that disk is down. What the others show has survived, and must stay.

// survivorCheck reads a variable at the client, and sets survived in the operations that it shows. It ignores errors, because
// a write that was not seen stays excused.
type survivorCheck func(ctx context.Context)

// survivorTime bounds all those reads.
const survivorTime = 3 * time.Second

// noteDiskLoss is called by the supervisor of a silo that is down, and whose disk may lack writes from now on.
func noteDiskLoss(w *world) {
	w.diskLostAt.Store(w.tick())

	ctx, cancel := context.WithTimeout(context.Background(), survivorTime)
	defer cancel()

	checks := w.survivorChecks.all()
	var readers sync.WaitGroup
	for first := range onceReaders {
		readers.Go(func() {
			for i := first; i < len(checks); i += onceReaders {
				// A replica answers a session only with what is on its disk.
				checks[i](variable.WithSession(ctx, new(variable.Session)))
			}
		})
	}
	readers.Wait()

	// A counter does not tell which operations it shows, so those that began during the reads count as earlier ones.
	w.diskLostAt.Store(w.tick())
}

// noteSurvivors is the survivorCheck of a collection.
func (c *collection) noteSurvivors(ctx context.Context) {
	shown, err := c.read(ctx, c.w.main.client)
	if err != nil {
		return
	}

	for _, e := range c.elements.all() {
		if occurrences(shown, e.added.id) > 0 {
			c.w.count("a write has survived the loss of a disk")
			e.added.survived.Store(true)
		}
	}
}

// noteSurvivors is the survivorCheck of a board.
func (b *board) noteSurvivors(ctx context.Context) {
	shown, err := b.read(ctx, b.w.main.client)
	if err != nil {
		return
	}

	for _, e := range b.edits.all() {
		if e.isShownBy(shown[e.card]) {
			b.w.count("an edit of a card has survived the loss of a disk")
			e.survived.Store(true)
		}
	}
}

// isShownBy reports whether a card proves that a replica has the whole edit. A removal and a cleared field leave no id, so
// nothing proves them.
func (e *edit) isShownBy(card app.Card) bool {
	if e.kind == setCard {
		return card.Made == e.id
	}

	hasWritten := false
	for field, value := range fieldsOf(&card) {
		_, _, writes := e.writes(field)
		if writes && *value != e.id {
			return false
		}
		hasWritten = hasWritten || writes
	}

	return hasWritten
}

// noteSurvivingStock marks as many supplies and takes as a bounded counter shows.
func noteSurvivingStock(supplies, takes []*operation, shown *crdt.BoundedCounter) {
	// Value plus Spent would be too much if the replica has a take, but not yet the supply before it.
	var supplied uint64
	for _, part := range shown.Parts() {
		supplied += part.Value()
	}

	noteSurvivingCounts(supplies, int64(supplied/stockBatch))
	noteSurvivingCounts(takes, int64(shown.Spent()))
}

// noteSurvivingCounts marks as many additions as a counter shows.
func noteSurvivingCounts(additions []*operation, shown int64) {
	for _, o := range additions {
		if shown > 0 && o.outcome() != failed {
			o.survived.Store(true)
			shown--
		}
	}
}

// mayBeOnlyInWatches reports whether a watch may show a write that no replica has any more. A watch never goes backwards, so it
// keeps what it has got from the silo of the lost disk. Above the level One, that can only be a write that was not acknowledged.
func mayBeOnlyInWatches(w *world, write *operation, isAtOne bool) bool {
	isDurable := !isAtOne && write.outcome() == succeeded

	return write.outcome() != failed && !isDurable && w.mayBeLost(write)
}

// unsettled returns the ids in which a watch may differ from the final value of a collection.
func (c *collection) unsettled() (ids []int64) {
	for _, e := range c.elements.all() {
		isAtOne := e.level == variable.One
		removal := e.removed.Load()
		if mayBeOnlyInWatches(c.w, e.added, isAtOne) || removal != nil && mayBeOnlyInWatches(c.w, removal, isAtOne) {
			ids = append(ids, e.added.id)
		}
	}

	return ids
}

// settled leaves out the cards in which a watch may differ from the final value of a board.
func (b *board) settled(all cards) cards {
	all = maps.Clone(all)
	for _, e := range b.edits.all() {
		if mayBeOnlyInWatches(b.w, e.operation, e.route == atOne) {
			delete(all, e.card)
		}
	}

	return all
}

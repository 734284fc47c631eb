package world

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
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

// noteSurvivingCounts marks as many additions as a counter shows.
func noteSurvivingCounts(additions []*operation, shown int64) {
	for _, o := range additions {
		if shown > 0 && o.outcome() != failed {
			o.survived.Store(true)
			shown--
		}
	}
}

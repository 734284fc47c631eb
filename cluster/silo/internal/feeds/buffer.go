package feeds

import (
	"slices"
	"sort"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The ledger calls Begin and Add under its own lock, as it applies its log. Readers call page. A buffer drops its oldest entries
// when it is over its size limit, or when they are too old. A reader that has missed entries is told so. A cursor (commit.Point)
// identifies a position in a buffer. A step is what an entry has done for one transaction. It has the stage commit.StageAlone if
// the transaction involves no other ledger.

// changeBuffer is a buffer of the latest entries of one replica. It implements commit.Trail.
type changeBuffer struct {
	mu                sync.Mutex      // acquired after the ledger's lock
	base              commit.Point    // the cursor before the first entry
	entries           []records.Entry // all after base; replies share their steps
	size              int
	limit             int
	positionsAtExpire []uint64 // the last position at each call of expire
}

func (b *changeBuffer) Begin(point commit.Point) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.base = point
	b.entries = nil
	b.size = 0
	b.positionsAtExpire = nil
}

func (b *changeBuffer) Add(point commit.Point, steps []commit.TrailStep) {
	e := records.Entry{Point: point}
	for _, source := range steps {
		step := records.Step{Stage: source.Stage}
		if source.Stage != commit.StageAlone {
			step.Block = slices.Clone(source.Sum[:])
		}

		for _, w := range source.Writes {
			// Readers get neither the silos' own records, nor the duplicates of external states that indexes keep in the ledger.
			if commit.OfApplication(w.Key.State) && !commit.IsCopy(w.Key.State) {
				step.Writes = append(step.Writes, records.StoredOf(w))
			}

			// Two records may change the answer to FeedSchemas, so the reader is told of their writes: the record of which
			// provider has a kind's saved states, and the record of the silos' builds and their schemas.
			_, isProviderRecord := txnhost.HomeOf(commit.Write{Key: w.Key})
			e.Schemas = e.Schemas || isProviderRecord || w.Key == builds.Key
		}

		e.Steps = append(e.Steps, step)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.entries, b.size = append(b.entries, e), b.size+e.Size()
	b.trim(0)
}

// trim drops the entries up to a position, and those over the limit. The caller holds mu.
func (b *changeBuffer) trim(upTo uint64) {
	for len(b.entries) > 0 && (b.size > b.limit || b.entries[0].Pos <= upTo) {
		b.base, b.size = b.entries[0].Point, b.size-b.entries[0].Size()
		b.entries[0] = records.Entry{}
		b.entries = b.entries[1:]
	}
}

func (b *changeBuffer) resize(limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = limit
	b.trim(0)
}

// expire is called periodically. It drops the entries that the buffer already had the given number of calls ago.
func (b *changeBuffer) expire(calls int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.positionsAtExpire = append(b.positionsAtExpire, b.cursorBefore(len(b.entries)).Pos)
	if len(b.positionsAtExpire) > calls {
		b.trim(b.positionsAtExpire[0])
		b.positionsAtExpire = b.positionsAtExpire[1:]
	}
}

// erase turns each write of some grains into a deletion, if a deletion of its state follows. All writes keep their positions. It
// iterates backward, so it sees the deletion first. It copies what it changes, because replies share the steps.
func (b *changeBuffer) erase(grains map[wire.ID]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	deleted := map[commit.StateKey]bool{}
	for i, e := range slices.Backward(b.entries) {
		for s, step := range slices.Backward(e.Steps) {
			for n, w := range slices.Backward(step.Writes) {
				switch key := w.StateKey(); {
				case !grains[key.Grain]:
				case w.Deleted:
					deleted[key] = true
				case deleted[key]:
					steps := slices.Clone(b.entries[i].Steps)
					steps[s].Writes = slices.Clone(steps[s].Writes)
					steps[s].Writes[n].Value = nil
					steps[s].Writes[n].Deleted = true
					b.entries[i].Steps = steps
					b.size = b.size - len(w.Value)
				}
			}
		}
	}
}

// cursorBefore returns the cursor just before the entry with the given index. The caller holds mu.
func (b *changeBuffer) cursorBefore(index int) commit.Point {
	if index == 0 {
		return b.base
	}
	return b.entries[index-1].Point
}

func (b *changeBuffer) end() commit.Point {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.cursorBefore(len(b.entries))
}

// page returns the first entries after a cursor. It returns false if the buffer does not contain that cursor.
func (b *changeBuffer) page(after commit.Point) (_ []records.Entry, reached commit.Point, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	start := sort.Search(len(b.entries), func(i int) bool { return b.entries[i].Pos > after.Pos })
	if b.cursorBefore(start) != after {
		return nil, after, false
	}

	end := start
	for remainingBytes := records.FeedPage; remainingBytes > 0 && end < len(b.entries); end++ {
		remainingBytes -= b.entries[end].Size()
	}

	return slices.Clone(b.entries[start:end]), b.cursorBefore(end), true
}

// filterByKinds leaves out what a reader of the given kinds does not need. The reader needs every step of a transaction that
// spans ledgers, because the transactions that it follows may depend on that transaction.
func filterByKinds(entries []records.Entry, kinds []string) (filtered []records.Entry) {
	for _, e := range entries {
		var steps []records.Step
		for _, step := range e.Steps {
			if len(kinds) > 0 {
				step.Writes = slices.DeleteFunc(slices.Clone(step.Writes), func(w records.Stored) bool { return !slices.Contains(kinds, w.Kind) })
			}
			if len(step.Writes) > 0 || step.Stage != commit.StageAlone {
				steps = append(steps, step)
			}
		}

		e.Steps = steps
		if len(steps) > 0 || e.Schemas {
			filtered = append(filtered, e)
		}
	}

	return filtered
}

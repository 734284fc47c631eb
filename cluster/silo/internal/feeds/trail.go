package feeds

import (
	"slices"
	"sort"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// The ledger calls Begin and Add under its own lock, as it applies its log. Readers call page. A trail drops its oldest
// entries when it is over its limit of bytes, or when they are too old. A reader that has missed some is told so.

// trail has the last entries of one replica. It implements commit.Trail.
type trail struct {
	mu      sync.Mutex      // after that of the ledger
	base    commit.Point    // the point before the first entry
	entries []records.Entry // all after base; replies share their steps
	size    int
	limit   int
	ages    []uint64 // the last position at each call of age
}

func (t *trail) Begin(at commit.Point) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.base = at
	t.entries = nil
	t.size = 0
	t.ages = nil
}

func (t *trail) Add(at commit.Point, steps []commit.TrailStep) {
	e := records.Entry{Point: at}
	for _, from := range steps {
		step := records.Step{Stage: from.Stage}
		if from.Stage != commit.StageAlone {
			step.Block = slices.Clone(from.Sum[:])
		}

		for _, w := range from.Writes {
			if commit.OfApplication(w.Key.State) && !commit.IsCopy(w.Key.State) {
				step.Writes = append(step.Writes, records.StoredOf(w))
			}

			// A new home or a new record of builds may change the answer to FeedSchemas, so the reader is told.
			_, isHome := blocks.HomeOf(commit.Write{Key: w.Key})
			e.Schemas = e.Schemas || isHome || w.Key == builds.Key
		}

		e.Steps = append(e.Steps, step)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.entries, t.size = append(t.entries, e), t.size+e.Size()
	t.trim(0)
}

// trim drops the entries up to a position, and those over the limit; mu is held.
func (t *trail) trim(upTo uint64) {
	for len(t.entries) > 0 && (t.size > t.limit || t.entries[0].Pos <= upTo) {
		t.base, t.size = t.entries[0].Point, t.size-t.entries[0].Size()
		t.entries[0] = records.Entry{}
		t.entries = t.entries[1:]
	}
}

func (t *trail) resize(limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = limit
	t.trim(0)
}

// age is called periodically. It drops the entries that the trail already had so many calls ago.
func (t *trail) age(calls int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.ages = append(t.ages, t.before(len(t.entries)).Pos)
	if len(t.ages) > calls {
		t.trim(t.ages[0])
		t.ages = t.ages[1:]
	}
}

// erase turns each write of some grains into a deletion, if a deletion of its state follows. All writes keep their
// positions. It goes backward, so it meets the deletion first. It copies what it changes, because replies share the steps.
func (t *trail) erase(grains map[wire.ID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	deleted := map[commit.StateKey]bool{}
	for i, e := range slices.Backward(t.entries) {
		for s, step := range slices.Backward(e.Steps) {
			for n, w := range slices.Backward(step.Writes) {
				switch key := w.StateKey(); {
				case !grains[key.Grain]:
				case w.Deleted:
					deleted[key] = true
				case deleted[key]:
					steps := slices.Clone(t.entries[i].Steps)
					steps[s].Writes = slices.Clone(steps[s].Writes)
					steps[s].Writes[n].Value = nil
					steps[s].Writes[n].Deleted = true
					t.entries[i].Steps = steps
					t.size = t.size - len(w.Value)
				}
			}
		}
	}
}

// before returns the point that an entry follows; mu is held.
func (t *trail) before(entry int) commit.Point {
	if entry == 0 {
		return t.base
	}
	return t.entries[entry-1].Point
}

func (t *trail) end() commit.Point {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.before(len(t.entries))
}

// page returns the first entries after a point. It returns false if the trail does not pass that point.
func (t *trail) page(after commit.Point) (_ []records.Entry, reached commit.Point, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	from := sort.Search(len(t.entries), func(i int) bool { return t.entries[i].Pos > after.Pos })
	if t.before(from) != after {
		return nil, after, false
	}

	to := from
	for room := records.FeedPage; room > 0 && to < len(t.entries); to++ {
		room -= t.entries[to].Size()
	}

	return slices.Clone(t.entries[from:to]), t.before(to), true
}

// concerning leaves out what a reader of some kinds does not need. It needs every step of a block that spans ledgers, because
// its own blocks may depend on that one.
func concerning(entries []records.Entry, kinds []string) (some []records.Entry) {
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
			some = append(some, e)
		}
	}

	return some
}

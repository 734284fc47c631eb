package reminder

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A block may commit long after it has set a reminder that recurs, and the slot may move before its holder has noted that. So the
// progress of a slot names the drafts of such reminders, and each holder passes them on. A draft ends when a holder adopts its
// reminder, or hears that its block has aborted.

// Nobody hears of a block whose silo or client has died. So a slot keeps only its newest drafts, and not for ever.
const mostDrafts, draftTime = 1024, 7 * 24 * time.Hour

// draft names a reminder that has had no tick, and may not be committed.
type draft struct {
	id  uint64    `pb:"1"`
	set time.Time `pb:"2"`
}

// openDraft is a draft in memory.
type openDraft struct {
	draft
	grain    wire.ID // with the token of its slot; zero if it is from the ledger
	token    uint64
	needless atomic.Bool
	noted    bool // Service.mu guards it
}

func (d *openDraft) isOver() bool { return d.needless.Load() || time.Since(d.set) > draftTime }

// Drafted takes the encoded reminders that a block is about to write. had says which of them were there before. The result takes
// the block's outcome, if that gets known. It is nil if that does not matter.
func (s *Service) Drafted(grain wire.ID, token uint64, record []byte, had func(id uint64) bool) (decided func(committed bool)) {
	var added []*openDraft
	var r wire.Reminder
	_ = wire.EachField(record, func(f wire.Field) (err error) { // it has just been encoded
		_, one := f.Raw()
		if r, err = skim(one, r.To); !r.Post && r.Schedule.At.IsZero() && !had(r.ID) {
			added = append(added, &openDraft{draft: draft{r.ID, r.Set}, grain: grain, token: token})
		}
		return err
	})
	if added == nil {
		return nil
	}
	s.news.mu.Lock()
	for _, d := range added {
		s.news.drafts[d.id] = d
	}
	s.news.mu.Unlock()
	s.news.wake()
	return func(committed bool) {
		for _, d := range added {
			d.needless.Store(!committed || time.Since(d.set) < committing/2)
		}
	}
}

// takeDrafts gives the new drafts to their slots. It waits a while for a slot that may come back with the same token.
func (s *Service) takeDrafts() {
	s.news.mu.Lock()
	all := slices.Collect(maps.Values(s.news.drafts))
	s.news.mu.Unlock()
	for _, d := range all {
		grant, held := s.Holds(d.grain)
		if !held && !d.isOver() && time.Since(d.set) < time.Hour {
			continue
		}
		if s.news.dropDraft(d.id); !held || d.isOver() || grant.Token != d.token {
			continue
		}
		s.mu.Lock()
		if o := s.slotOf(d.grain, grant); !slices.ContainsFunc(o.open, func(other *openDraft) bool { return other.id == d.id }) {
			o.open = append(o.open[max(0, len(o.open)+1-mostDrafts):], d)
		}
		s.mu.Unlock()
	}
}

func (n *news) dropDraft(id uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.drafts, id)
}

// endDrafts removes some drafts, and says whether there were any.
func (o *slot) endDrafts(which func(*openDraft) bool) (some bool) {
	o.open = slices.DeleteFunc(o.open, func(d *openDraft) bool {
		ends := which(d)
		some, o.dirty = some || ends, o.dirty || ends && d.noted
		return ends
	})
	return some
}

// tendDrafts asks for a note if the ledger has a draft that is over, or lacks one whose block is slow.
func (o *slot) tendDrafts(now time.Time) {
	o.endDrafts((*openDraft).isOver)
	o.dirty = o.dirty || slices.ContainsFunc(o.open, func(d *openDraft) bool { return !d.noted && now.Sub(d.set) >= flushEvery })
}

// mayBeDraft is for a mark, which lacks the ID of its reminder.
func (o *slot) mayBeDraft(set time.Time) bool {
	return slices.ContainsFunc(o.open, func(d *openDraft) bool { return d.set.Equal(set) })
}

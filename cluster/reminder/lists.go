package reminder

import (
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how the ledger lists the grains that have reminders. Checkpoints have these lists, so a change requires a new version
// of the commit.Lister.

// awake is the list of grains with work that is always in memory: reminders that recur, durable calls, and what cannot be read.
// Each other list has the single ticks of one method, by the second in which they are due.
const awake = "awake"

// mostListed is the largest record that each replica decodes for each write. A larger one has durable calls, and is all awake.
const mostListed = 8 << 10

// Marks returns the places of a grain's encoded reminders in the ledger's lists.
func Marks(record []byte) (marks []commit.Mark) {
	if len(record) > mostListed {
		return []commit.Mark{{List: awake}}
	}
	set, err := wire.ReminderCodec.Decode(record)
	if err != nil {
		return []commit.Mark{{List: awake}}
	}
	for _, r := range set {
		if m := markOf(r); !slices.Contains(marks, m) {
			marks = append(marks, m)
		}
	}
	return marks
}

func markOf(r wire.Reminder) commit.Mark {
	if !r.Post && r.Schedule.Cron == "" { // a crontab depends on the silo's zones
		p, _ := planOf(r.Schedule, r.Set)
		if at, single := p.(once); single {
			return commit.Mark{List: strconv.FormatUint(uint64(r.Method), 10), Order: at.second()}
		}
	}
	return commit.Mark{List: awake}
}

// maySleep says whether the work of a list is left in the ledger until it is nearly due. That of a method which this build lacks
// is not, so that operators hear of it in time.
func (s *Service) maySleep(kind, list string) bool {
	method, err := strconv.ParseUint(list, 10, 32)
	return err == nil && s.declares(&entry{grain: wire.NewID(kind, ""), Reminder: wire.Reminder{Method: uint32(method)}})
}

// listsOf returns those of a kind, or none if the ledger has halted.
func (s *Service) listsOf(kind string) []commit.ListLength {
	page, _ := s.Ledger.List(commit.ListQuery{Kind: kind, State: wire.ReminderState})
	return page.Lengths
}

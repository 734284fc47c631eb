package host

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Most jobs read the variables of their own key. Once many have caught up one by one, the silo compares all these variables of
// a family with the other silos in the background. Its copies then include what the former silos have read, and each read
// includes the copy. So the remaining jobs, and those of new keys, read without catching up.

// bulkCatchUp is the progress of one process with one family. The scheduler's lock guards it.
type bulkCatchUp struct {
	token    uint64 // the copies suffice for the jobs with fencing tokens up to this one; 0 before the first success
	singles  int    // catch-ups since the last attempt
	failures int    // attempts in a row; each doubles the number of singles before the next
	running  bool
}

// jobKeyOf returns the key of the job to which a variable belongs, if p has one.
func (p *process) jobKeyOf(variable wire.ID) (key string, ok bool) {
	if variable.Kind() != record.Name {
		return variable.Key(), true
	}

	name, key, ok := record.Split(variable.Key())

	return key, ok && name == p.name
}

// copySuffices reports whether a job may read a variable without catching up. If not, it may start a bulk catch-up. s.mu is held.
func (s *scheduler) copySuffices(j *job, variable wire.ID) bool {
	p, family := j.p, variable.Kind()
	if key, ok := p.jobKeyOf(variable); !ok || key != j.key {
		return false
	}

	bulk := p.bulk[family]
	if bulk == nil {
		bulk = &bulkCatchUp{}
		p.bulk[family] = bulk
	}
	if bulk.token > 0 && j.grant.Token <= bulk.token {
		return true
	}

	bulk.singles++
	if !bulk.running && bulk.singles >= tuning.Get().BulkCatchUp<<bulk.failures {
		bulk.running = s.host.work.TryGo(func() { s.catchUpInBulk(p, family, bulk) })
	}

	return false
}

func (s *scheduler) catchUpInBulk(p *process, family string, bulk *bulkCatchUp) {
	table := s.host.config.Standing().Table()
	succeeded := s.gatherOwnKeys(p, family, table)

	s.mu.Lock()
	defer s.mu.Unlock()

	bulk.running = false
	bulk.singles = 0
	if succeeded {
		bulk.token = table.Number
		bulk.failures = 0
	} else {
		bulk.failures++
	}
}

// gatherOwnKeys fetches the variables of a family whose jobs a membership places here. It reports whether it has heard from every
// silo that a single catch-up would ask.
func (s *scheduler) gatherOwnKeys(p *process, family string, table *view.Table) bool {
	h := s.host

	isJoining := func(m view.Member) bool { return m.Alive() && !m.Keeps() } // Gather asks only keepers.
	if table.IsRestarting() || slices.ContainsFunc(table.Members, isJoining) {
		return false
	}

	ctx, cancel := context.WithTimeout(h.life, h.timing.request)
	defer cancel()

	unheard := h.variables.Gather(ctx, family, func(variable wire.ID) bool {
		key, ok := p.jobKeyOf(variable)
		row, placed := table.Of(wire.NewID(p.name, key))

		return ok && placed && row.Holder.ID == h.config.Self
	})

	return unheard == 0 && ctx.Err() == nil
}

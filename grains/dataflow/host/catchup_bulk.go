package host

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A job is one key of a process, and most jobs read the variables of their own key. Once many jobs have caught up individually
// (catchup.go), the silo catches up in bulk: in the background, it fetches what the other silos have of all such variables of a
// family. Its copies then include what the previous owners of these jobs have read, and every read includes the local copy. The
// remaining jobs, and the jobs of new keys, can therefore read without catching up.

// bulkCatchUp is the state of the bulk catch-up of one process with one family. The scheduler's lock guards it.
type bulkCatchUp struct {
	token      uint64 // the copies suffice for jobs with fencing tokens up to this value; 0 before the first success
	individual int    // individual catch-ups since the last attempt
	failures   int    // consecutive failed attempts; each doubles the number of individual catch-ups before the next attempt
	running    bool
}

// jobKeyOf returns the key of the job of p to which a variable belongs, if there is such a job.
func (p *process) jobKeyOf(variable wire.ID) (key string, ok bool) {
	if variable.Kind() != record.Name {
		return variable.Key(), true
	}

	name, key, ok := record.Split(variable.Key())

	return key, ok && name == p.name
}

// copySuffices reports whether a job may read a variable without catching up. If not, it may start a bulk catch-up. s.mu is held.
func (s *scheduler) copySuffices(j *job, variable wire.ID) bool {
	p, family := j.process, variable.Kind()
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

	bulk.individual++
	if !bulk.running && bulk.individual >= tuning.Get().BulkCatchUp<<bulk.failures {
		bulk.running = s.host.tasks.TryGo(func() { s.catchUpInBulk(p, family, bulk) })
	}

	return false
}

func (s *scheduler) catchUpInBulk(p *process, family string, bulk *bulkCatchUp) {
	table := s.host.config.Standing().Table() // the current membership
	succeeded := s.gatherOwnKeys(p, family, table)

	s.mu.Lock()
	defer s.mu.Unlock()

	bulk.running = false
	bulk.individual = 0
	if succeeded {
		bulk.token = table.Number
		bulk.failures = 0
	} else {
		bulk.failures++
	}
}

// gatherOwnKeys fetches those variables of a family whose jobs the membership table places on this silo. It reports whether every
// silo that an individual catch-up would ask has answered.
func (s *scheduler) gatherOwnKeys(p *process, family string, table *view.Table) bool {
	h := s.host

	isJoining := func(m view.Member) bool { return m.Alive() && !m.Keeps() } // Gather asks only the silos that store variables.
	if table.IsRestarting() || slices.ContainsFunc(table.Members, isJoining) {
		return false
	}

	ctx, cancel := context.WithTimeout(h.lifetime, h.timing.request)
	defer cancel()

	unanswered := h.variables.Gather(ctx, family, func(variable wire.ID) bool {
		key, ok := p.jobKeyOf(variable)
		row, placed := table.Of(wire.NewID(p.name, key))

		return ok && placed && row.Holder.ID == h.config.Self
	})

	return unanswered == 0 && ctx.Err() == nil
}

package host

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
)

// A process runs again when a variable changes, so its silo must get that variable's changes. The silo does not follow whole
// families for that. It follows a share of each: the keys in the slots that it holds for the process. The scheduler updates
// the shares at each change of the membership (refollow).
//
// A view.Share selects the variables of the family Kind whose keys begin with Prefix, and whose remaining key falls into
// Slots when it is hashed with the kind By. By is the process here, so a variable is in the share exactly if the job of its
// key is in one of these slots.

// ownShares says which shares the silo follows for one process: these slots of these families. Its lock comes before those
// of variables, and is never held with the scheduler's.
type ownShares struct {
	mu       sync.Mutex
	families []string
	slots    view.SlotSet
}

// followOwn adds families to those in which this silo follows p's keys. It ignores "".
func (s *scheduler) followOwn(p *process, families ...string) error {
	p.own.mu.Lock()
	defer p.own.mu.Unlock()

	for _, family := range families {
		if family == "" || slices.Contains(p.own.families, family) {
			continue
		}
		if err := s.followShare(p, family); err != nil {
			return err
		}

		p.own.families = append(p.own.families, family)
	}

	return nil
}

// refollow follows the slots of p that this silo holds now.
func (s *scheduler) refollow(p *process) {
	p.own.mu.Lock()
	defer p.own.mu.Unlock()

	slots, newestToken := s.host.config.Standing().Table().HeldBy(p.name, s.host.config.Self)
	p.newestToken.Store(newestToken)
	if slots == p.own.slots {
		return
	}
	p.own.slots = slots
	for _, family := range p.own.families {
		_ = s.followShare(p, family) // it has not failed for this family before
	}
}

func (s *scheduler) followShare(p *process, family string) error {
	share := view.Share{Kind: family, By: p.name, Slots: p.own.slots}
	if family == record.Name {
		share.Prefix = record.Key(p.name, "")
	}
	return s.host.variables.FollowShare(p.name+"\x00"+family, share)
}

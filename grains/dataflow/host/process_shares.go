package host

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
)

// A process runs again when a variable changes, so its silo must get that variable's changes. The silo does not follow whole
// families for this purpose. It follows a share (a subset) of each family: the keys in the slots that it holds for the process.
// The scheduler updates the shares at each change of the membership (updateShares).
//
// A view.Share selects the variables of the family Kind whose keys begin with Prefix, and whose remaining key falls into
// Slots when it is hashed with the kind By. By is the process here, so a variable is in the share exactly if the job of its
// key is in one of these slots.

// ownShares lists the shares that the silo follows for one process: the given slots of the given families. Its lock is taken
// before the locks of variables, and is never held together with the scheduler's lock.
type ownShares struct {
	mu       sync.Mutex
	families []string
	slots    view.SlotSet
}

// followOwn adds to the families in which this silo follows the keys of p. It ignores the name "".
func (s *scheduler) followOwn(p *process, families ...string) error {
	p.shares.mu.Lock()
	defer p.shares.mu.Unlock()

	for _, family := range families {
		if family == "" || slices.Contains(p.shares.families, family) {
			continue
		}
		if err := s.followShare(p, family); err != nil {
			return err
		}

		p.shares.families = append(p.shares.families, family)
	}

	return nil
}

// updateShares makes this silo follow the slots of p that it currently holds.
func (s *scheduler) updateShares(p *process) {
	p.shares.mu.Lock()
	defer p.shares.mu.Unlock()

	slots, newestToken := s.host.config.Standing().Table().HeldBy(p.name, s.host.config.Self)
	p.newestToken.Store(newestToken)
	if slots == p.shares.slots {
		return
	}
	p.shares.slots = slots
	for _, family := range p.shares.families {
		_ = s.followShare(p, family) // cannot fail, because it has succeeded for this family before
	}
}

func (s *scheduler) followShare(p *process, family string) error {
	share := view.Share{Kind: family, By: p.name, Slots: p.shares.slots}
	if family == record.Name {
		share.Prefix = record.Key(p.name, "")
	}
	return s.host.variables.FollowShare(p.name+"\x00"+family, share)
}

package host

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
)

// A process runs again when a variable changes, so its silo must get that variable's changes. The silo does not follow (keep
// up-to-date copies of) whole families for this purpose. It follows a subset of each family: the keys in the slots that it holds
// for the process. The scheduler updates the subsets at each change of the membership (updateSubsets).
//
// A view.Share selects the variables of the family Kind whose keys begin with Prefix, and whose remaining key falls into
// Slots when it is hashed with the kind By. By is the process here, so a variable is in the subset exactly if the process's slot
// for its key is one of these slots.

// keySubsets lists the subsets that the silo follows for one process: the given slots of the given families. Its lock is taken
// before the locks of variables, and is never held together with the scheduler's lock.
type keySubsets struct {
	mu       sync.Mutex
	families []string
	slots    view.SlotSet
}

// followJobKeys makes this silo follow, in each of the families, the keys for which it runs p. It ignores the name "".
func (s *scheduler) followJobKeys(p *process, families ...string) error {
	p.subsets.mu.Lock()
	defer p.subsets.mu.Unlock()

	for _, family := range families {
		if family == "" || slices.Contains(p.subsets.families, family) {
			continue
		}
		if err := s.followSubset(p, family); err != nil {
			return err
		}

		p.subsets.families = append(p.subsets.families, family)
	}

	return nil
}

// updateSubsets makes this silo follow the slots of p that it currently holds.
func (s *scheduler) updateSubsets(p *process) {
	p.subsets.mu.Lock()
	defer p.subsets.mu.Unlock()

	slots, newestToken := s.host.config.Standing().Table().HeldBy(p.name, s.host.config.Self)
	p.newestToken.Store(newestToken)
	if slots == p.subsets.slots {
		return
	}
	p.subsets.slots = slots
	for _, family := range p.subsets.families {
		_ = s.followSubset(p, family) // cannot fail, because it has succeeded for this family before
	}
}

func (s *scheduler) followSubset(p *process, family string) error {
	subset := view.Share{Kind: family, By: p.name, Slots: p.subsets.slots}
	if family == record.Name {
		subset.Prefix = record.Key(p.name, "")
	}
	return s.host.variables.FollowShare(p.name+"\x00"+family, subset)
}

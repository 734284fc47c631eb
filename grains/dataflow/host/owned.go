package host

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
)

// owned is the families of which a silo follows the keys that it runs a process for. Its lock comes before those of variables,
// and is never held with the scheduler's.
type owned struct {
	mu       sync.Mutex
	families []string
	slots    view.SlotSet
}

// followOwn follows the keys that this silo runs p for, in more families. It ignores "".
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
	table := s.host.config.Standing().Table()
	slots := view.SlotsWhere(func(slot int) bool {
		row, ok := table.OfSlot(p.name, slot)
		return ok && row.Holder.ID == s.host.config.Self
	})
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

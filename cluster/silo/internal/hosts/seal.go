package hosts

import (
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// Seal stops the grains and the dataflow in rows that go to another silo. It calls drained for the rows in which both have
// ended, once their reminders are settled. The membership's Driver calls it.
func (s *Hosts) Seal(rows []view.Row, drained func([]view.Row)) {
	both := drainedByBoth(func(rows []view.Row) {
		s.settler.settle(s.Self.Views.Current(), rows)
		drained(rows)
	})
	s.Grains.Seal(rows, both)
	s.Flows.Seal(rows, both)
}

// drainedByBoth passes on the rows that two hosts have said to be drained, when the second has.
func drainedByBoth(drained func([]view.Row)) func([]view.Row) {
	var mu sync.Mutex
	once := map[view.Place]bool{}
	return func(rows []view.Row) {
		mu.Lock()
		var both []view.Row
		for _, r := range rows {
			if once[r.Place] {
				both = append(both, r)
			}
			once[r.Place] = true
		}
		mu.Unlock()
		if len(both) > 0 {
			drained(both)
		}
	}
}

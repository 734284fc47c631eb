package reminder

import "time"

// Backlog is the work that one silo has to deliver, excluding the ticks that are only in the ledger.
type Backlog struct {
	Reminders, Calls int           // counts of entries in memory; Calls are calls of durable methods
	Sleeping         int           // the unloaded calls, which are only in the ledger, as last counted: see count.go
	Overdue          time.Duration // how late the oldest tick or call is that has not succeeded
}

// Backlog returns the figures for the silo's metrics. It looks at each entry in memory, under the service's lock.
func (s *Service) Backlog() (b Backlog) {
	b.Sleeping = int(s.unloadedCalls.calls.Load())
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, entries := range s.byOwner {
		for _, e := range entries {
			if e.done {
				continue
			}

			if e.Post { // a durable call
				b.Calls++
			} else {
				b.Reminders++
			}

			if !e.due.IsZero() {
				b.Overdue = max(b.Overdue, now.Sub(e.due))
			}
		}
	}

	return b
}

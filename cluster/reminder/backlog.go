package reminder

import "time"

// Backlog is what one silo has to deliver, without the ticks that sleep.
type Backlog struct {
	Reminders, Calls int           // in memory; calls of durable methods
	Sleeping         int           // the calls that are only in the ledger, as last counted: see count.go
	Overdue          time.Duration // of the oldest tick or call that has not succeeded
}

// Backlog returns the figures for the silo's metrics. It looks at each entry in memory, under the service's lock.
func (s *Service) Backlog() (b Backlog) {
	b.Sleeping = int(s.sleepingCalls.calls.Load())
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, entries := range s.held {
		for _, e := range entries {
			if e.done {
				continue
			}

			if e.Post {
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

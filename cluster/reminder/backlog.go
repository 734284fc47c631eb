package reminder

import "time"

// Backlog is what one silo has to deliver, without the ticks that sleep.
type Backlog struct {
	Reminders, Calls int           // in memory; calls of durable methods
	Sleeping         int           // the other calls, as of the last census
	Overdue          time.Duration // of the oldest tick or call that has not succeeded
}

// Backlog costs a look at each reminder.
func (s *Service) Backlog() (b Backlog) {
	b.Sleeping = int(s.census.calls.Load())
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

package reminder

import "time"

// Backlog is what one silo has to deliver, without what sleeps in the ledger.
type Backlog struct {
	Reminders, Calls int           // calls of durable methods
	Overdue          time.Duration // of the oldest tick or call that has not succeeded
}

// Backlog costs a look at each reminder.
func (s *Service) Backlog() (b Backlog) {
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

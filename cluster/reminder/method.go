package reminder

import (
	"log/slog"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file finds the method that an entry (a reminder or, if Post is set, a durable call) calls, which this build may lack, and
// limits how often the log warns about one method.

// tickMethod is a method that receives the ticks of reminders.
type tickMethod = wire.Method[wire.Tick, struct{}]

func (s *Service) method(e *entry) wire.Handler {
	if g := s.Kinds[e.receiver().Kind()].Grain(); g != nil {
		return g.Method(e.Method)
	}
	return nil
}

// declares reports whether this build has the method that an entry calls. The build may have dropped the method, or be older than
// another silo's.
func (s *Service) declares(e *entry) bool {
	h := s.method(e)
	_, ticks := h.(*tickMethod)
	return ticks || h != nil && e.Post
}

// warnEvery is how often the log repeats a warning about one method. It may concern millions of reminders.
const warnEvery = 10 * time.Minute

type warning struct{ kind, method, text string }

// warnings records when each warning was last logged.
type warnings struct {
	mu   sync.Mutex
	last map[warning]time.Time
}

func (w *warnings) shouldLog(key warning) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if time.Since(w.last[key]) < warnEvery {
		return false
	}

	if w.last == nil {
		w.last = map[warning]time.Time{}
	}

	w.last[key] = time.Now()
	return true
}

// warn logs a rate-limited warning about the method of an entry, whose grain serves as an example.
func (s *Service) warn(e *entry, text string, attrs ...any) {
	if s.warnings.shouldLog(warning{e.receiver().Kind(), e.Name, text}) {
		s.Logger.Warn(text, append([]any{slog.String("grain", e.receiver().String()), slog.String("method", e.Name)}, attrs...)...)
	}
}

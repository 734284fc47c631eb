package reminder

import (
	"log/slog"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file finds the method that an entry calls, which this build may lack, and limits how often the log warns about one
// method.

// ticking is a method that takes the ticks of reminders.
type ticking = wire.Method[wire.Tick, struct{}]

func (s *Service) method(e *entry) wire.Handler {
	if g := s.Kinds[e.to().Kind()].Grain(); g != nil {
		return g.Method(e.Method)
	}
	return nil
}

// declares says whether this build has the method that an entry calls. It may have dropped it, or be older than another silo's.
func (s *Service) declares(e *entry) bool {
	h := s.method(e)
	_, ticks := h.(*ticking)
	return ticks || h != nil && e.Post
}

// warnEvery is how often the log repeats a warning about one method. It may concern millions of reminders.
const warnEvery = 10 * time.Minute

type warning struct{ kind, method, text string }

// warnings has when each was logged last.
type warnings struct {
	mu   sync.Mutex
	last map[warning]time.Time
}

func (w *warnings) due(one warning) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if time.Since(w.last[one]) < warnEvery {
		return false
	}

	if w.last == nil {
		w.last = map[warning]time.Time{}
	}

	w.last[one] = time.Now()
	return true
}

// warn logs something about the method of an entry, whose grain serves as an example.
func (s *Service) warn(e *entry, text string, more ...any) {
	if s.warnings.due(warning{e.to().Kind(), e.Name, text}) {
		s.Logger.Warn(text, append([]any{slog.String("grain", e.to().String()), slog.String("method", e.Name)}, more...)...)
	}
}

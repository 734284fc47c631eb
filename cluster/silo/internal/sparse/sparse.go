// Package sparse bounds how often a silo's log repeats a message.
package sparse

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Handler passes on to another handler what is logged, but of each message no more than Lines in sparseTime. It says
// then how many were left out. Otherwise whoever reaches a silo could fill its log.
type Handler struct {
	slog.Handler
	seen *seenLines // shared with the handlers that WithAttrs and WithGroup derive
}

const (
	// Lines is how often one message is logged within sparseTime.
	Lines      = 20
	sparseTime = 10 * time.Second
	// sparseTexts is how many messages are told apart.
	sparseTexts = 1024
)

// seenLines counts the lines of the last sparseTime by their messages.
type seenLines struct {
	mu    sync.Mutex
	lines map[string]int
}

// New returns a handler that passes lines on to another.
func New(to slog.Handler) *Handler {
	return &Handler{to, &seenLines{lines: map[string]int{}}}
}

type always struct{}

// Always returns a context whose lines are never left out. It is for what only administrators can cause.
func Always(ctx context.Context) context.Context { return context.WithValue(ctx, always{}, true) }

// Handle implements slog.Handler.
func (s *Handler) Handle(ctx context.Context, r slog.Record) error {
	if ctx.Value(always{}) != nil {
		return s.Handler.Handle(ctx, r)
	}

	text := r.Message
	s.seen.mu.Lock()
	if s.seen.lines[text] == 0 && len(s.seen.lines) >= sparseTexts {
		text = "" // all others together
	}
	s.seen.lines[text]++
	n := s.seen.lines[text]
	s.seen.mu.Unlock()

	if n == 1 {
		time.AfterFunc(sparseTime, func() { s.sum(text, r.Level) })
	}

	if n > Lines {
		return nil
	}

	return s.Handler.Handle(ctx, r)
}

// sum says how many lines of a message were left out, and begins to count anew.
func (s *Handler) sum(text string, level slog.Level) {
	s.seen.mu.Lock()
	left := s.seen.lines[text] - Lines
	delete(s.seen.lines, text)
	s.seen.mu.Unlock()

	if left > 0 {
		r := slog.NewRecord(time.Now(), level, "lines of the log were left out", 0)
		r.Add("like", text, "count", left)
		_ = s.Handler.Handle(context.Background(), r)
	}
}

// WithAttrs implements slog.Handler.
func (s *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{s.Handler.WithAttrs(attrs), s.seen}
}

// WithGroup implements slog.Handler.
func (s *Handler) WithGroup(name string) slog.Handler {
	return &Handler{s.Handler.WithGroup(name), s.seen}
}

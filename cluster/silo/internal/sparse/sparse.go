// Package sparse rate-limits repeated messages in a silo's log.
package sparse

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Handler forwards records to another handler, but at most Lines records with the same message per rateWindow. At the end of that
// period it logs how many were suppressed. Otherwise anyone who can reach a silo could flood its log.
type Handler struct {
	slog.Handler
	seen *lineCounts // shared with the handlers that WithAttrs and WithGroup derive
}

const (
	// Lines is the maximum number of times that one message is logged per rateWindow.
	Lines      = 20
	rateWindow = 10 * time.Second
	// maxMessages is the maximum number of distinct messages that are counted separately.
	maxMessages = 1024
)

// lineCounts counts the lines of the current rateWindow, by message.
type lineCounts struct {
	mu    sync.Mutex
	lines map[string]int
}

// New returns a Handler that forwards records to next.
func New(next slog.Handler) *Handler {
	return &Handler{next, &lineCounts{lines: map[string]int{}}}
}

type alwaysKey struct{}

// Always returns a context whose log records are never suppressed. It is meant for events that only administrators can cause.
func Always(ctx context.Context) context.Context { return context.WithValue(ctx, alwaysKey{}, true) }

// Handle implements slog.Handler.
func (s *Handler) Handle(ctx context.Context, r slog.Record) error {
	if ctx.Value(alwaysKey{}) != nil {
		return s.Handler.Handle(ctx, r)
	}

	text := r.Message
	s.seen.mu.Lock()
	if s.seen.lines[text] == 0 && len(s.seen.lines) >= maxMessages {
		text = "" // all further messages share one counter
	}
	s.seen.lines[text]++
	n := s.seen.lines[text]
	s.seen.mu.Unlock()

	if n == 1 {
		time.AfterFunc(rateWindow, func() { s.logSuppressed(text, r.Level) })
	}

	if n > Lines {
		return nil
	}

	return s.Handler.Handle(ctx, r)
}

// logSuppressed logs how many lines with a message were suppressed, and resets the message's count.
func (s *Handler) logSuppressed(text string, level slog.Level) {
	s.seen.mu.Lock()
	suppressed := s.seen.lines[text] - Lines
	delete(s.seen.lines, text)
	s.seen.mu.Unlock()

	if suppressed > 0 {
		r := slog.NewRecord(time.Now(), level, "lines of the log were left out", 0)
		r.Add("like", text, "count", suppressed)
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

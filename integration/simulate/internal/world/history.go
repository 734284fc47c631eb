package world

import (
	"context"
	"log/slog"
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

// history is the record of a simulation, with the deadlines of its checkers.
type history struct {
	recorder *trace.Recorder
	began    time.Time
}

func newHistory() *history { return &history{recorder: trace.NewRecorder(), began: time.Now()} }

func (h *history) tick() int64                     { return h.recorder.Tick() }
func (h *history) note(format string, args ...any) { h.recorder.Note(format, args...) }
func (h *history) count(what string)               { h.recorder.Count(what) }
func (h *history) logger(name string) *slog.Logger { return h.recorder.Logger(name) }

// fail ends the simulation. The checker is one of those in the table of guarantees, in README.md.
func (h *history) fail(checker, format string, args ...any) {
	h.recorder.Fail(checker, format, args...)
}

// verify fails the checker if there is an error.
func (h *history) verify(checker string, err error) {
	if err != nil {
		h.fail(checker, "%v", err)
	}
}

func stacks() string {
	buffer := make([]byte, 32<<20)
	return string(buffer[:runtime.Stack(buffer, true)])
}

// hangsAfter is how long after its deadline a call counts as hanging. No fault lasts that long.
const hangsAfter = time.Minute

// within calls f with a deadline, and fails the simulation if f hangs.
func (h *history) within(what string, timeout time.Duration, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	watchdog := time.AfterFunc(timeout+hangsAfter, func() {
		print(stacks())
		h.fail("deadlines", "%s has not returned %v after its deadline", what, hangsAfter)
	})
	defer watchdog.Stop()

	return f(ctx)
}

// patience is how long a cluster without faults may take for anything. The longest time that the manual states is two minutes.
const patience = 150 * time.Second

// eventually repeats f until it succeeds, and fails the checker if that takes longer than patience.
func (h *history) eventually(checker string, f func(ctx context.Context) error) {
	h.eventuallyWithin(checker, 20*time.Second, f)
}

// eventuallyWithin is eventually with another timeout for each attempt.
func (h *history) eventuallyWithin(checker string, timeout time.Duration, f func(ctx context.Context) error) {
	for began := time.Now(); ; time.Sleep(200*time.Millisecond + time.Since(began)/4) {
		last := time.Since(began) > patience
		err := h.within("the checker "+checker, timeout, f)
		if err == nil {
			if time.Since(began) > 30*time.Second {
				h.count("more than 30 s for " + checker)
			}
			return
		}

		h.note("the checker %q waits: %v", checker, err)
		if last {
			print(stacks())
			h.fail(checker, "after %v without faults: %v", patience, err)
		}
	}
}

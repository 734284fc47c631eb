package health

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// pollTimeout is how long a poll waits for an answer.
const pollTimeout = 3 * time.Second

var errPollHangs = fmt.Errorf("no answer within %v, and the function ignores the end of its context", pollTimeout)

// Poll is like Watch, for a source that has to make a remote request. The source is called in the background, and its latest
// findings are reported. If it fails twice in a row, the given warning is reported.
func (h *Health) Poll(interval time.Duration, warning wire.Trouble, source func(context.Context, *wire.Findings) error) {
	var last atomic.Pointer[wire.Findings]
	var failing wire.Failing
	h.Watch(func(f *wire.Findings) {
		failing.Report(f, warning)
		if found := last.Load(); found != nil {
			f.Troubles, f.Figures = append(f.Troubles, found.Troubles...), append(f.Figures, found.Figures...)
		}
	})

	pollOnce := func() (err error) {
		ctx, cancel := context.WithTimeout(h.life.Context(), pollTimeout)
		defer cancel()
		defer time.AfterFunc(pollTimeout+ExamineEvery, func() { failing.Note(errPollHangs) }).Stop()

		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("it panicked: %v", p)
			}
		}()

		found := new(wire.Findings)
		err = source(ctx, found)
		if err == nil {
			last.Store(found)
		}

		return err
	}

	h.life.Go(func() {
		wire.RunOrAbandon(h.life.Context(), func() {
			h.life.Repeat(interval, func() { failing.NoteFor(pollOnce(), 2*idle.Longest) })
		})
	})
}

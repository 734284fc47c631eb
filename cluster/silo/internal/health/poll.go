package health

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// pollTime is how long a poll waits for an answer.
const pollTime = 3 * time.Second

var errPollHangs = fmt.Errorf("no answer within %v, and the function ignores the end of its context", pollTime)

// Poll is Watch for a source that has to ask somebody. It is asked in the background, and its last findings count. If it
// fails twice in a row, that is the trouble t.
func (h *Health) Poll(every time.Duration, t wire.Trouble, ask func(context.Context, *wire.Findings) error) {
	var last atomic.Pointer[wire.Findings]
	var failing wire.Failing
	h.Watch(func(f *wire.Findings) {
		failing.Report(f, t)
		if found := last.Load(); found != nil {
			f.Troubles, f.Figures = append(f.Troubles, found.Troubles...), append(f.Figures, found.Figures...)
		}
	})

	once := func() (err error) {
		ctx, cancel := context.WithTimeout(h.life.Context(), pollTime)
		defer cancel()
		defer time.AfterFunc(pollTime+ExamineEvery, func() { failing.Note(errPollHangs) }).Stop()

		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("it panicked: %v", p)
			}
		}()

		found := new(wire.Findings)
		err = ask(ctx, found)
		if err == nil {
			last.Store(found)
		}

		return err
	}

	h.life.Go(func() {
		wire.RunOrAbandon(h.life.Context(), func() {
			h.life.Repeat(every, func() { failing.NoteFor(once(), 2*idle.Longest) })
		})
	})
}

package main

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
	"golang.org/x/term"
)

// progress shows the progress of the demonstration: as bars on a terminal, and otherwise as one line per step.
type progress struct {
	out   io.Writer
	bars  *mpb.Progress // nil when out is not a terminal
	start time.Time
	steps []stepTime
}

// stepTime is how long a step took.
type stepTime struct {
	Name    string  `json:"name"`
	Note    string  `json:"note"`
	Seconds float64 `json:"seconds"`
}

// step is a part of the demonstration that is under way.
type step struct {
	p     *progress
	name  string
	start time.Time
	total int
	done  atomic.Int64
	bar   *mpb.Bar
	end   atomic.Pointer[stepTime] // nil until it has ended
}

func newProgress(out io.Writer) *progress {
	p := &progress{out: out, start: time.Now()}
	if f, ok := out.(*os.File); ok && isUsableTerminal(f) {
		p.bars = mpb.New(mpb.WithOutput(out), mpb.WithWidth(40), mpb.WithRefreshRate(100*time.Millisecond))
	}
	return p
}

// isUsableTerminal reports whether f is a terminal that can show output. Some terminals report a height of zero lines.
func isUsableTerminal(f *os.File) bool {
	_, lines, err := term.GetSize(int(f.Fd()))
	return err == nil && lines > 0
}

// startStep starts a step that consists of total parts. Steps must not overlap.
func (p *progress) startStep(name string, total int) *step {
	s := &step{p: p, name: name, start: time.Now(), total: max(total, 1)}
	if p.bars != nil {
		s.bar = p.bars.AddBar(int64(s.total),
			mpb.PrependDecorators(decor.Name(fmt.Sprintf("%-34s", name))),
			mpb.AppendDecorators(
				decor.Any(func(decor.Statistics) string {
					if end := s.end.Load(); end != nil {
						return fmt.Sprintf(" %5.1fs  %s", end.Seconds, end.Note)
					}
					return fmt.Sprintf(" %5.1fs", time.Since(s.start).Seconds())
				})))
	}

	return s
}

// add records that n more parts are done. It may be called from any goroutine.
func (s *step) add(n int) { s.setDone(int(s.done.Add(int64(n)))) }

// setDone records that n parts are done in total.
func (s *step) setDone(n int) {
	s.done.Store(int64(n))
	if s.bar != nil {
		s.bar.SetCurrent(int64(min(n, s.total-1))) // only finish completes the bar
	}
}

// finish ends the step, with a note about its result.
func (s *step) finish(format string, args ...any) {
	now := time.Now()
	end := stepTime{s.name, fmt.Sprintf(format, args...), now.Sub(s.start).Seconds()}
	s.p.steps = append(s.p.steps, end)

	if s.bar != nil {
		s.end.Store(&end)
		s.bar.SetCurrent(int64(s.total))
		return
	}

	fmt.Fprintf(s.p.out, "%6.1fs  %-34s %6.1fs  %s\n", now.Sub(s.p.start).Seconds(), end.Name, end.Seconds, end.Note)
}

// close stops drawing the bars, so that other output can use the terminal.
func (p *progress) close() {
	if p.bars != nil {
		p.bars.Shutdown()
	}
}

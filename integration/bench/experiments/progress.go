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

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
)

// progress shows how far the runs are: a bar on a terminal, lines elsewhere.
type progress struct {
	out            io.Writer
	finished, runs int
	label          atomic.Value // a string, which the bar reads from its own goroutine
	lastLine       time.Time
	bars           *mpb.Progress // nil without a terminal
	bar            *mpb.Bar
}

const stepsPerRun = 100

func newProgress(out io.Writer, runs int) *progress {
	p := &progress{out: out, runs: runs}
	p.label.Store("")
	if f, ok := out.(*os.File); ok {
		if _, lines, err := term.GetSize(int(f.Fd())); err == nil && lines > 0 {
			p.bars = mpb.New(mpb.WithOutput(out), mpb.WithWidth(24))
			p.bar = p.bars.AddBar(int64(runs*stepsPerRun), mpb.PrependDecorators(decor.Elapsed(decor.ET_STYLE_GO)),
				mpb.AppendDecorators(decor.Any(func(decor.Statistics) string { return p.label.Load().(string) })))
		}
	}

	return p
}

func (p *progress) describe(s trial.Setting) string {
	return fmt.Sprintf("%d of %d: %s, %s, %d nodes", p.finished+1, p.runs, s.Scenario, s.Membership, s.Nodes)
}

func (p *progress) begin(s trial.Setting) {
	p.label.Store(p.describe(s))
	p.lastLine = time.Now()
}

// advance takes the share of the current run that is done.
func (p *progress) advance(share float64) {
	if p.bar != nil {
		p.bar.SetCurrent(int64((float64(p.finished) + share) * stepsPerRun))
	} else if time.Since(p.lastLine) > 10*time.Second {
		fmt.Fprintf(p.out, "%s: %.0f %%\n", p.label.Load(), 100*share)
		p.lastLine = time.Now()
	}
}

func (p *progress) done(r trial.Result, kept bool) {
	switch {
	case p.bar != nil:
		p.advance(1)
	case kept:
		fmt.Fprintf(p.out, "%s: done earlier\n", p.describe(r.Setting))
	default:
		fmt.Fprintf(p.out, "%s: done in %v\n", p.describe(r.Setting), r.Took)
	}

	p.finished++
}

func (p *progress) end() {
	if p.bar != nil {
		p.bar.Abort(false)
		p.bars.Wait()
	}
}

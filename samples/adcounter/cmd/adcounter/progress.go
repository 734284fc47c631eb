package main

import (
	"fmt"
	"io"
	"os"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
	"golang.org/x/term"
)

// progress shows how many runs are done: a bar on a terminal, lines elsewhere.
func progress(out io.Writer, runs int) (advance func(done int), end func()) {
	if f, ok := out.(*os.File); ok {
		if _, lines, err := term.GetSize(int(f.Fd())); err == nil && lines > 0 {
			bars := mpb.New(mpb.WithOutput(out), mpb.WithWidth(40))
			bar := bars.AddBar(int64(runs), mpb.PrependDecorators(decor.CountersNoUnit("%2d of %d runs")),
				mpb.AppendDecorators(decor.Elapsed(decor.ET_STYLE_GO)))

			return func(done int) { bar.SetCurrent(int64(done)) }, func() {
				bar.Abort(false)
				bars.Wait()
			}
		}
	}

	return func(done int) { fmt.Fprintf(out, "%d of %d runs\n", done, runs) }, func() {}
}

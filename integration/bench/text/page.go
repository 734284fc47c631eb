package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// beforeTexts is a commit shortly before there were texts, lists and presence.
const beforeTexts = "eb5482eb"

// page weighs two programs for browsers that use no text, as this checkout and that commit build them.
func (r *run) page(ctx context.Context) error {
	old, err := os.MkdirTemp(r.dir, "checkout")
	if err != nil {
		return err
	}
	if err := releases.Checkout(ctx, beforeTexts, releases.Format, old); err != nil {
		return err
	}
	s := r.section(fmt.Sprint("bytes without texts, with brotli at quality ", r.quality), "", "at "+beforeTexts, "now")
	for _, p := range []struct {
		name string
		args []string
	}{
		{"a page in Go", []string{"./integration/bench/edge/page"}},
		{"the offline node", []string{"-worker", "./integration/bench/edge/internal/things"}},
	} {
		r.say("building and compressing %s", p.name)
		var before, now int64
		var both errgroup.Group
		both.Go(func() (err error) { before, err = r.weigh(ctx, old, p.args); return err })
		both.Go(func() (err error) { now, err = r.weigh(ctx, r.root, p.args); return err })
		if err := both.Wait(); err != nil {
			return err
		}
		s.Rows = append(s.Rows, report.Row{p.name, before, now})
		r.AtMost("growth of "+p.name+" without texts, %", 100*float64(now-before)/float64(before), 1)
	}
	return nil
}

// weigh runs the wasmc of a checkout.
func (r *run) weigh(ctx context.Context, checkout string, args []string) (bytes int64, _ error) {
	site, err := os.MkdirTemp(r.dir, "site")
	if err != nil {
		return 0, err
	}
	wasmc := []string{"run", "./codegen/wasmc", "-o", site, "-quality", fmt.Sprint(r.quality)}
	if _, err := child.Run(ctx, checkout, "go", slices.Concat(wasmc, args)...); err != nil {
		return 0, err
	}
	packed, err := os.Stat(filepath.Join(site, wasm.Program+".br"))
	if err != nil {
		return 0, err
	}
	return packed.Size(), nil
}

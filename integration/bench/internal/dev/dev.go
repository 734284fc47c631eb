// Package dev measures how long martinelli dev takes from a saved method to its new answer, and how much CPU time dev and
// build take after an edit.
package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Benchmark changes a method of the template in turns: under martinelli dev, and in a copy that go generate and go build make.
var Benchmark = report.Benchmark{
	Name: "bench dev", Results: "dev.json",
	About: "Measures martinelli dev from a saved method to its new answer, beside go generate and go build; " +
		"three minutes after the first build. It requires Node.js.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(ctx context.Context) error { return measure(ctx, r) }}}
	},
}

func measure(ctx context.Context, r *report.Run) error {
	root, err := report.ModuleRoot()
	if err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "bench-dev")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	bare := filepath.Join(work, "bare")
	watched := filepath.Join(work, "watched")
	for _, dir := range []string{bare, watched} {
		if _, err := child.Run(ctx, root, "go", "run", "./codegen/martinelli", "new", dir); err != nil {
			return err
		}
	}

	d, err := startDev(ctx, watched, r.Progress)
	if err != nil {
		return err
	}
	defer d.stop()

	var byHand, byDev []float64
	for range 1 + report.Plan(r, 9, 2) {
		hand, handErr := timeEdit(bare, func(string) error { return build(ctx, bare) })
		dev, devErr := timeEdit(watched, func(answer string) error { return d.await(ctx, "Sweep", answer) })
		if err := errors.Join(handErr, devErr); err != nil {
			return err
		}

		byHand = append(byHand, hand)
		byDev = append(byDev, dev)
	}

	hand, dev := stats.Median(byHand[1:]), stats.Median(byDev[1:]) // the first round fills the caches
	r.Figure("go generate and go build of a changed method, s", hand)
	r.Figure("dev, from saving it to its new answer, s", dev)
	r.AtMost("dev less one second, over go generate and go build", (dev-1)/hand, 1.3)

	return nil
}

var sweepsAnswer = regexp.MustCompile(`Swept [\w ]+:`)

// timeEdit gives the method an answer that no build has had, and returns the seconds until then has returned.
func timeEdit(dir string, then func(answer string) error) (float64, error) {
	file := filepath.Join(dir, "list", "list.go")
	answer := fmt.Sprintf("Swept %d:", time.Now().UnixNano())
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	if err := os.WriteFile(file, sweepsAnswer.ReplaceAll(text, []byte(answer)), 0o644); err != nil {
		return 0, err
	}

	err = then(answer)
	return time.Since(began).Seconds(), err
}

func build(ctx context.Context, dir string) error {
	if _, err := child.Run(ctx, dir, "go", "generate", "./..."); err != nil {
		return err
	}
	_, err := child.Run(ctx, dir, "go", "build", "-o", "bin/", ".")
	return err
}

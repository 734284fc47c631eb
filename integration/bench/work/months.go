package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// beforeAdvance is the last release without graintest's Advance.
const beforeAdvance = "2d1121a"

//go:embed testdata/idle_test.go
var idleTest []byte

// months compares the processor time of two tests, each with three silos and in a process of its own: a saga that sleeps
// for 30 days beside a daily reminder, and ten idle minutes at an earlier release. They run in turns, and the medians count.
// Both include the start and the stop of the cluster.
func months(ctx context.Context, r *report.Report, short bool, stderr io.Writer) error {
	root, err := releases.Root()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "benchwork")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Fprintln(stderr, "months: compiling both tests")
	idle, err := buildIdle(ctx, root)
	if err != nil {
		return err
	}
	trial := filepath.Join(dir, "trial.test")
	if err := compileTest(ctx, root, "./integration/internal/diary", trial); err != nil {
		return err
	}
	rounds := 5
	if short {
		rounds = 1
	}
	var then, now []float64
	for range rounds {
		a, errIdle := processorTime(ctx, idle, "TestTenIdleMinutes")
		b, errTrial := processorTime(ctx, trial, "TestTrialOfThirtyDays")
		if err := errors.Join(errIdle, errTrial); err != nil {
			return err
		}
		then, now = append(then, a), append(now, b)
	}
	slices.Sort(then)
	slices.Sort(now)
	a, b := then[rounds/2], now[rounds/2]
	r.Sections = append(r.Sections, &report.Section{
		Title: "Simulated time, three silos", Columns: report.Row{"test", "processor time, s"},
		Rows: []report.Row{{"ten idle minutes at " + beforeAdvance, report.Number(a)}, {"a saga of 30 days, with a daily reminder", report.Number(b)}},
	})
	r.AtMost("processor time of 30 days with a saga and a daily reminder / of ten idle minutes at "+beforeAdvance, b/a, 1)
	return nil
}

// buildIdle returns the path of the earlier release's test. It stays in the folder bin, because it compiles for minutes.
func buildIdle(ctx context.Context, root string) (string, error) {
	exe := filepath.Join(root, "bin", fmt.Sprintf("idle-%s-%s.test", beforeAdvance, runtime.Version()))
	if _, err := os.Stat(exe); err == nil {
		return exe, nil
	}
	source, err := os.MkdirTemp("", "release")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := releases.Checkout(ctx, beforeAdvance, 1, source); err != nil {
		return "", err
	}
	dir := filepath.Join(source, "idle")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "idle_test.go"), idleTest, 0o644)); err != nil {
		return "", err
	}
	return exe, compileTest(ctx, source, "./idle", exe)
}

func compileTest(ctx context.Context, module, pkg, exe string) error {
	_, err := child.Run(ctx, module, "go", "test", "-c", "-vet=off", "-buildvcs=false", "-o", exe, pkg)
	return err
}

// processorTime runs one test, and returns its user and system time in seconds.
func processorTime(ctx context.Context, exe, test string) (float64, error) {
	ran, err := child.Run(ctx, "", exe, "-test.v", "-test.run", "^"+test+"$")
	if err == nil && !strings.Contains(ran.Output, "--- PASS: "+test) {
		err = fmt.Errorf("%s has not passed:\n%s", test, ran.Output)
	}
	return ran.CPU.Seconds(), err
}

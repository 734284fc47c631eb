package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

const module = "github.com/martinelli-go/martinelli/"

// runner runs each seed in a process of its own, because exact replay requires one thread and no garbage collection.
type runner struct {
	binary, out string
	flags       string // those that a replay needs too
	twice       bool
	coverage    string // the directory of the counters; empty without --cover
	heaps       *replay.HeapPool
}

// newRunner builds the simulator into scratch, so that a replay does not replace the binary of a search that is running.
func newRunner(ctx context.Context, o options, scratch string) (*runner, error) {
	out, err := filepath.Abs(o.out)
	if err != nil {
		return nil, err
	}

	r := &runner{out: out, twice: o.twice, heaps: new(replay.HeapPool)}
	simulation := "world"
	if o.run.Engine != "" {
		engine, err := plan.EngineNamed(o.run.Engine)
		if err != nil {
			return nil, err
		}

		simulation = engine.Package
		r.flags += " --engine=" + engine.Name
	}

	if o.twice {
		r.flags += " --twice"
	}

	r.binary, err = filepath.Abs(cmp.Or(o.binary, filepath.Join(scratch, "seed.test")))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, err
	}

	flags := []string{"-tags=faults"}
	if o.cover {
		r.coverage = scratch
		r.flags = r.flags + " --cover"
		flags = append(flags, "-cover", "-coverpkg="+module+strings.Join(engines, ","+module))
	}

	if o.overlay != "" {
		flags = append(flags, "-overlay="+o.overlay)
	}

	if o.binary != "" {
		r.flags += " --binary " + r.binary
		if _, err := os.Stat(r.binary); err == nil {
			return r, nil
		}
	}

	progress("building the simulator")
	err = replay.Build(ctx, module+"integration/simulate/internal/"+simulation, r.binary, flags...)
	if errors.Is(err, replay.ErrNotExact) {
		progress("%v\nThe seeds run without exact replay and without slow disks.", err)
		return r, nil
	}

	return r, err
}

// finished is a run that has ended.
type finished struct {
	plan.Run
	plan.Result
	history []byte
	cpu     time.Duration
}

func (f finished) failed() bool { return f.Checker != "" }

// command returns the command that replays the run.
func (r *runner) command(f finished) string {
	args := fmt.Sprint("--seed ", f.Seed, r.flags)
	if f.Schedule != 0 {
		args += fmt.Sprint(" --schedule ", f.Schedule)
	}
	if f.Point != "" {
		args += " --point " + f.Point
	}
	if f.Plant != "" {
		args += " --plant " + f.Plant
	}
	if f.Without != "" {
		args += " --without " + f.Without
	}
	if f.Overrides != "" {
		args += " --set '" + f.Overrides + "'"
	}

	return `make simulate ARGS="` + args + `"`
}

// longestRun is the real time after which a seed counts as endless. A seed usually takes a few seconds.
const longestRun = 5 * time.Minute

// mostMemory is the memory limit of a run, in MiB. No garbage is collected, so it bounds the sum of all allocations. Most seeds need
// less than a tenth of it. Those with long faults, or with regions that replace their files for erasures, need the most.
const mostMemory = 8 << 10

// runOnce returns an error only if the seed could not be tried, or ctx has ended.
func (r *runner) runOnce(ctx context.Context, run plan.Run) (finished, error) {
	f := finished{Run: run}
	request, err := json.Marshal(run)
	if err != nil {
		return f, err
	}

	dir, err := replay.MakeTempDir()
	if err != nil {
		return f, err
	}
	defer os.RemoveAll(dir)

	limited, cancel := context.WithTimeout(ctx, longestRun)
	defer cancel()

	cmd := replay.Command(limited, r.binary, "-test.run=^TestSeed$")
	cmd.Env = append(cmd.Env, plan.RunVariable+"="+string(request), "TMPDIR="+dir, "GOCOVERDIR="+r.coverage, replay.MemoryLimit(mostMemory))
	cmd.Env = append(cmd.Env, plantSetting(run.Plant))
	release := r.heaps.Lend(cmd)
	defer release()

	f.history, err = runWithOutputIn(dir, cmd)
	if cmd.ProcessState == nil || ctx.Err() != nil {
		return f, cmp.Or(ctx.Err(), err)
	}
	if cmd.ProcessState.ExitCode() < 0 && limited.Err() == nil {
		return f, fmt.Errorf("seed %d was ended from outside (%w); if memory is short, lower --jobs", run.Seed, err)
	}

	f.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	f.Result = resultOf(f.history)
	if limited.Err() != nil {
		f.Result = plan.Result{Checker: "termination", Detail: fmt.Sprint("the seed did not end within ", longestRun)}
	}

	return f, nil
}

// runWithOutputIn is cmd.CombinedOutput, through a file in dir. With a pipe, each line of a history would wake this process.
func runWithOutputIn(dir string, cmd *exec.Cmd) ([]byte, error) {
	file, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		return nil, err
	}
	defer file.Close()

	cmd.Stdout = file
	cmd.Stderr = file
	runErr := cmd.Run()

	output, err := os.ReadFile(file.Name())
	return output, cmp.Or(runErr, err)
}

var crashLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// resultOf reads the output of a process. One that has printed no result has failed.
func resultOf(history []byte) (result plan.Result) {
	_, rest, found := bytes.Cut(history, []byte("\n"+plan.ResultPrefix))
	switch {
	case found && json.NewDecoder(bytes.NewReader(rest)).Decode(&result) == nil:
		return result
	case bytes.Contains(history, []byte(replay.OutOfMemory)):
		return plan.Result{Checker: "termination", Detail: replay.OutOfMemory}
	}

	return plan.Result{Checker: "panics", Detail: cmp.Or(string(crashLine.Find(history)), "the process has ended without a result")}
}

// run runs a seed. With --twice, it fails if a repetition has another trace.
func (r *runner) run(ctx context.Context, run plan.Run) (finished, error) {
	first, err := r.runOnce(ctx, run)
	if err != nil || !r.twice {
		return first, err
	}

	second, err := r.runOnce(ctx, run)
	if first.Trace != second.Trace {
		first.Checker, first.Detail = "replay", fmt.Sprintf("two runs have the traces %s and %s", first.Trace, second.Trace)
		first.history = append(first.history, second.history...)
	}

	return first, err
}

func (r *runner) replay(ctx context.Context, run plan.Run) error {
	f, err := r.run(ctx, run)
	fmt.Printf("%s", f.history)
	if err == nil && f.failed() {
		return fmt.Errorf("the checker %q fails: %s", f.Checker, f.Detail)
	}

	return err
}

// announce saves the history of a failure, and says how to replay it.
func (r *runner) announce(f finished, suffix string) error {
	if f.Schedule != 0 { // A search may run a seed several times.
		suffix = fmt.Sprint("-", f.Schedule, suffix)
	}

	file := filepath.Join(r.out, fmt.Sprint(f.Seed, suffix, ".txt"))
	drawn, err := f.Draw()
	progress("seed %d fails the checker %q: %.600s\n  plan:    %v\n  history: %s\n  replay:  %s", f.Seed, f.Checker, f.Detail, drawn, file, r.command(f))

	return errors.Join(err, os.WriteFile(file, f.history, 0o644))
}

package report

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Benchmark is a [Command] that measures its parts one after the other.
type Benchmark struct {
	Name, About, Results string // as in Command
	// Parts returns the parts in their order, and does no work. It is also called with an empty Run, for their names.
	Parts func(*Run) []Part
	// Roles are those of its children. The benchmarks of one program share the names.
	Roles child.Roles
	// Flags declares flags of its own. Most have none.
	Flags func(*flag.FlagSet)
}

// Part is one measurement. If it fails, the others are still measured.
type Part struct {
	// Name is for --only. A part without a name always runs. It may prepare later parts, so its failure ends the run.
	Name string
	// Measure is nil if another part looks for the name in [Run.Only].
	Measure func(context.Context) error
}

// Run is what the parts of a benchmark share. They add their sections and bars to its report.
type Run struct {
	Report
	Short    bool      // only see that it works
	Only     []string  // the names of the chosen parts
	Progress io.Writer // for what is going on
	Root     string    // the module's directory
	Results  string    // for files that stay, and for data that must be on a disk
	Dir      string    // empty when a part begins, and removed when it ends. It may be in memory
	cleanups []func()
}

// Plan chooses between what a full run measures and what a short one does.
func Plan[T any](r *Run, full, short T) T {
	if r.Short {
		return short
	}
	return full
}

// Say writes a line of progress.
func (r *Run) Say(format string, args ...any) { fmt.Fprintf(r.Progress, format+"\n", args...) }

// Cleanup has f called after the last part.
func (r *Run) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

// Measure measures parts, and adds their errors to the failures.
func (r *Run) Measure(ctx context.Context, parts ...Part) {
	for _, p := range parts {
		err := r.measure(ctx, p)
		if err == nil {
			continue
		}

		r.Failures = append(r.Failures, fmt.Errorf("%s is not measured: %w", cmp.Or(p.Name, "it"), err))
		if p.Name == "" || ctx.Err() != nil {
			break
		}
	}

	for _, f := range r.cleanups {
		f()
	}
}

func (r *Run) measure(ctx context.Context, p Part) (err error) {
	r.Root, err = ModuleRoot()
	if err != nil {
		return err
	}

	r.Dir, err = os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}

	if p.Name != "" {
		r.Say("measuring %s", p.Name)
	}
	defer debug.FreeOSMemory() // the next part does not pay for this one's garbage

	return errors.Join(p.Measure(ctx), os.RemoveAll(r.Dir))
}

// Run reads the flags, measures, prints and writes the report, and returns an exit code.
func (b Benchmark) Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	c := Command{Name: b.Name, About: b.About, Results: b.Results, Flags: b.Flags}
	for _, p := range b.Parts(new(Run)) {
		if p.Name != "" {
			c.Parts = append(c.Parts, p.Name)
		}
	}

	c.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *Report {
		r := &Run{Short: short, Only: c.Parts, Progress: stderr, Results: results}
		r.Environment = Machine()
		if nanos, err := Fsync(results).measure(); err == nil { // close to nothing where the file system is memory
			r.Environment += ", a bare fsync " + Nanos(nanos)
		}
		if len(r.Only) > 0 {
			r.Environment += "; parts: " + strings.Join(r.Only, ", ")
		}

		r.Measure(ctx, slices.DeleteFunc(b.Parts(r), func(p Part) bool {
			return p.Measure == nil || p.Name != "" && !slices.Contains(r.Only, p.Name)
		})...)

		return &r.Report
	}

	return c.Run(ctx, args, stdout, stderr)
}

// Program is the benchmarks of one command. The first has the command's name, and runs if the arguments name no other.
// The name of each other one is that of the first, a space and one word.
type Program []Benchmark

// Main is the function main of the command.
func (all Program) Main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := all.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// Run runs the benchmark that the arguments name, or plays a role of one. It returns an exit code.
func (all Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == child.Serve {
		roles := child.Roles{}
		for _, b := range all {
			maps.Copy(roles, b.Roles)
		}
		return roles.Run(ctx, args[1:], stdin, stdout, stderr)
	}

	first := all[0]
	for _, b := range all[1:] {
		if len(args) > 0 && b.Name == first.Name+" "+args[0] {
			return b.Run(ctx, args[1:], stdout, stderr)
		}
		first.About += fmt.Sprintf("\n  %-20s %s", b.Name, b.About)
	}

	return first.Run(ctx, args, stdout, stderr)
}

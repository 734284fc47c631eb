package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
)

// testCommand is "martinelli test". It builds each package's tests with a Go runtime that is patched for exact replay (see
// doc.go), and runs them once to learn which of them call graintest.Explore. test_seeds.go then runs each of those tests with
// many random seeds.
type testCommand struct {
	packages []string
	pattern  string
	seed     int // negative for all
	seeds    int // zero for the number that the test asks for
	parallel int
	memory   int // MiB
	timeout  time.Duration
}

const defaultSeedTimeout = 5 * time.Minute

func (c *testCommand) parse(flags *flag.FlagSet, args []string) error {
	flags.StringVar(&c.pattern, "run", "", "")
	flags.IntVar(&c.seed, "seed", -1, "")
	flags.IntVar(&c.seeds, "seeds", 0, "")
	flags.IntVar(&c.parallel, "parallel", min(runtime.GOMAXPROCS(0), 4), "")
	flags.IntVar(&c.memory, "memory", replay.DefaultMemory, "")
	flags.DurationVar(&c.timeout, "timeout", defaultSeedTimeout, "")

	for { // flags may follow packages, as with go test
		if err := flags.Parse(args); err != nil {
			return err
		}
		if flags.NArg() == 0 {
			break
		}

		c.packages, args = append(c.packages, flags.Arg(0)), flags.Args()[1:]
	}

	if len(c.packages) == 0 {
		c.packages = []string{"./..."}
	}

	switch {
	case c.seed < -1 || c.seeds < 0:
		return errors.New("--seed and --seeds must not be negative")
	case c.seed >= 0 && c.seeds > 0:
		return errors.New("use either --seed or --seeds")
	case c.parallel <= 0 || c.memory <= 0 || c.timeout <= 0:
		return errors.New("--parallel, --memory and --timeout must be positive")
	}

	return nil
}

// testPackage is a package whose tests import graintest.
type testPackage struct {
	path, dir      string
	binary         string // in a temporary directory, which the seeds use too
	hasExactReplay bool
}

func (c *testCommand) run(ctx context.Context, out io.Writer) error {
	packages, err := c.findPackages(ctx, out)
	if err != nil {
		return err
	}

	temp, err := replay.MakeTempDir()
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)

	var failures []error
	explored := 0
	for _, p := range packages {
		p.binary = filepath.Join(temp, executable("test", runtime.GOOS))
		if err := p.build(ctx, out); err != nil {
			return err
		}

		tests, err := c.findTests(ctx, p, out)
		failures = append(failures, err)
		for _, name := range slices.Sorted(maps.Keys(tests)) {
			s := seedSearch{options: c, pkg: p, test: name, out: out}
			failures = append(failures, s.run(ctx, tests[name]))
			explored++
		}

		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
	}

	if explored == 0 {
		failures = append(failures, errors.New("none of the selected tests calls graintest.Explore"))
	}

	return errors.Join(failures...)
}

func (c *testCommand) findPackages(ctx context.Context, out io.Writer) (packages []testPackage, _ error) {
	const format = `{{range .Deps}}{{$.ImportPath}} {{$.Dir}}` + "\t{{.}}\n{{end}}"
	listed, err := project{out: out}.goOutput(ctx, append([]string{"list", "-test", "-f", format}, c.packages...)...)
	for line := range strings.Lines(listed) {
		importer, dependency, _ := strings.Cut(line, "\t")
		path, dir, isTest := strings.Cut(importer, ".test ")

		// A dependency that is recompiled for the test has a suffix after a space.
		if isTest && strings.Fields(dependency)[0] == framework+"/grains/graintest" {
			packages = append(packages, testPackage{path: path, dir: dir})
		}
	}

	if err != nil {
		return nil, fmt.Errorf("cannot list the packages %s: %w", strings.Join(c.packages, " "), errors.Unwrap(err))
	}

	return packages, nil
}

func (p *testPackage) build(ctx context.Context, out io.Writer) error {
	fmt.Fprintf(out, "building %s...\n", p.path)
	err := replay.Build(ctx, p.path, p.binary)
	p.hasExactReplay = err == nil

	if errors.Is(err, replay.ErrNotExact) {
		fmt.Fprintln(out, "warning:", err)
		return nil
	}

	return err
}

// findTests returns the tests that call Explore, with their numbers of seeds. Only running a test can tell that, so
// the other tests run here as they do under go test.
func (c *testCommand) findTests(ctx context.Context, p testPackage, out io.Writer) (map[string]int, error) {
	fmt.Fprintln(out, "running its tests to find those that explore...")
	cmd := exec.CommandContext(ctx, p.binary, "-test.run="+c.pattern, "-test.timeout=10m", "-test.paniconexit0")
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), replay.SeedVariable+"="+replay.ListOnly) // Explore then only prints its test and its number of seeds
	output, err := cmd.CombinedOutput()
	tests, rest := cutSeedRequests(string(output))
	if err != nil {
		fmt.Fprintln(out, rest)
		return tests, fmt.Errorf("the tests of %s failed outside graintest.Explore: %w", p.path, err)
	}

	return tests, nil
}

// cutSeedRequests splits a test binary's output into the largest number of seeds that each test has requested, and all other
// lines.
func cutSeedRequests(output string) (tests map[string]int, rest string) {
	tests = map[string]int{}
	var others strings.Builder
	for line := range strings.Lines(output) {
		var name string
		var seeds int
		if _, err := fmt.Sscanf(line, replay.Announcement, &name, &seeds); err == nil {
			tests[name] = max(tests[name], seeds)
		} else {
			others.WriteString(line)
		}
	}

	return tests, strings.TrimSpace(others.String())
}

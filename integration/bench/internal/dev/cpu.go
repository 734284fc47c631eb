package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// baseRelease is release 0.4, over which the bars require a gain.
const baseRelease = "2c29b50"

// CPU makes the same edits in the same application, once with baseRelease and once with this checkout.
var CPU = report.Benchmark{
	Name: "bench dev-cpu", Results: "dev-cpu.json",
	About: "Measures the CPU time of a new method under martinelli dev, and of a second build, beside release 0.4; " +
		"five minutes after the first build. It requires Linux and Node.js.",
	Parts: func(r *report.Run) []report.Part {
		c := &comparison{Run: r}
		return []report.Part{{Measure: c.prepare}, {Name: "release", Measure: c.release}, {Name: "checkout", Measure: c.checkout}, {Measure: c.compare}}
	},
}

// comparison is one run of CPU.
type comparison struct {
	*report.Run
	released string // the directory with the release's files
	old, new *costs // nil until they are measured
}

// costs are in seconds.
type costs struct{ method, answer, build float64 }

// prepare makes this process count the CPU time of all its descendants, and finds the release's source.
func (c *comparison) prepare(ctx context.Context) (err error) {
	if err := adoptOrphans(); err != nil {
		return err
	}

	c.released, err = releases.Source(ctx, baseRelease)
	return err
}

func (c *comparison) release(ctx context.Context) (err error) {
	c.old, err = c.measure(ctx, "release 0.4", c.released)
	return err
}

func (c *comparison) checkout(ctx context.Context) (err error) {
	c.new, err = c.measure(ctx, "this checkout", c.Root)
	return err
}

func (c *comparison) compare(context.Context) error {
	if c.old != nil && c.new != nil {
		c.AtMost("a new method under dev, CPU time over that of release 0.4", c.new.method/c.old.method, 0.65)
		c.Figure("a second build, CPU time over that of release 0.4 (goal: 0.3)", c.new.build/c.old.build)
	}
	return nil
}

// measure makes an application from the release's template, which uses the Martinelli in a directory.
func (c *comparison) measure(ctx context.Context, name, martinelli string) (*costs, error) {
	app := filepath.Join(c.Dir, "shop")
	if _, err := child.Run(ctx, c.released, "go", "run", "./codegen/martinelli", "new", app); err != nil {
		return nil, err
	}

	for _, args := range [][]string{{"mod", "edit", "-replace", "github.com/martinelli-go/martinelli=" + martinelli}, {"mod", "tidy"}} {
		if _, err := child.Run(ctx, app, "go", args...); err != nil {
			return nil, err
		}
	}

	var cost costs
	var err error
	cost.method, cost.answer, err = c.addMethods(ctx, app)
	if err != nil {
		return nil, err
	}

	cost.build, err = c.buildTwice(ctx, app)
	if err != nil {
		return nil, err
	}

	c.Figure(name+": a new method under dev, CPU s", cost.method)
	c.Figure(name+": from saving it to its answer, s (goal: 2)", cost.answer)
	c.Figure(name+": a second build, CPU s", cost.build)

	return &cost, nil
}

// addMethods returns the medians of the CPU time that a new method causes under dev, and of the time until it answers.
func (c *comparison) addMethods(ctx context.Context, app string) (cpu, answer float64, err error) {
	d, err := startDev(ctx, app, c.Progress)
	if err != nil {
		return 0, 0, err
	}
	defer d.stop()

	before, err := awaitRest(ctx)
	if err != nil {
		return 0, 0, err
	}

	var cpus, answers []float64
	for range report.Plan(c.Run, 3, 1) {
		began := time.Now()
		method := fmt.Sprint("Method", began.UnixNano()) // no build has had it
		if err := addMethod(app, method); err != nil {
			return 0, 0, err
		}
		if err := d.await(ctx, method, "from "+method); err != nil {
			return 0, 0, err
		}

		answers = append(answers, time.Since(began).Seconds())
		after, err := awaitRest(ctx)
		if err != nil {
			return 0, 0, err
		}

		c.Say("a new method took %v of CPU time", after-before)
		cpus = append(cpus, (after - before).Seconds())
		before = after
	}

	return stats.Median(cpus), stats.Median(answers), nil
}

// addMethod gives the template's grain a method, and a rule that allows its calls.
func addMethod(app, name string) error {
	signature := name + "(ctx context.Context) (string, error)"
	implementation := fmt.Sprintf("func (j *janitor) %s { return %q, nil }\n\n", signature, "from "+name)
	return errors.Join(
		insert(filepath.Join(app, "list", "list.go"), map[string]string{
			"\t// Sweep removes":      "\t" + signature + "\n",
			"func (j *janitor) Sweep": implementation,
		}),
		insert(filepath.Join(app, "list", "rules.go"),
			map[string]string{"rules.Call(GetJanitor, Janitor.Sweep": "rules.Call(GetJanitor, Janitor." + name + ", member), "}),
	)
}

// insert puts each value before its key in a file.
func insert(file string, additions map[string]string) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	text := string(content)
	for place, addition := range additions {
		if !strings.Contains(text, place) {
			return fmt.Errorf("%s lacks %q", file, place)
		}
		text = strings.Replace(text, place, addition+place, 1)
	}

	return os.WriteFile(file, []byte(text), 0o644)
}

// buildTwice returns the CPU time of a build after a method's body has got another line.
func (c *comparison) buildTwice(ctx context.Context, app string) (float64, error) {
	build := func() (time.Duration, error) {
		c.Say("building")
		if _, err := child.Run(ctx, app, "go", "tool", "martinelli", "build"); err != nil {
			return 0, err
		}
		return awaitRest(ctx)
	}

	before, err := build()
	if err != nil {
		return 0, err
	}

	line := fmt.Sprintf("\tfmt.Println(%d)\n", time.Now().UnixNano())
	if err := insert(filepath.Join(app, "list", "list.go"), map[string]string{"\tdone, err := Done.On(j)": line}); err != nil {
		return 0, err
	}

	after, err := build()
	return (after - before).Seconds(), err
}

// awaitRest waits for a second in which no descendant of this process starts or ends, and all are nearly idle. It returns the CPU
// time of all descendants so far.
func awaitRest(ctx context.Context) (time.Duration, error) {
	const idle = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()

	for last := descendants(); ; {
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("the processes have not come to rest: %w", ctx.Err())
		case <-time.After(time.Second):
		}

		now := descendants()
		if now.count == last.count && (now.cpu-last.cpu).Abs() <= idle {
			return now.cpu, nil
		}

		last = now
	}
}

// tree describes the descendants of this process. cpu includes those that have ended.
type tree struct {
	count int
	cpu   time.Duration
}

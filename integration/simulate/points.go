package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// pointCall matches a call of faults.Probe or faults.Pause. Some engines import that package as mutations.
var pointCall = regexp.MustCompile(`(?m)^\s*(?:faults|mutations)\.(?:Probe|Pause)\((.*)\)`)

// pointName is the only argument that such a call may have. A literal costs nothing in a production build.
var pointName = regexp.MustCompile(`^"([a-z]+/[a-z-]+)"$`)

// listPoints returns the sorted names of all points in the product's source. A run can only tell those that it has reached.
func listPoints() ([]string, error) {
	root, err := moduleDir()
	if err != nil {
		return nil, err
	}

	return pointsIn(os.DirFS(root), "actor", "cluster", "crdt", "grains", "txn")
}

// pointsOfEngine returns the points that the simulator of one engine can reach, or all of them if name is empty.
func pointsOfEngine(name string) ([]string, error) {
	points, err := listPoints()
	if err != nil || name == "" {
		return points, err
	}

	engine, err := plan.EngineNamed(name)
	isOutside := func(point string) bool {
		return !slices.ContainsFunc(engine.Points, func(prefix string) bool { return strings.HasPrefix(point, prefix) })
	}

	return slices.DeleteFunc(points, isOutside), err
}

func moduleDir() (string, error) {
	dir, err := exec.Command("go", "list", "-m", "-f={{.Dir}}", strings.TrimSuffix(module, "/")).Output()
	if err != nil {
		return "", fmt.Errorf("find the module's directory: %w", err)
	}

	return strings.TrimSpace(string(dir)), nil
}

func pointsIn(source fs.FS, dirs ...string) (names []string, _ error) {
	visit := func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{"testdata", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go"):
			return nil
		}

		text, err := fs.ReadFile(source, file)
		for _, call := range pointCall.FindAllSubmatch(text, -1) {
			name := pointName.FindSubmatch(call[1])
			if name == nil || slices.Contains(names, string(name[1])) {
				return fmt.Errorf(`%s: the point %s needs a literal name of its own, such as "variables/handover-refused"`, file, call[1])
			}
			names = append(names, string(name[1]))
		}
		return err
	}

	for _, dir := range dirs {
		if err := fs.WalkDir(source, dir, visit); err != nil {
			return nil, err
		}
	}
	slices.Sort(names)
	return names, nil
}

// pointCoverage records which runs of a search have reached which points.
type pointCoverage struct {
	mu     sync.Mutex
	runs   int
	points map[string]*pointCount
}

type pointCount struct {
	runs, times int
	seeds       []uint64 // of the runs that have reached the point and passed
	revisits    int
}

func newPointCoverage() *pointCoverage { return &pointCoverage{points: map[string]*pointCount{}} }

func (c *pointCoverage) add(f finished) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.runs++
	for name, times := range f.Points {
		count := cmp.Or(c.points[name], &pointCount{})
		c.points[name] = count

		count.runs++
		count.times += times
		if !f.failed() {
			count.seeds = append(count.seeds, f.Seed)
		}
	}
}

// isSeldom reports whether at most one run in ten has reached a point. c.mu is held.
func (c *pointCoverage) isSeldom(count *pointCount) bool { return 10*count.runs <= c.runs }

// nextRevisit chooses the seldom reached point that has had the least attention, and a seed that has reached it.
func (c *pointCoverage) nextRevisit() (point string, seed uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var candidates []string
	for name, count := range c.points {
		if c.isSeldom(count) && len(count.seeds) > 0 {
			candidates = append(candidates, name)
		}
	}
	if len(candidates) == 0 {
		return "", 0, false
	}

	attention := func(name string) int { return c.points[name].runs + c.points[name].revisits }
	point = slices.MinFunc(candidates, func(a, b string) int {
		return cmp.Or(cmp.Compare(attention(a), attention(b)), cmp.Compare(a, b))
	})

	count := c.points[point]
	seed = count.seeds[count.revisits%len(count.seeds)]
	count.revisits++
	return point, seed, true
}

// report lists those of all points that were reached seldom or never, the rarest first.
func (c *pointCoverage) report(all []string, results *report.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()

	countOf := func(name string) *pointCount { return cmp.Or(c.points[name], &pointCount{}) }
	rarestFirst := slices.SortedStableFunc(slices.Values(all), func(a, b string) int {
		return cmp.Compare(countOf(a).runs, countOf(b).runs)
	})

	table := results.Section("points that at most one run in ten has reached", report.Row{"point", "runs", "times", "revisits"})
	reached := 0
	for _, name := range rarestFirst {
		count := countOf(name)
		reached += min(count.runs, 1)
		if c.isSeldom(count) {
			table.Rows = append(table.Rows, report.Row{name, count.runs, count.times, count.revisits})
		}
	}

	results.Figure("points", float64(len(all)))
	results.Figure("points that were reached", float64(reached))
}

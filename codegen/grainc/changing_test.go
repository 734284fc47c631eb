package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// changeTable is the table of the manual: cells by row and column.
type changeTable map[string]map[string]string

func readChangeTable(t *testing.T) changeTable {
	_, text, found := strings.Cut(read(t, "../../docs/changing.md"), "\n| change | ")
	require.True(t, found, "docs/changing.md has no table of changes")
	text, _, _ = strings.Cut(text, "\n\n")
	lines := strings.Split(text, "\n")
	cells := func(line string) []string { return strings.Split(strings.Trim(line, "| "), " | ") }
	table := changeTable{}
	heads := cells(lines[0])
	for _, line := range lines[2:] {
		row := cells(line)
		require.Len(t, row, 1+len(heads), line)
		table[row[0]] = map[string]string{}

		for n, head := range heads {
			table[row[0]][head] = row[n+1]
		}
	}

	return table
}

// cell returns what the table says of an edit of a sort; "" for nothing.
func (c changeTable) cell(e edit, sort string) string {
	for column, sorts := range columns {
		if slices.Contains(sorts, sort) {
			return c[e.rowName()][column]
		}
	}

	return ""
}

// apply edits a thing of an app, and returns nil if the edit does not fit.
func (c changeTable) apply(d drawer, t *thing, e edit, careful bool) *draft {
	one := &draft{drawer: d, t: t, careful: careful, cell: c.cell(e, t.sort)}
	if one.cell == cellNone || !e.apply(one) {
		return nil
	}
	return one
}

// history is a package through its builds.
type history struct {
	dir    string
	builds []*build
}

func (h *history) head() *app { return h.builds[len(h.builds)-1].app }

// trial is one run of grainc on a package.
type trial struct {
	*history
	app   *app
	edits []string
	// promised says that the manual allows it.
	promised bool
	// before are the builds before it. Build is nil if grainc has refused it, and said why.
	before []*build
	build  *build
	said   []string
	// lock is the lock file that the package gets back if the trial is refused; "" if it still has it.
	lock string
}

func (tr *trial) String() string {
	text := fmt.Sprintf("%s: %s\n%s", filepath.Base(tr.dir), strings.Join(tr.edits, "; "), strings.Join(tr.said, "\n"))
	if len(tr.before) > 0 {
		text += "\n--- before\n" + tr.before[len(tr.before)-1].source()
	}
	return text + "\n--- after\n" + tr.app.source()
}

// lab is a module with many packages. Each run of grainc takes a step in all of them.
type lab struct {
	t         *testing.T
	dir       string
	histories int
	builds    []*build
}

func newLab(t *testing.T) *lab {
	dir, _ := scratch(t)
	return &lab{t: t, dir: dir}
}

// begin makes the first builds.
func (l *lab) begin(apps []*app) (all []*history) {
	var trials []*trial
	for _, a := range apps {
		l.histories++
		h := &history{dir: filepath.Join(l.dir, fmt.Sprint("p", l.histories))}
		all = append(all, h)
		trials = append(trials, &trial{history: h, app: a})
	}

	l.run(trials, nil)
	for _, tr := range trials {
		require.NotNil(l.t, tr.build, "%s", tr)
	}

	return all
}

// generator generates a trial's package once more, without writing it. It returns nil if grainc refuses.
type generator func(r *result) *build

// run runs grainc. Before it writes a package's files, also may generate that package in other ways.
func (l *lab) run(trials []*trial, also func(*trial, generator)) {
	byDir := map[string]*trial{}
	var patterns []string
	for _, tr := range trials {
		write(l.t, tr.app.source(), tr.dir, "app.go")
		byDir[filepath.Base(tr.dir)], patterns = tr, append(patterns, "./"+filepath.Base(tr.dir))
	}

	program, err := load.Load(l.t.Context(), l.dir, patterns)
	require.NoError(l.t, err)
	require.Len(l.t, program.Targets, len(trials))

	for _, p := range program.Targets {
		tr := byDir[filepath.Base(p.Path)]
		generate := func(r *result) *build {
			require.NoError(l.t, r.add(program, p, l.dir))
			if len(r.problems) > 0 {
				return nil
			}

			var code []byte
			if at := slices.IndexFunc(r.files, func(f file) bool { return filepath.Base(f.name) == load.GeneratedFile }); at >= 0 {
				code = r.files[at].text
			}

			l.builds = append(l.builds, newBuild(l.t, tr.app, code))
			return l.builds[len(l.builds)-1]
		}

		r := &result{}
		tr.before, tr.build = slices.Clone(tr.builds), generate(r)
		tr.said = r.problems

		if also != nil {
			also(tr, generate)
		}

		if tr.build == nil {
			continue
		}

		for _, f := range r.files {
			require.NoError(l.t, f.write())
		}

		tr.app.settle()
		tr.builds = append(tr.builds, tr.build)
	}
}

// verify fails the test unless an accepted build and each one before it read each other's data, and a silo says so too.
func (o *oracle) verify(t *testing.T, tr *trial) {
	for n, old := range tr.before {
		for _, v := range o.violations(old, tr.build) {
			assert.Fail(t, "an accepted edit harms stored data", "against build %d: %s\n%s", n, v.text, tr)
		}

		for _, d := range o.differences(old, tr.build) {
			declared := (d.Class == "lacks" || d.Class == "unconverted") && len(tr.app.givenUp) > 0
			assert.True(t, declared, "a silo would refuse an accepted edit, against build %d: %s\n%s", n, d.Text, tr)
		}

		for _, d := range o.differences(tr.build, old) {
			assert.NotEqual(t, "misreads", d.Class, "a silo could not go back to build %d: %s\n%s", n, d.Text, tr)
		}
	}
}

// ways are what grainc's message says for each cell.
var ways = map[string]string{
	"`was`": "//grain:was ", "`kind`": "//grain:kind ", "`dropped`": "//grain:dropped ", cellMigrate: "//grain:migrate ", cellMove: `dataflow\.Move`,
	cellRefused: "another (name|interface)|keep the (order|width)|keep its declaration",
}

// Each cell of the manual's table is true. The bare edit is accepted only if the cell says so. If not, grainc names the cell's
// way, and accepts the edit that goes that way. Both builds then read each other's data.
func TestTableOfChanges(t *testing.T) {
	t.Parallel()

	type cellCase struct {
		name, cell          string
		base, bare, careful *app
	}

	table := readChangeTable(t)
	r := rand.New(rand.NewPCG(1, 1))
	var cases []cellCase
	var bases []*app
	for _, row := range slices.Sorted(maps.Keys(table)) {
		for _, column := range slices.Sorted(maps.Keys(table[row])) {
			cell := table[row][column]
			before := len(cases)
			if cell == cellNone {
				continue
			}

			require.True(t, cell == cellAllowed || ways[cell] != "", "%s, %s: no case for the cell %q", row, column, cell)
			for _, e := range edits {
				for _, sort := range columns[column] {
					if e.rowName() != row {
						continue
					}

					if base, bare, careful := table.example(r, e, sort); base != nil {
						cases = append(cases, cellCase{e.name + ", " + sort, cell, base, bare, careful})
						bases = append(bases, base)
					}
				}
			}

			require.Greater(t, len(cases), before, "%s, %s: no case for this cell", row, column)
		}
	}

	l := newLab(t)
	var bare, careful []*trial
	for n, h := range l.begin(bases) {
		bare = append(bare, &trial{history: h, app: cases[n].bare, edits: []string{cases[n].name}})
	}

	l.run(bare, nil)
	for n, tr := range bare {
		if c := cases[n]; assert.Equal(t, c.cell == cellAllowed, tr.build != nil, "the cell says %s\n%s", c.cell, tr) && tr.build == nil {
			said := strings.Join(tr.said, "\n")
			assert.Regexp(t, ways[c.cell], said, "%s", tr)
			if c.cell == cellRefused && !strings.Contains(said, " is gone") {
				assert.NotRegexp(t, `//grain:|dataflow\.Move`, said, "the cell names no way\n%s", tr)
			}

			careful = append(careful, &trial{history: tr.history, app: c.careful, edits: []string{c.name, c.cell}})
		}
	}

	l.run(careful, nil)
	for _, tr := range careful {
		assert.NotNil(t, tr.build, "the cell's way is refused\n%s", tr)
	}

	o := newOracle(t, 1, l.builds)
	for _, tr := range slices.Concat(bare, careful) {
		if tr.build != nil {
			o.verify(t, tr)
		}
	}

	t.Logf("%d cases, %d values read", len(cases), o.reads)
}

// example returns an app with one thing that holds a struct, and the app after an edit: bare, and by the cell's way.
func (c changeTable) example(r *rand.Rand, e edit, sort string) (base, bare, careful *app) {
	for range 1000 {
		base = randomApp(r, sort)
		t := base.things[0]
		if len(base.reach(t.slots, nil)) == 0 || sort == variableSort && t.form != "Set[%s]" {
			continue
		}

		base.settle()
		bare = base.clone()
		careful = base.clone()
		d := c.apply(drawer{app: careful, r: r}, careful.things[0], e, true)
		if d == nil || c.apply(drawer{app: bare, r: r}, bare.things[0], e, false) == nil {
			continue
		}

		if d.cell == cellMove {
			if t.key.text(t.id) != "" {
				continue
			}
			careful.more = fmt.Sprintf("var move = dataflow.Move(`move`, %s, %s, func(%s) (v %s) { return v })",
				t.now, d.t.now, careful.text(t.slots[0].typ), careful.text(d.t.slots[0].typ))
		}

		return base, bare, careful
	}

	return nil, nil, nil
}

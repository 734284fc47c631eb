package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// A guard is a check of grainc: what it says, and the edits of a sort that lead to it. All but the last are careful.
type guard struct {
	says, sort string
	edits      []string
}

var guards = []guard{
	{`field \S+ is gone`, savedState, []string{"remove a field"}},
	{`field \S+ is gone`, callSort, []string{"change its sort", "rename a field"}},
	{`state \S+ is gone`, txnState, []string{"rename it in Go"}},
	{`method \S+ is gone`, callSort, []string{"rename it in Go"}},
	{`subscription \S+ is gone`, subscription, []string{"rename it in Go"}},
	{`variable \S+ is gone`, variableSort, []string{"change its name in quotes"}},
	{`stream \S+ is gone`, streamSort, []string{"change its name in quotes"}},
	{`process \S+ is gone`, processSort, []string{"change its name in quotes"}},
	{`saga \S+ is gone`, sagaSort, []string{"change its name in quotes"}},
	{`signal \S+ is gone`, signalSort, []string{"remove it"}},
	{`kind \S+ is gone`, journalSort, []string{"rename the grain's interface"}},
	{`are now of the kind`, callSort, []string{"rename the package"}},
	{`variable \S+ its value was`, variableSort, []string{"change its sort"}},
	{`stream \S+ its event was`, streamSort, []string{"change the whole type"}},
	{`the stream of \S+ was`, subscription, []string{"subscribe to another stream"}},
	{`had an integer of`, variableSort, []string{"narrow an integer"}},
	{`had (no key|keys of type .*) and now has`, variableSort, []string{"change the key's type"}},
	{`had the fields`, savedState, []string{"reorder the key"}},
	{`took \(.*\) and now takes`, callSort, []string{"reorder arguments"}},
	{`the migration from \S+ is gone`, txnState, []string{"change the whole type", "remove a migration"}},
	{`from or to a text or bytes`, streamSort, []string{"migrate events that are text"}},
}

var (
	editSeed  = flag.Uint64("edits.seed", 0, "the seed of TestRandomEdits; 0 takes a new one")
	editCount = flag.Int("edits", 200, "how many random edits TestRandomEdits makes, beside those that provoke each check")
)

// editRounds is how often each package is edited.
const editRounds = 5

// editRun is one run of TestRandomEdits.
type editRun struct {
	*lab
	r      *rand.Rand
	table  changeTable
	trials []*trial
	// unguarded are refused edits that get through without one check, by what it says. Unlocked were generated without their lock file.
	unguarded map[string][]*trial
	unlocked  []*trial
}

// Each random edit is refused, or all builds of its package read each other's data. What the manual allows is accepted.
// Without any one of its checks, grainc accepts an edit that fails this test. Without the lock file, a silo finds what misreads.
func TestRandomEdits(t *testing.T) {
	t.Parallel()

	seed := *editSeed
	if seed == 0 {
		seed = rand.Uint64()
	}

	t.Logf("to repeat this: go test ./codegen/grainc -run TestRandomEdits -edits %d -edits.seed %d", *editCount, seed)
	run := &editRun{lab: newLab(t), r: rand.New(rand.NewPCG(seed, 0)), table: readChangeTable(t), unguarded: map[string][]*trial{}}
	run.edit()

	o := newOracle(t, seed, run.builds)
	for _, tr := range run.trials {
		assert.False(t, tr.promised && tr.build == nil, "an edit that the manual allows is refused\n%s", tr)
		if tr.build != nil {
			o.verify(t, tr)
		}

		if t.Failed() && !testing.Verbose() {
			return
		}
	}

	for _, g := range guards {
		assert.True(t, slices.ContainsFunc(run.unguarded[g.says+g.sort], func(tr *trial) bool {
			return slices.ContainsFunc(tr.before, func(old *build) bool { return len(o.violations(old, tr.build)) > 0 })
		}), "nothing goes wrong with a %s without the check %q, in %d edits", g.sort, g.says, len(run.unguarded[g.says+g.sort]))
	}

	misread := 0
	for _, tr := range run.unlocked {
		misread += o.verifyUnlocked(t, tr)
	}

	assert.Positive(t, misread, "no build without its lock file has misread anything")
	t.Logf("%s\n%d values read; %d builds without a lock file misread %d things, and a silo finds all", run.counts(), o.reads, len(run.unlocked), misread)
}

// verifyUnlocked fails the test unless a silo finds what a build without its lock file misreads. It returns how many things that
// is.
func (o *oracle) verifyUnlocked(t *testing.T, tr *trial) (misread int) {
	old := tr.before[len(tr.before)-1]
	found := o.differences(old, tr.build)
	for _, v := range o.violations(old, tr.build) {
		// A schema has no subscriptions, and no types of methods that are not durable. A build that reads only the way back of a
		// migration looks like an earlier one.
		if later := tr.app.thing(v.thing.id); v.orphaned || v.thing.sort == subscription || later != nil && (later.plain || len(later.steps) > 0) {
			continue
		}

		misread++
		back := o.goesBack(tr, v.thing)
		assert.True(t, slices.ContainsFunc(found, func(d schemaDifference) bool {
			return d.Kind == v.kind && (d.Class != "lacks" || back)
		}), "a silo would start, though %s\n%s", v.text, tr)
	}

	return misread
}

// goesBack says that a build keeps a thing where an earlier one kept its dropped namesake. No schema tells that from a rollback.
// A silo must allow it, and say what the build lacks.
func (o *oracle) goesBack(tr *trial, stored *thing) bool {
	now := tr.build.thing(stored.id)
	return now != nil && slices.ContainsFunc(tr.before, func(b *build) bool {
		return slices.ContainsFunc(b.things, func(dropped *thing) bool {
			return dropped.id != now.id && dropped.now == now.now && o.address(b, dropped) == o.address(tr.build, now)
		})
	})
}

// edit takes all packages through their edits: random ones, and three packages for each check.
func (run *editRun) edit() {
	var apps []*app
	var scripts [][]*trial
	for _, g := range guards {
		for range 3 {
			base, script := run.provoke(g)
			apps = append(apps, base)
			scripts = append(scripts, script)
		}
	}

	for range (*editCount + editRounds - 1) / editRounds {
		sort := pick(run.r, allSorts)
		apps = append(apps, randomApp(run.r, sort, sort, pick(run.r, allSorts), pick(run.r, allSorts[:5])))
	}

	histories := run.begin(apps)
	for round := range editRounds {
		var trials []*trial
		provokes := map[*trial]guard{}
		for n, h := range histories {
			var tr *trial
			switch {
			case n >= len(scripts):
				tr = run.randomTrial(h, round == 0 && n%5 == 0)
			case round < len(scripts[n]):
				tr = scripts[n][round]
				provokes[tr] = guards[n/3]
			default:
				continue
			}

			tr.history, trials = h, append(trials, tr)
		}

		run.run(trials, func(tr *trial, generate generator) {
			if g, provoked := provokes[tr]; provoked {
				run.withoutGuard(tr, generate, g)
			}

			run.withoutLock(tr, generate)
			if tr.build == nil && tr.lock != "" { // a file of format 1 cannot check all edits that follow
				write(run.t, tr.lock, tr.dir, lock.Name)
			}
		})

		run.trials = append(run.trials, trials...)
	}
}

// provoke returns a random app, and random edits that lead to a check.
func (run *editRun) provoke(g guard) (base *app, script []*trial) {
	for len(script) < len(g.edits) {
		base = randomApp(run.r, g.sort)
		script = nil
		if t := base.things[0]; g.edits[0] == "reorder arguments" && len(t.slots) == 2 {
			t.slots[1].typ = t.slots[0].typ // or the types would give it away
		}
		if key := base.keyOf(base.things[0]); key.parts != nil {
			key.parts[1].typ = key.parts[0].typ
		}

		a := base
		for n, name := range g.edits {
			a = a.clone()
			a.settle()
			e := edits[slices.IndexFunc(edits, func(e edit) bool { return e.name == name })]
			if run.table.apply(drawer{app: a, r: run.r}, a.things[0], e, n < len(g.edits)-1) == nil {
				break
			}

			script = append(script, &trial{app: a, edits: []string{name + " (for a check)"}})
		}
	}

	return base, script
}

// knownToFormat1 are the sorts that a lock file of format 1 has.
var knownToFormat1 = []string{txnState, savedState, journalSort, callSort, sagaSort, signalSort, latticeField}

// randomTrial makes one to three edits.
func (run *editRun) randomTrial(h *history, format1 bool) *trial {
	tr := &trial{app: h.head().clone(), promised: true}
	count := pick(run.r, []int{1, 1, 1, 2, 3})
	if run.r.IntN(2) == 0 || h.head().untidy {
		tr.app.tidy()
	}

	editable := func(t *thing) bool { return !format1 || slices.Contains(knownToFormat1, t.sort) }
	if !slices.ContainsFunc(tr.app.things, editable) {
		(&drawer{app: tr.app, r: run.r}).addThing(pick(run.r, allSorts))
		tr.edits = []string{"add one"}
		count = 0
	}

	for len(tr.edits) < count && slices.ContainsFunc(tr.app.things, editable) {
		e := pick(run.r, edits)
		careful := run.r.IntN(5) < 3
		if e.alone && len(tr.edits) > 0 || format1 && e.since2 {
			continue
		}

		// Some edits fit few things, so each is tried on all.
		for _, n := range run.r.Perm(len(tr.app.things)) {
			a := tr.app.clone()
			if !editable(a.things[n]) {
				continue
			}

			d := run.table.apply(drawer{a, run.r, len(tr.edits) == 0}, a.things[n], e, careful)
			if d == nil {
				continue
			}

			tr.app = a
			tr.promised = tr.promised && d.careful && !d.mayBeRefused
			tr.edits = append(tr.edits, e.name+map[bool]string{false: " (bare)"}[d.careful])

			if d.last || e.alone {
				count = 0
			}

			break
		}
	}

	if format1 {
		tr.lock = read(run.t, h.dir, lock.Name)
		write(run.t, since2.ReplaceAllString(tr.lock, ""), h.dir, lock.Name)
		tr.edits = append(tr.edits, "from format 1")
	}

	return tr
}

// since2 finds what a first lock file has since format 2.
var since2 = regexp.MustCompile(`(?m)^format 2\n|^(variable|stream|view|process|subscriptions) .*\n(\t.*\n)*|^\tkind .*\n|(; | // )(takes|bits) .*| // F\d.*`)

// withoutGuard generates a refused edit again, with a check switched off.
func (run *editRun) withoutGuard(tr *trial, generate generator, g guard) {
	if tr.build != nil {
		return
	}

	says := regexp.MustCompile(g.says)
	off := *tr
	off.build = generate(&result{isIgnored: func(p load.Problem) bool { return says.MatchString(p.Text) }})
	if off.build != nil {
		run.unguarded[g.says+g.sort] = append(run.unguarded[g.says+g.sort], &off)
	}
}

// hidden finds the edits that no schema shows without the lock file: it has no names of arguments, and takes a new name for a new thing.
var hidden = regexp.MustCompile(`name|arguments|again`)

// withoutLock generates some of the edits again, after the lock file was lost.
func (run *editRun) withoutLock(tr *trial, generate generator) {
	name := filepath.Join(tr.dir, lock.Name)
	if run.r.IntN(4) > 0 || hidden.MatchString(strings.Join(tr.edits, " ")) {
		return
	}

	require.NoError(run.t, os.Rename(name, name+".lost"))
	lost := *tr
	lost.build = generate(&result{})
	if lost.build != nil {
		run.unlocked = append(run.unlocked, &lost)
	}

	require.NoError(run.t, os.Rename(name+".lost", name))
}

// counts returns a table of the random edits. One that is part of a sequence counts as the sequence does.
func (run *editRun) counts() string {
	counts := map[string][2]int{}
	for _, tr := range run.trials {
		if strings.HasSuffix(tr.edits[0], "(for a check)") {
			continue
		}

		names := append(slices.Clone(tr.edits), "ALL RUNS")
		if len(slices.DeleteFunc(slices.Clone(tr.edits), func(name string) bool { return name == "from format 1" })) > 1 {
			names = append(names, "SEQUENCES")
		}

		for _, name := range names {
			count := counts[name]
			count[map[bool]int{true: 1}[tr.build == nil]]++
			counts[name] = count
		}
	}

	text := "\nedit | accepted | refused"
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		text += fmt.Sprintf("\n%s | %d | %d", name, counts[name][0], counts[name][1])
	}

	return text
}

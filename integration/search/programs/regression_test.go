package programs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// These are shrunk programs that the search has found to fail. Seeds would not keep them, because the generator changes.
func TestProgramsThatOnceFailed(t *testing.T) {
	const parent, child, other, fourth = 0, 1, 2, 3

	var fanOut []program.Step
	for range 8 {
		fanOut = append(fanOut, call(program.Durable, parent), program.Step{Op: program.Publish, Grain: parent})
	}

	sharedParent := []program.Grain{{Shared: true}, {}, {}}
	add := program.Step{Op: program.Add}
	longSleep := program.Step{Op: program.Sleep, Form: program.Long}
	shortSleep := program.Step{Op: program.Sleep, Form: program.Short}

	cases := []struct {
		name   string
		grains []program.Grain
		step   program.Step
	}{{
		name:   "parallel durable calls and events in one transaction are all delivered",
		grains: sharedParent,
		step:   call(program.Plain, child, atomically(nest(program.Parallel, fanOut...))),
	}, {
		name:   "a transaction ends although it calls a grain twice that cannot be activated",
		grains: []program.Grain{{Fragile: true, OnActivate: []program.Step{{Op: program.Fail, Form: program.OwnSentinel}}}, {}, {}},
		step: atomically(with(program.IgnoresError, call(program.Plain, child, call(program.Plain, parent))),
			call(program.Plain, other, call(program.Plain, parent))),
	}, {
		name:   "a transaction commits although it calls a grain again that has deactivated itself",
		grains: make([]program.Grain, 1),
		step:   atomically(with(program.Deactivates, call(program.Plain, parent, add)), call(program.Plain, parent, add)),
	}, {
		name:   "a readonly method makes a durable call to the grain that waits for it",
		grains: sharedParent,
		step:   call(program.Plain, parent, call(program.ReadOnly, child, call(program.Durable, parent))),
	}, {
		name:   "a goroutine of a transaction calls a grain again whose OnDeactivate waits for that transaction's lock",
		grains: []program.Grain{{OnDeactivate: []program.Step{atomically(add)}}},
		step:   with(program.Joins, atomically(nest(program.Go, with(program.Deactivates, call(program.Plain, parent, add)), call(program.Plain, parent)))),
	}, {
		name:   "the same goroutine makes those calls through another grain",
		grains: []program.Grain{{}, {OnDeactivate: []program.Step{atomically(add)}}},
		step: with(program.Joins, atomically(nest(program.Go,
			call(program.Plain, parent, with(program.Deactivates, call(program.Plain, child, add)), call(program.Plain, child))))),
	}, {
		name:   "a goroutine of a transaction calls a grain whose OnActivate waits for that transaction's lock",
		grains: []program.Grain{{Shared: true}, {OnActivate: []program.Step{atomically(call(program.Plain, parent))}}},
		step:   with(program.Joins, atomically(nest(program.Go, call(program.Plain, child)), call(program.Plain, parent, program.Step{Op: program.Read}))),
	}, {
		name:   "a readonly method makes a durable call to the grain whose OnActivate waits for it in a transaction",
		grains: []program.Grain{{Shared: true, OnActivate: []program.Step{atomically(add, call(program.ReadOnly, child, call(program.Durable, parent)))}}, {}},
		step:   call(program.Plain, parent),
	}, {
		name: "a read-only transaction makes a durable call to the grain whose OnActivate has begun it",
		grains: []program.Grain{{Shared: true, OnActivate: []program.Step{
			{Op: program.Transaction, Form: program.ReadAtomic, Body: []program.Step{call(program.Plain, child, call(program.Durable, parent))}},
		}}, {}},
		step: call(program.Plain, parent),
	}, {
		name:   "parallel functions make durable calls to their own grain",
		grains: sharedParent,
		step:   call(program.Plain, parent, call(program.Durable, parent), nest(program.Parallel, fanOut...)),
	}, {
		name:   "a method does not continue beside a call that has come back to its grain",
		grains: make([]program.Grain, 2),
		step: atomically(call(program.Plain, parent,
			with(program.IgnoresError, nest(program.WithDeadline, call(program.Plain, child, call(program.Plain, parent, longSleep)))),
			shortSleep)),
	}, {
		name:   "nor does it if the callee has ignored the failure of that call",
		grains: make([]program.Grain, 2),
		step: atomically(call(program.Plain, parent, call(program.Plain, child,
			with(program.IgnoresError, nest(program.WithDeadline, call(program.Plain, parent, longSleep)))))),
	}, {
		name:   "parallel calls that come back to a grain in a transaction run one at a time",
		grains: sharedParent,
		step: call(program.Plain, parent,
			atomically(nest(program.Parallel, call(program.Plain, parent, shortSleep), call(program.Plain, parent, shortSleep)))),
	}, {
		name:   "a state that is loaded after the deadline reports the deadline",
		grains: make([]program.Grain, 1),
		step:   call(program.Plain, parent, atomically(nest(program.WithDeadline, longSleep, program.Step{Op: program.Read}))),
	}, {
		name:   "a snapshot that is loaded after the deadline reports the deadline",
		grains: make([]program.Grain, 2),
		step: call(program.Plain, parent, program.Step{Op: program.Transaction, Form: program.ReadAtomic, Body: []program.Step{
			nest(program.WithDeadline, with(program.Lingers, call(program.Plain, child)), longSleep, program.Step{Op: program.Read}),
		}}),
	}, {
		name:   "a transaction ends although each attempt cancels a call and ignores that",
		grains: make([]program.Grain, 1),
		step: atomically(with(program.IgnoresError|program.Cancels,
			nest(program.WithDeadline, call(program.Plain, parent, add, with(program.StaysSlow, longSleep))))),
	}, {
		name:   "a transaction ends although each attempt abandons a call of a grain that it has used before",
		grains: make([]program.Grain, 2),
		step: atomically(call(program.Plain, parent, call(program.Plain, parent), call(program.Plain, child,
			nest(program.WithDeadline, with(program.Lingers|program.StaysSlow, call(program.Plain, parent)))))),
	}, {
		name:   "an oversized durable call in a read-only transaction fails alike everywhere",
		grains: make([]program.Grain, 2),
		step: program.Step{Op: program.Transaction, Form: program.ReadAtomic, Body: []program.Step{
			call(program.Plain, parent, with(program.LargeArgument, call(program.Durable, child))),
		}},
	}, {
		name:   "a durable call to a busy grain counts as a change, so a later abort is not that of the whole call",
		grains: []program.Grain{{}, {Shared: true}},
		step: call(program.Plain, parent, nest(program.Parallel,
			nest(program.WithValues, shortSleep, call(program.Durable, child)),
			nest(program.WithDeadline, atomically(call(program.Plain, child, longSleep))))),
	}, {
		name: "a grain stores a durable call that its own OnActivate waits for",
		grains: []program.Grain{
			{Shared: true, OnActivate: []program.Step{call(program.Plain, child)}},
			{OnActivate: []program.Step{call(program.ReadOnly, other, call(program.Durable, parent))}},
			{},
		},
		step: call(program.Plain, parent),
	}, {
		name: "that durable call is a cycle if the transaction of OnActivate uses the grain's reminders",
		grains: []program.Grain{
			{Shared: true, OnActivate: []program.Step{atomically(call(program.Durable, fourth), call(program.Plain, child))}},
			{OnActivate: []program.Step{call(program.ReadOnly, other, call(program.Durable, parent))}},
			{},
			{},
		},
		step: call(program.Plain, parent),
	}, {
		name: "the transaction of OnActivate ends although it comes back to store a durable call, and then reads",
		grains: []program.Grain{
			{Shared: true, OnActivate: []program.Step{
				atomically(call(program.ReadOnly, child, call(program.Durable, parent)), program.Step{Op: program.Read}),
			}},
			{},
		},
		step: call(program.Plain, parent),
	}}

	// The seed chooses the silos, so each program runs with several.
	const copies = 12

	var batch []*program.Program
	for _, c := range cases {
		for seed := range uint64(copies) {
			p := program.New(seed, c.grains, c.step)
			require.True(t, p.IsValid(), c.name)
			batch = append(batch, p)
		}
	}

	for _, found := range new(search).check(t, batch, &statistics{}) {
		t.Errorf("%s: %s\n%s", cases[found.index/copies].name, found.class, found.report)
	}
}

func call(form program.Form, grain int, body ...program.Step) program.Step {
	return program.Step{Op: program.Call, Form: form, Grain: grain, Body: body}
}

func atomically(body ...program.Step) program.Step {
	return program.Step{Op: program.Transaction, Form: program.Atomic, Body: body}
}

func nest(op program.Op, body ...program.Step) program.Step { return program.Step{Op: op, Body: body} }

func with(option program.Options, step program.Step) program.Step {
	step.Options |= option
	return step
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/pokes"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// fullBurst keeps the calls of all senders below the 10,000 that may be on their way.
const fullBurst = 128

// bursts is a load: each sender makes a burst of calls, and waits until all of them have run.
type bursts struct {
	name                   string
	senders, targets, size int // each sender has targets of its own
}

func (l bursts) rival(name string, send func(ctx context.Context, sender, target int) error) *rival {
	return &rival{name: name, calls: func(ctx context.Context, sender, n int) error {
		for ; n > 0; n -= l.size {
			done := pokes.Expect(sender, min(n, l.size))
			for i := range min(n, l.size) {
				if err := send(ctx, sender, sender*l.targets+i%l.targets); err != nil {
					return err
				}
			}

			select {
			case <-done:
			case <-ctx.Done():
				return fmt.Errorf("some calls have not run: %w", ctx.Err())
			}
		}

		return nil
	}}
}

// oneWay times one-way calls within one process, until their methods have run. It compares them with calls that wait, with
// protoactor-go's Send, and with one-way calls that bypass the grain's one-way queue, which shows the gain of the tuning
// TrayTime.
func (b *bench) oneWay(ctx context.Context) (err error) {
	at, err := silo.Start(ctx, silo.Config{Grains: pokes.Grains(), Logger: rig.Quiet})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, at.Stop(context.WithoutCancel(ctx))) }()

	system := newSystem(rig.Quiet)
	defer system.Shutdown()

	props := actor.PropsFromFunc(func(c actor.Context) {
		if sender, ok := c.Message().(int); ok {
			pokes.Ran(sender)
		}
	})

	targets := make([]pokes.Target, fullBurst)
	actors := make([]*actor.PID, fullBurst)
	for i := range targets {
		targets[i], actors[i] = pokes.GetTarget(at, targetName(i)), system.Root.Spawn(props)
	}

	s := &report.Section{
		Title:   "one-way: one process, until the methods have run",
		Columns: report.Row{"", "load", "time a call", "spread", "allocs a call"},
		Notes: []string{
			fmt.Sprintf("A sender makes %d calls, and waits until all have run.", fullBurst),
			"One at a time, it waits after each. That time includes the wake of the sender, and has no bar.",
		},
	}

	b.Sections = append(b.Sections, s)
	for _, l := range []bursts{
		{"1 sender, 1 grain", 1, 1, fullBurst}, {"64 senders, 64 grains", pokes.Senders, 1, fullBurst},
		{"1 sender, 128 grains", 1, fullBurst, fullBurst}, {"one at a time", 1, 1, 1},
	} {
		rivals := []*rival{
			l.rival("one-way call", func(ctx context.Context, sender, i int) error { return targets[i].Poke(ctx, sender) }),
			l.rival("call that waits", func(ctx context.Context, sender, i int) error { return targets[i].Call(ctx, sender) }),
			l.rival("protoactor Send", func(_ context.Context, sender, i int) error {
				system.Root.Send(actors[i], sender)
				return nil
			}),
			l.rival("one-way call without queues", func(ctx context.Context, sender, i int) error { return targets[i].PokeApart(ctx, sender) }),
		}

		all, err := b.rounds(ctx, "one-way", rivals, b.plan.localRounds, l.senders, fullBurst, b.plan.local)
		if err != nil {
			return err
		}

		for i, rival := range rivals {
			s.Rows = append(s.Rows, report.Row{
				rival.name, l.name, report.Nanos(all[i].median(callTime)), report.Percent(all[i].spread(callTime)), report.Number(all[i].median(allocs)),
			})
		}

		title := "one-way, " + l.name + ": "
		if name, times := title+"time / that of a call that waits", ratio(all[0], all[1], callTime); l.size > 1 {
			b.AtMost(name, times, 1.5)
		} else {
			b.Figure(name, times)
		}

		b.Figure(title+"time / Send's (goal: 3)", ratio(all[0], all[2], callTime))
		b.AtLeast(title+"gain of TrayTime", ratio(all[3], all[0], callTime), 1.05)
		if l.size == 1 {
			if err := b.deepStacks(ctx, rivals[0]); err != nil {
				return err
			}
		}
	}

	return nil
}

// deepStacks measures the gain of the tuning DeepStacks, with calls that each start a goroutine. It requires the build tag
// faults.
func (b *bench) deepStacks(ctx context.Context, lone *rival) error {
	usual := os.Getenv(tuning.Variable)
	if tuning.Set(usual+" DeepStacks=true") != nil {
		b.Figure("gain of DeepStacks, skipped: it requires GOFLAGS=-tags=faults", 0)
		return nil
	}

	with := func(setting string) *rival {
		return &rival{name: setting, calls: func(ctx context.Context, sender, n int) error {
			return errors.Join(tuning.Set(usual+" "+setting), lone.calls(ctx, sender, n))
		}}
	}

	all, err := b.rounds(ctx, "one-way", []*rival{with("DeepStacks=true"), with("DeepStacks=false")}, b.plan.localRounds, 1, fullBurst, b.plan.local)
	if err == nil {
		b.AtLeast("one-way, one at a time: gain of DeepStacks", ratio(all[1], all[0], callTime), leastGain)
	}

	return errors.Join(err, tuning.Set(usual))
}

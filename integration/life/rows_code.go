package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the rows in which the application's own code fails. userCode checks retries and dead letters. broken checks
// that failures show in the status, in the metrics and on the dashboard.

// userCode gives a worker each fault, with work from each source. A round goes on meanwhile. Work that is given up must have used
// all its attempts, and must succeed when the worker is fixed.
func (t *trial) userCode(ctx context.Context) error {
	each := func(what string, do func(ctx context.Context, u probe.Use, source, fault string) error) func() error {
		return func() error {
			var tasks []task
			for source := range shop.Sources {
				for _, fault := range []string{shop.Slow, shop.Fails, shop.Panics, shop.Hangs} {
					tasks = append(tasks, task{probe.Feature{Name: "worker"}, source + " " + fault, []int64{1},
						func(ctx context.Context, u probe.Use) error { return do(ctx, u, source, fault) }})
				}
			}

			t.checks.Add(int64(len(tasks)))
			return t.perform(ctx, what, tasks)
		}
	}

	plan := func(ctx context.Context, u probe.Use, fault string) error {
		return shop.GetWorker(u, u.Key).Plan(ctx, shop.Job{Round: u.Round(), Fault: fault})
	}
	return inOrder(
		each("giving work", func(ctx context.Context, u probe.Use, source, fault string) error {
			return u.Steps(func() error { return plan(ctx, u, fault) }, func() error { return shop.Sources[source](ctx, u) })
		}),
		func() error {
			t.say("round %d: workers fail", t.last+1)
			return t.round(ctx)
		},
		each("work must be given up", func(ctx context.Context, u probe.Use, source, fault string) error {
			if fault == shop.Slow {
				return worked(ctx, u)
			}

			letters, err := shop.Letters(ctx, u)
			if err == nil && (len(letters) == 0 || letters[0].Source != source || letters[0].Tries != shop.Tries || letters[0].Error == "") {
				return fmt.Errorf("its letters are %+v", letters)
			}

			return err
		}),
		each("a retry must succeed", func(ctx context.Context, u probe.Use, _, _ string) error {
			return u.Steps(func() error { return plan(ctx, u, shop.Works) }, func() error { return shop.Retry(ctx, u) }, func() error { return worked(ctx, u) })
		}),
		func() error { return t.after(ctx, "the workers are mended") })
}

func worked(ctx context.Context, u probe.Use) error {
	rounds, err := shop.Worked(ctx, u)
	if err == nil && !slices.Equal(rounds, u.Rounds) {
		return fmt.Errorf("it has done %v", rounds)
	}
	return err
}

// broken makes background work fail, and then kills a silo. Failed work must show in the status, the metrics and the live
// page. The dead silo must show in the status and the dashboard.
func (t *trial) broken(ctx context.Context) error {
	m := t.silos.members[0]
	spoil := func(ctx context.Context, c grains.Caller) error {
		if err := shop.Spoiled.On(c).Add(probe.Sure(ctx), shop.Spoil); err != nil {
			return err
		}
		if _, err := dataflow.On(c, shop.Tasted).Len(ctx); !errors.As(err, new(*dataflow.OperatorError)) {
			return fmt.Errorf("the error of the view is %v", err)
		}

		return shop.Buy.At(c, shop.Spoil).Start(ctx, shop.Purchase{Key: shop.Spoil})
	}

	fix := func(ctx context.Context, c grains.Caller) error {
		return shop.Spoiled.On(c).Remove(probe.Sure(ctx), shop.Spoil)
	}
	return inOrder(
		func() error { return t.expect(ctx, "spoiling", spoil) },
		func() (err error) {
			for _, area := range []string{"view", "process", "saga", "durable call", "dead letter"} {
				err = errors.Join(err, t.expect(ctx, "a trouble of a "+area+" must show", func(ctx context.Context, _ grains.Caller) error {
					return t.showsWarning(ctx, area)
				}))
			}

			return err
		},
		func() error { return t.expect(ctx, "mending", fix) },
		func() error { return t.after(ctx, "a view, a process and a saga have failed, and are mended") },
		func() error {
			m.kill()
			return t.silos.settle(ctx)
		},
		func() error {
			return t.expect(ctx, "a dead silo must show", func(ctx context.Context, _ grains.Caller) error { return t.showsDown(ctx, m) })
		},
		func() error { return t.after(ctx, "a silo is dead") },
		func() error { return t.restarted(ctx, "it is back") })
}

func (t *trial) showsWarning(ctx context.Context, area string) error {
	r, err := t.silos.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return err
	}

	i := slices.IndexFunc(r.Troubles, func(one cluster.Trouble) bool { return one.Area == area && one.Next != "" })
	if i < 0 {
		return fmt.Errorf("status has %+v", r.Troubles)
	}

	return errors.Join(
		t.anyPage(ctx, "/metrics", fmt.Sprintf("martinelli_trouble_seconds{area=%q", area)),
		t.anyPage(ctx, "/live/state.json", "Health warning for", r.Troubles[i].Name))
}

func (t *trial) showsDown(ctx context.Context, m *member) error {
	r, err := t.silos.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(r.Problems, func(p string) bool { return strings.Contains(p, m.Addr) }) {
		return fmt.Errorf("status has %q", r.Problems)
	}

	return t.anyPage(ctx, "/live/state.json", m.Addr+" is down")
}

// anyPage looks for a silo whose page has all of some texts.
func (t *trial) anyPage(ctx context.Context, path string, texts ...string) error {
	for _, m := range t.silos.up() {
		page, err := m.get(ctx, path)
		if err != nil || !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(page, text) }) {
			return err
		}
	}

	return fmt.Errorf("no silo has %q at %s", texts, path)
}

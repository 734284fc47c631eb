package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	v1 "github.com/martinelli-go/martinelli/integration/life/internal/club/v1"
	v2 "github.com/martinelli-go/martinelli/integration/life/internal/club/v2"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has the rows that change the build of the silos, between club/v1 (first) and club/v2 (second). The drawer is a
// device of the first build. It writes offline before the upgrade, and hands its changes in 100 days later by its own clock.
// The last row here runs the simulated test.

// deploy replaces the build of silos, one after the other.
func (t *trial) deploy(ctx context.Context, b build, silos ...*member) error {
	for _, m := range silos {
		m.Build = b
		if err := inOrder(m.stop, func() error { return t.silos.start(ctx) }); err != nil {
			return err
		}
	}

	return nil
}

// as makes a round with the client of a build.
func (t *trial) as(ctx context.Context, b build, event string) error {
	t.build = b
	return t.after(ctx, event)
}

// sideBySide has clients of both builds use silos of both, and then goes back to the first.
func (t *trial) sideBySide(ctx context.Context) error {
	silos := t.silos.members
	return inOrder(
		func() error { return t.deploy(ctx, second, silos[0]) },
		func() error { return t.as(ctx, second, "one new silo, and a new client") },
		func() error { return t.deploy(ctx, second, silos[1]) },
		func() error { return t.as(ctx, first, "two new silos, and an old client") },
		func() error { return t.deploy(ctx, first, silos[:2]...) },
		func() error { return t.after(ctx, "all silos are back at the first build") })
}

// nextBuild upgrades all silos while a device lies in a drawer, and then tries a build that does not fit.
func (t *trial) nextBuild(ctx context.Context) error {
	m := t.silos.members[0]
	return inOrder(
		func() error { return t.inDrawer(ctx, false, time.Now, fillDrawer) },
		func() error { return t.deploy(ctx, second, t.silos.members...) },
		func() error { return t.as(ctx, second, "all silos have the next build") },
		func() error { return t.expect(ctx, "the migrations must finish", t.migrated) },
		func() error { return t.expect(ctx, "dropped data must be kept", t.keepsDropped) },
		func() error { return t.expect(ctx, "an old client must learn that its view is gone", t.outdatedView) },
		func() error {
			return t.inDrawer(ctx, true, func() time.Time { return time.Now().Add(months) }, t.emptyDrawer)
		},
		m.stop,
		func() error {
			m.Build = misfit
			return t.silos.launch(ctx, m, t.silos.members)
		},
		func() error { return m.awaitEnd(ctx, v2.Members.Name) },
		func() error {
			m.Build = second
			return t.restarted(ctx, "a wrong build was refused")
		})
}

func (t *trial) migrated(ctx context.Context, _ grains.Caller) error {
	all, err := t.silos.Migrations(ctx)
	if err != nil {
		return err
	}

	// One converts a state, and one moves a kind to another provider.
	if len(all.All) != 2 || slices.ContainsFunc(all.All, func(m cluster.Migration) bool { return m.Phase != cluster.MigrationDone }) {
		return fmt.Errorf("they are %+v", all)
	}

	return nil
}

// keepsDropped looks for the variables that only the first build declares.
func (t *trial) keepsDropped(ctx context.Context, _ grains.Caller) error {
	if t.build == first {
		return nil
	}

	r, err := t.silos.Inspect(ctx, cluster.Inspection{Schema: true})
	if err != nil {
		return err
	}

	want := len(t.written[v1.Dropped])
	if !slices.ContainsFunc(r.Undeclared, func(u cluster.Undeclared) bool { return u.Kind == v1.Taps.Name && u.Variables == want }) {
		return fmt.Errorf("the silos have %+v, and must have %d variables %s", r.Undeclared, want, v1.Taps.Name)
	}

	return nil
}

func (t *trial) outdatedView(ctx context.Context, _ grains.Caller) error {
	old, err := t.client(ctx, first)
	if err != nil {
		return err
	}
	if _, err := dataflow.On(old, v1.Dues).Len(ctx); !errors.As(err, new(*dataflow.BuildError)) {
		return fmt.Errorf("its error is %v", err)
	}

	return nil
}

// drawer is the name of a device of the first build, and the key that it writes.
const drawer = "drawer"

func (t *trial) inDrawer(ctx context.Context, online bool, now func() time.Time, f func(context.Context, *edge.Node) error) error {
	n, err := t.openDevice(ctx, drawer, online, edge.Config{Grains: first.shared(), Now: now})
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, n), n.Close())
}

// fillDrawer changes a variable whose fields change, one that is moved, and one that is dropped.
func fillDrawer(ctx context.Context, n *edge.Node) error {
	return errors.Join(
		v1.Members.At(n, drawer).Add(ctx, v1.Card{Round: 1, Owner: "ada"}), v1.Badges.At(n, drawer).Add(ctx, 1), v1.Taps.At(n, drawer).Add(ctx, 1))
}

func (t *trial) emptyDrawer(ctx context.Context, n *edge.Node) error {
	return t.expect(ctx, "an old device must hand in its changes", func(ctx context.Context, c grains.Caller) error {
		if err := n.Flush(ctx); err != nil {
			return err
		}
		if refused := n.Refused(); len(refused) != 1 || !errors.Is(refused[0], edge.ErrDropped) {
			return final{fmt.Errorf("only the dropped variable must be refused, and these are: %v", refused)}
		}

		card, err1 := v2.Members.At(c, drawer).Contains(ctx, v2.Card{Round: 1, Holder: "ada"})
		medals, err2 := probe.Sorted(v2.Medals.At(c, drawer).All(ctx))
		if err := errors.Join(err1, err2); err != nil || card && len(medals) == 1 {
			return err
		}

		return fmt.Errorf("the card has arrived: %v; the medals are %v", card, medals)
	})
}

// simulated has the same features make rounds under simulated time. Only a test can have that.
func (t *trial) simulated(ctx context.Context) error {
	root, err := report.ModuleRoot()
	if err != nil {
		return err
	}

	t.say("go test -run TestUnderSimulatedTime")
	t.checks.Add(1)
	test := exec.CommandContext(ctx, "go", "test", "-vet=off", "-count=1", "-run", "^TestUnderSimulatedTime$", "./integration/life",
		"-days", "40", "-ledgers", fmt.Sprint(t.silos.ledgers), "-seed", fmt.Sprint(t.chance.Uint64()))
	test.Dir = root
	test.Stdout = t.progress
	test.Stderr = os.Stderr

	if err := test.Run(); err != nil {
		return fmt.Errorf("TestUnderSimulatedTime: %w", err)
	}

	return nil
}

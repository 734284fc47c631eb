package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
)

// This file has the steps that rows are made of. A row does something to the silos, and then calls after, which runs a round
// and checks the cluster's health. expect adds a check of the row's own.

// trial is the application on a cluster of processes. Rows happen to it.
type trial struct {
	*application
	silos    *processes
	progress io.Writer
	began    time.Time
	copy     follower
	chance   *rand.Rand
}

func newTrial(ledgers int, progress io.Writer) *trial {
	p := &processes{ledgers: ledgers, clients: map[build]*cluster.Client{}}
	return &trial{application: newApplication(p), silos: p, progress: progress, began: time.Now()}
}

// shuffle changes which silos a row hits.
func (t *trial) shuffle() {
	all := t.silos.members
	t.chance.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
}

// prepare chooses the directories and addresses of three silos.
func (t *trial) prepare() (err error) {
	t.silos.dir, err = os.MkdirTemp("", "life-")
	for err == nil && len(t.silos.members) < 3 {
		_, err = t.silos.add(first)
	}
	return err
}

// found starts a new cluster, and makes the first round.
func (t *trial) found(ctx context.Context) error {
	return inOrder(t.prepare, func() error { return t.restarted(ctx, "a new cluster") })
}

func (t *trial) close() error { return errors.Join(t.closePhone(), t.silos.end()) }

func (t *trial) saveLogs(dir string) error { return t.silos.saveLogs(dir) }

// inOrder makes steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}

	return nil
}

func (t *trial) say(format string, args ...any) {
	fmt.Fprintf(t.progress, "  %4.0f s  %s\n", time.Since(t.began).Seconds(), fmt.Sprintf(format, args...))
}

// restarted starts the silos that are down, and makes a round.
func (t *trial) restarted(ctx context.Context, event string) error {
	if err := t.silos.start(ctx); err != nil {
		return err
	}
	return t.after(ctx, event)
}

// after makes a round. If the cluster is whole, its replicas, a feed and the dashboards must agree afterwards, and it must report
// no health warning.
func (t *trial) after(ctx context.Context, event string) error {
	t.say("round %d: %s", t.last+1, event)
	if err := t.round(ctx); err != nil || !t.whole() {
		return err
	}
	return t.sound(ctx)
}

func (t *trial) sound(ctx context.Context) error {
	return errors.Join(t.expect(ctx, "the replicas must agree", t.converged), t.expect(ctx, "status must be calm", t.calm),
		t.expect(ctx, "a feed must keep its copy", t.fed), t.expect(ctx, "the dashboards must agree", t.dashboardsAgree))
}

// expect is a check besides those of the features. It is tried until it succeeds.
func (t *trial) expect(ctx context.Context, what string, try func(ctx context.Context, c grains.Caller) error) error {
	c, err := t.client(ctx, t.build)
	if err != nil {
		return err
	}

	t.checks.Add(1)
	return insist(ctx, what, func(ctx context.Context) error { return try(ctx, c) })
}

var errDiverged = errors.New("they differ")

func (t *trial) converged(ctx context.Context, _ grains.Caller) error {
	silos, err := t.silos.clients[t.build].Audit(ctx)
	hashes := map[[2]string]uint64{}
	for addr, kinds := range silos {
		for kind, keys := range kinds {
			for key, hash := range keys {
				if other, seen := hashes[[2]string{kind, key}]; seen && other != hash {
					return fmt.Errorf("%w: silo %s has another %s at %q", errDiverged, addr, kind, key)
				}
				hashes[[2]string{kind, key}] = hash
			}
		}
	}

	return err
}

// calm accepts the health warnings that the features always have: dead letters, and a durable call that waits.
func (t *trial) calm(ctx context.Context, _ grains.Caller) error {
	r, err := t.silos.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return err
	}

	for _, warning := range r.Troubles {
		if warning.Area != "dead letter" && (warning.Area != "durable call" || warning.Name != "shop.Till.Deliver") {
			return fmt.Errorf("it reports %+v", warning)
		}
	}

	return settled(r, len(t.silos.members), true)
}

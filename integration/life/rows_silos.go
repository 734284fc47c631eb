package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the rows that replace, move or disable silos, and the steps join, retire and remove that other rows use too.
// trial.after and trial.restarted run a round of writes and checks between the steps.

// join adds a silo to the running cluster.
func (t *trial) join(ctx context.Context, zone string) error {
	return inOrder(func() error { return t.launchNew(ctx, zone) }, func() error { return t.silos.settle(ctx) })
}

func (t *trial) launchNew(ctx context.Context, zone string) error {
	m, err := t.silos.add(t.build)
	if err != nil {
		return err
	}

	m.Zone = zone
	return t.silos.launch(ctx, m, t.silos.up())
}

// retire drains a silo, and removes it.
func (t *trial) retire(ctx context.Context, m *member) error {
	return inOrder(
		func() error {
			return insist(ctx, "draining silo "+m.Addr, func(ctx context.Context) error { return t.silos.Drain(ctx, m.Addr, nil) })
		},
		func() error { return m.awaitEnd(ctx, "") },
		func() error { return t.silos.settle(ctx) },
		func() error { return t.remove(ctx, m) },
		func() error { return t.silos.settle(ctx) })
}

// remove takes a silo that has ended out of the cluster for good.
func (t *trial) remove(ctx context.Context, m *member) error {
	t.silos.members = slices.DeleteFunc(slices.Clone(t.silos.members), func(other *member) bool { return other == m })
	return inOrder(
		func() error {
			return insist(ctx, "removing silo "+m.Addr, func(ctx context.Context) error { return t.silos.Remove(ctx, m.Addr, false, nil) })
		},
		func() error { return os.RemoveAll(m.Dir) })
}

// replace replaces one silo after the other, so that none of the stores is left that took the old writes.
func (t *trial) replace(ctx context.Context) error {
	for i, m := range t.silos.members {
		err := inOrder(
			func() error { return t.join(ctx, m.Zone) },
			func() error {
				if i > 0 {
					return nil
				}
				return t.after(ctx, "a silo was added")
			},
			func() error { return t.retire(ctx, m) })
		if err != nil {
			return err
		}
	}

	return t.after(ctx, "all three silos were drained, removed and replaced")
}

// addresses kills all silos, and starts them elsewhere.
func (t *trial) addresses(ctx context.Context) error {
	t.silos.hangUp()
	for _, m := range t.silos.members {
		m.kill()
		if err := t.silos.place(m); err != nil {
			return err
		}
	}

	return t.restarted(ctx, "all silos were killed, and have new addresses")
}

// stranger lets a silo of another cluster have the address of one that has stopped. That cluster runs the application too, at
// the same keys and with other numbers.
func (t *trial) stranger(ctx context.Context) error {
	m, other := t.silos.members[2], newTrial(t.silos.ledgers, t.progress)
	other.last, other.began = 1000, t.began

	err := inOrder(m.stop, func() error { return t.silos.settle(ctx) }, other.prepare,
		func() error {
			other.silos.members[2].Addr = m.Addr
			return other.restarted(ctx, "another cluster is founded")
		},
		func() error { return t.after(ctx, "a silo of the other cluster has the address of one of ours") },
		func() error { return other.after(ctx, "the other cluster goes on") })

	t.silos.ran = append(t.silos.ran, other.silos.ran...) // for their logs
	t.checks.Add(other.checks.Load())
	if err := errors.Join(err, other.close()); err != nil {
		return err
	}

	return t.restarted(ctx, "our silo has its address again")
}

func (t *trial) stalledDisk(ctx context.Context) error { return t.sickDisk(ctx, stalls) }
func (t *trial) fullDisk(ctx context.Context) error    { return t.sickDisk(ctx, fills) }

// sickDisk gives the disk of the silo that leads the ledger a fault. The silo must end and name its directory, and the others
// must go on.
func (t *trial) sickDisk(ctx context.Context, fault string) error {
	r, err := t.silos.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return err
	}

	m := t.silos.members[max(0, slices.IndexFunc(t.silos.members, func(m *member) bool { return m.Addr == r.LedgerLeader }))]
	t.say("the disk of silo %s %s", m.Addr, fault)

	return inOrder(
		func() error { return m.process.Tell(fault) },
		func() error { return m.awaitEnd(ctx, m.Dir) }, // a reminder writes each second
		func() error { return t.silos.settle(ctx) },
		func() error { return t.after(ctx, "that silo has ended") },
		func() error { return t.restarted(ctx, "it is back, with a sound disk") })
}

// missingFile takes the logs of the variables from a silo, as a clean-up of "log files" would. The silo must refuse to start, and
// is replaced as the manual says.
func (t *trial) missingFile(ctx context.Context) error {
	m := t.silos.members[1]
	return inOrder(m.stop,
		func() error {
			files, err := filepath.Glob(filepath.Join(m.Dir, "variables", "*.log"))
			if len(files) == 0 {
				return fmt.Errorf("%s has no log of variables to remove: %v", m.Dir, err)
			}

			for _, f := range files {
				err = errors.Join(err, os.Remove(f))
			}

			return err
		},
		func() error { return t.silos.launch(ctx, m, t.silos.members) },
		func() error { return t.replaceRefusing(ctx, m) },
		func() error { return t.after(ctx, "a silo that lacked a file was replaced") })
}

// replaceRefusing waits for a silo to refuse its directory, and puts an empty one in its place.
func (t *trial) replaceRefusing(ctx context.Context, m *member) error {
	return inOrder(
		func() error { return m.awaitEnd(ctx, m.Dir) },
		func() error { return t.silos.settle(ctx) },
		func() error { return t.remove(ctx, m) },
		func() error {
			delete(t.written, shop.OneReplica)
			return t.join(ctx, m.Zone)
		})
}

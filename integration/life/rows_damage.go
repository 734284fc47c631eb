package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the rows that damage files: power cuts of all silos amid a round, and changed bytes in the directory of one
// silo. The rounds afterwards check the data.

// cuts is how often a row cuts the power.
const cuts = 2

// powerCuts cuts the power of all silos amid the writes of a round. The writes that got no answer are made again.
func (t *trial) powerCuts(ctx context.Context) error {
	err := t.moveToImage(ctx)
	for i := 0; i < cuts && err == nil; i++ {
		_, writes := t.nextRound()
		last := &writes[t.chance.IntN(len(writes))]
		t.say("round %d: the power fails after %s was written", t.last, last.feature.Name)

		last.do = func(try context.Context, u probe.Use) error {
			if err := last.feature.Write(try, u); err != nil {
				return err
			}
			if err := t.cutPower(ctx); err != nil {
				return final{err}
			}

			return nil
		}

		err = inOrder(
			func() error { return t.perform(ctx, "writing through a power cut", writes) },
			func() error { return t.restarted(ctx, "the power is back") })
	}

	return err
}

// moveToImage moves the directories of the silos to a file system that can lose power.
func (t *trial) moveToImage(ctx context.Context) (err error) {
	const cheap = true
	t.silos.image, err = baddisk.Mount(t.silos.dir, cheap)
	if err != nil {
		return err
	}

	t.silos.killAll()
	for _, m := range t.silos.members {
		from := m.Dir
		m.Dir = filepath.Join(t.silos.image.Dir, filepath.Base(from))
		if err := baddisk.Copy(from, m.Dir); err != nil {
			return err
		}
	}

	// Restore remounts the image, which syncs the files.
	return inOrder(t.silos.image.Restore, func() error { return t.silos.start(ctx) })
}

// cutPower kills the silos first, so that none answers without power. It does not wait for them to serve again.
func (t *trial) cutPower(ctx context.Context) error {
	t.silos.killAll()
	return inOrder(t.silos.image.Cut, t.silos.image.Restore, func() error { return t.silos.launchAll(ctx) })
}

// flippedBytes changes bytes of a silo that has stopped. The silo must have the right data, or end and name its directory.
// Both changes hit one silo, unless it was replaced, so at most one is damaged. A byte that nobody reads has no effect.
func (t *trial) flippedBytes(ctx context.Context) error {
	t.stopped[shop.OneReplica] = true // a silo may come upon the byte amid a round
	round := func() error {
		t.say("round %d: a byte was changed", t.last+1)
		return t.round(ctx)
	}

	ledgers := "log"
	if t.chance.IntN(1+t.silos.ledgers) > 0 {
		ledgers = "ledger-*"
	}

	// Most files are those of NATS, so the ledgers get a byte of their own.
	for _, pattern := range []string{ledgers, "."} {
		m := t.silos.members[0]
		err := inOrder(m.stop,
			func() error {
				dirs, err := filepath.Glob(filepath.Join(m.Dir, pattern))
				if len(dirs) == 0 {
					return fmt.Errorf("%s has no directory %s: %v", m.Dir, pattern, err)
				}

				dir := dirs[t.chance.IntN(len(dirs))]
				flip, err := baddisk.FlipByte(dir, t.chance)
				t.say("in %s: %v", dir, flip)

				return err
			},
			func() error { return t.silos.launchAll(ctx) },
			func() error { return t.orReplace(ctx, t.silos.settle) },
			round,
			func() error { return t.orReplace(ctx, t.silos.settle) },
			round,
			func() error { return t.orReplace(ctx, t.silos.settle) },
			func() error { return t.orReplace(ctx, t.sound) })
		if err != nil {
			return err
		}
	}

	return nil
}

// orReplace makes a check that requires all silos. If the first has ended, it replaces that one and checks again, also all data.
func (t *trial) orReplace(ctx context.Context, check func(context.Context) error) error {
	m, err := t.silos.members[0], check(ctx)
	why, ended := m.ended()
	if !ended || errors.Is(err, errDiverged) {
		return err
	}

	t.say("it refuses: %.200s", strings.TrimSpace(why))
	var store string
	return inOrder(
		func() (err error) {
			store, err = t.storeOf(ctx, m)
			return err
		},
		func() error { return t.replaceRefusing(ctx, m) },
		func() error { // if it had joined before it found the byte, it did not stop in order
			return insist(ctx, "returning its rights", func(ctx context.Context) error { return t.silos.ReturnRights(ctx, store) })
		},
		func() error { return t.after(ctx, "that silo was replaced") })
}

// storeOf returns the id of a silo's store.
func (t *trial) storeOf(ctx context.Context, m *member) (id string, err error) {
	err = insist(ctx, "looking for silo "+m.Addr, func(ctx context.Context) error {
		r, err := t.silos.Inspect(ctx, cluster.Inspection{})
		if err != nil {
			return err
		}

		for _, s := range r.Silos {
			if s.Addr == m.Addr {
				id = string(s.ID)
				return nil
			}
		}

		return errors.New("the status lacks it")
	})

	return id, err
}

package device

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// backUp takes a backup. restore brings it back: as a new cluster with new replicas, or from a copy of the directories.
func (w *world) backUp() (restore func(fromCopy bool)) {
	w.say("a backup is taken")
	var replicas [2]replica
	for i, r := range w.replicas {
		for len(r.queue) > 0 {
			w.replicate(r)
		}

		replicas[i] = replica{state: r.state.(wire.Copyable).Clone(), own: r.own, pos: r.pos, more: map[wire.ID]wire.Object{}}
		for id, state := range r.more {
			replicas[i].more[id] = state.(wire.Copyable).Clone()
		}
	}

	snapshot := snapshotOf(w.ledger)
	applied := w.applied
	w.epoch++
	return func(fromCopy bool) {
		w.say("the silos go back to it, from a copy: %v", fromCopy)
		for _, d := range w.devices {
			w.disconnect(d)
		}

		if !fromCopy {
			w.cluster, w.replicaIDs, replicas[0].own, replicas[1].own = "restored", 2, nil, nil
		}

		w.sessions, w.replicas, w.applied = nil, [2]*replica{&replicas[0], &replicas[1]}, applied
		w.lostEpoch, w.epoch, w.steps = w.epoch, w.epoch+1, nil
		ok(errors.Join(w.ledger.Restore(bytes.NewReader(snapshot)), w.follower.Restore(bytes.NewReader(snapshot))))
	}
}

func (w *world) mark() *Past {
	return &Past{Marks: []Mark{{Era: w.epoch, Position: w.ledger.Pos() + 1}}}
}

func (w *world) checkMarks(p *Past) Verdict {
	switch {
	case p.Cluster == "":
		return 0
	case p.Cluster != w.cluster:
		return Restored
	case w.lostEpoch != 0 && slices.ContainsFunc(p.Marks, func(m Mark) bool { return m.Era == w.lostEpoch }):
		return WentBack
	}

	return Same
}

// sendHello sends the device's hello, and returns the device's result for the silo's welcome.
func (w *world) sendHello(d *simDevice, maxMessage int) error {
	past := w.mark()
	if !w.oldSilo {
		past.Can = Can
	}

	past.Verdict = w.checkMarks(new(must(DecodePast([]byte(d.Past())))))
	return d.Connect(Welcome{Cluster: w.cluster, Principal: "p", Now: w.now, MaxMessage: maxMessage, Past: string(past.Append(nil))})
}

func (w *world) resubmit(d *simDevice) {
	w.say("%s resubmits", d.name)
	for _, other := range w.devices {
		w.disconnectPair(d, other)
	}

	w.sync(d)
	ok(d.HandBack())
	d.answered = 0
	w.act(d)
	w.sync(d)
}

// stepsWithARestore is a history whose silos are rolled back. The oracle cannot tell what devices show until they are idle.
func (w *world) stepsWithARestore() {
	for range w.r.IntN(steps / 2) {
		w.step()
	}

	restore := w.backUp()
	for range steps / 2 {
		w.step()
		w.check()
	}

	if w.r.IntN(2) == 0 {
		w.runUntilIdle()
	}

	restore(w.r.IntN(2) == 0)
	for range steps {
		w.step()
	}
}

func leftoverIDs(d *simDevice) (left ids) {
	for _, l := range d.Leftovers() {
		left |= d.Show(l).(*tracedState).ids
	}
	return left
}

// Each change that a device has acknowledged to its application is applied once, or is refused, and removes only what it saw.
func TestHistoriesWithARestore(t *testing.T) {
	t.Parallel()

	subjects := slices.Concat(plain(), drafted())
	resubmitted, refused := 0, 0
	for seed := *firstSeed; seed < *firstSeed+*histories/4; seed++ {
		w, err := run(seed, subjects, mutation{restores: true, keepsLittle: seed%5 == 0})
		require.NoError(t, err)

		for _, d := range w.devices {
			refused += d.CountRefused()
		}

		resubmitted += w.resubmitted
	}

	require.Greater(t, resubmitted, refused)
	t.Logf("%d changes were applied again after a restore; %d were refused, for any cause", resubmitted, refused)
}

// afterBackup is a world in which one device is online, and has made some changes before and after a backup.
func afterBackup(s *subject, before, after []action) (w *world, d *simDevice, restore func(bool)) {
	w, d = alone(s)
	do := func(all []action) {
		for _, a := range all {
			w.do(d, a)
			w.runUntilIdle()
		}
	}

	do(before)
	restore = w.backUp()
	do(after)

	return w, d, restore
}

// Later changes remove or replace what earlier ones have added, before the backup and after it. Others write in between, so that
// the dots of the ledger move.
func TestADeviceHandsBackAllThatItHasMade(t *testing.T) {
	t.Parallel()
	for _, s := range slices.Concat(plain(), drafted()) {
		for _, runs := range []bool{false, true} {
			w, d := alone(&s)
			var restore func(bool)
			for id := range 24 {
				if id == 12 {
					restore = w.backUp()
				}

				w.doSome(d, id, id+1)
				if runs { // the ledger keeps only the last
					w.restart(d)
				}

				if id < 21 {
					w.runUntilIdle()
					w.disconnect(d)
				}
			}

			want := w.shown(d)
			restore(runs)
			require.True(t, w.sendHello(d, 400).(*Mismatch).Earlier)

			w.resubmit(d)
			w.restart(d)
			require.True(t, d.Waits(wire.ID{}, 0))

			w.runUntilIdle()
			require.Empty(t, d.Refused(), s.kind.Name())
			require.Equal(t, want, w.atSilo(), s.kind.Name())
			require.Equal(t, want, w.shown(d), s.kind.Name())
		}
	}
}

// Another device has added an element, which the first has removed. After the restore its dot means another element.
func TestARemovalOfWhatTheBackupLacksIsRefused(t *testing.T) {
	t.Parallel()
	for _, s := range []subject{plain()[0], plain()[8], plain()[11], drafted()[0]} {
		for _, inBackup := range []bool{false, true} {
			w := newWorld(2, &s, mutation{})
			w.reliable = true
			phone := w.devices[0]
			laptop := w.devices[1]
			tablet := w.devices[2]
			ok(tablet.Hold(w.id))
			var restore func(bool)
			if !inBackup {
				restore = w.backUp()
			}

			w.do(laptop, action{id: 0, x: 1, y: 1, how: 1})
			w.runUntilIdle()
			if inBackup {
				restore = w.backUp()
			}

			w.do(phone, action{id: 1, x: 1})
			w.runUntilIdle()
			restore(false)
			w.devices = []*simDevice{tablet}
			w.runUntilIdle()
			w.do(tablet, action{id: 2, x: 2, y: 2, how: 1})
			w.runUntilIdle()
			newer := w.atSilo()
			w.devices = append(w.devices, phone)
			w.runUntilIdle()

			if inBackup && s.kind.Name() == "set" { // the operation names its element, and the base has that under the same dot
				require.Empty(t, phone.Refused())
				require.Equal(t, "[2]", w.atSilo().elements)
				continue
			}

			require.Equal(t, newer, w.atSilo(), s.kind.Name())
			require.EqualValues(t, 0b10, refusedIDs(phone))
			require.Equal(t, ErrLost.Error(), phone.Refused()[0].Reason)
		}
	}
}

func TestWhatIsKeptForHandingBackIsBounded(t *testing.T) {
	t.Parallel()

	w, d, restore := afterBackup(&plain()[3], nil, nil)
	d.config.MaxAcknowledged = 1000

	for id := range 20 {
		w.doSome(d, id, id+1)
		w.runUntilIdle()
	}

	stored := 0
	for key, value := range d.disk {
		if key[0] == acknowledgedPrefix {
			stored += len(key) + len(value)
		}
	}

	require.True(t, 0 < stored && stored <= 1000)
	restore(true)
	w.runUntilIdle()
	require.Zero(t, w.applied, "the sequence has a gap")
	require.EqualValues(t, 1<<20-1, leftoverIDs(d))

	kept := refusedIDs(d)
	require.True(t, kept.known(19) && !kept.known(0))

	for _, r := range d.Refused() {
		require.NoError(t, w.redo(d, r))
	}

	w.runUntilIdle()
	require.Equal(t, kept, w.applied)
}

func TestStartOverListsWhatTheSilosMayLack(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{false, true} {
		for _, goesBack := range []bool{false, true} {
			w, d, restore := afterBackup(&plain()[3], nil, []action{{id: 0}, {id: 1}})
			if !held {
				d.Release(w.id)
				w.act(d)
			}

			w.disconnect(d)
			w.do(d, action{id: 2})
			if goesBack {
				restore(true)
			}

			d.StartOver() // it knows of no restore
			w.act(d)
			w.sync(d)
			w.restart(d)
			require.Equal(t, []ids{0b011, 0b100}, []ids{leftoverIDs(d), refusedIDs(d)})

			w.runUntilIdle()
			require.Equal(t, goesBack, len(d.Leftovers()) > 0, "one that the silos have is deleted")
			require.Equal(t, goesBack, d.meta.wasRolledBack)

			w.disconnect(d)
			d.config.Keep = time.Hour
			w.now += int64(2 * time.Hour)
			w.runUntilIdle()

			for key := range d.disk {
				require.False(t, strings.ContainsAny(key[:1], "akl"), "%q", key)
			}
		}
	}
}

func TestStartOverListsTheChangesOfPeers(t *testing.T) {
	w, add := calmWorld(t)
	a, b := w.devices[0], w.devices[1]
	w.connectPair(a, b)
	add(b)
	w.until(func() bool { return a.Count() == 1 })
	w.disconnectPair(a, b)
	a.StartOver()
	w.devices = w.devices[:1]
	w.runUntilIdle()
	require.Equal(t, []ids{1, 0}, []ids{leftoverIDs(a), refusedIDs(a)})
}

// A silo that has been rolled back has the same id, and its replicas give their dots out again too.
func TestRedoDoesNotRemoveByTheDotsOfALostTime(t *testing.T) {
	t.Parallel()

	w, d, restore := afterBackup(&drafted()[0], nil, nil)
	w.join(w.replicas[0], w.id, trace(0, crdt.NewSet[int]().Add(&crdt.Minter{Actor: 1 << 63}, 1).Append(nil, ints)))
	w.join(w.replicas[1], w.id, w.replicas[0].state.State())
	w.runUntilIdle()
	w.disconnect(d)
	w.do(d, action{id: 0, x: 1})
	restore(true)
	d.StartOver()
	w.runUntilIdle()
	require.ErrorIs(t, w.redo(d, d.Refused()[0]), ErrOtherCluster)
}

func TestChangesAreHandedBackOnlyForTheirPrincipal(t *testing.T) {
	t.Parallel()
	w, d, restore := afterBackup(&plain()[3], nil, []action{{id: 0}})
	restore(false)
	w.do(d, action{id: 1})
	require.Error(t, d.Connect(Welcome{Cluster: w.cluster, Principal: "another", Now: w.now}))
	require.Equal(t, &Mismatch{What: "principal", Stored: "p", Found: "another"}, d.HandBack())

	require.Error(t, w.sendHello(d, 400))
	w.resubmit(d)
	d.disk[string(metaPrefix)] = wire.AppendUint(wire.AppendUint(nil, 1, uint(Format)), 2, uint(7)) // an earlier release has started over
	w.restart(d)
	w.runUntilIdle()
	require.Equal(t, []ids{0, 0b10, 0b01}, []ids{w.applied, refusedIDs(d), leftoverIDs(d)})
	require.Equal(t, commit.CauseWithdrawn, d.Refused()[0].Refusal)
}

func TestAFullDiskGivesUpAcknowledgedChanges(t *testing.T) {
	t.Parallel()

	_, d, _ := afterBackup(&plain()[3], nil, []action{{id: 0}, {id: 1}, {id: 2}})
	require.False(t, d.holds.evictForCapacity())

	for d.Shed() {
	}

	batch, rest, _ := MakeRoom(d.Take().Records)
	require.Equal(t, "3 0", fmt.Sprint(len(batch), len(rest)))
}

// A fetch that ends deletes its chunks, and writes the base in the same step.
func TestAFullDiskIsNotGivenTheBaseOfAFetchThatEnds(t *testing.T) {
	t.Parallel()

	id := wire.NewID("kind", "key")
	chunk := Record{Key: chunkKey(id, 1)}
	metadata := Record{metadataKey(id), []byte("complete")}
	base := Record{deltaKey(id, 1), []byte("large")}
	batch, rest, incomplete := MakeRoom([]Record{chunk, metadata, base})
	require.ElementsMatch(t, []Record{chunk, {metadata.Key, []byte{}}, {Key: base.Key}}, batch)
	require.Equal(t, []Record{metadata, base}, rest)
	require.Equal(t, []wire.ID{id}, incomplete)
}

func TestTheMarksOfStoresDoNotDisplaceThoseOfTheLedger(t *testing.T) {
	t.Parallel()
	var p Past
	ledger := Mark{Era: 1, Position: 1}
	require.True(t, p.Note(ledger))
	for store := range uint64(2 * maxStoreMarks) {
		require.True(t, p.Note(Mark{Era: 1, Position: 100 - store, Store: 1 + store}))
		require.True(t, p.Note(Mark{Era: 1, Position: 1 + store, Store: 100}))
	}
	require.False(t, p.Note(Mark{Era: 1, Position: 1, Store: 100}))
	require.Len(t, p.Marks, 1+maxStoreMarks)
	require.Contains(t, p.Marks, ledger)
	require.Equal(t, p, must(DecodePast(p.Append(nil))))

	restarted := Mark{Era: 2, Position: 1, Store: 100}
	p.Note(restarted)
	p.Confirm()
	require.Len(t, p.Marks, maxStoreMarks-1)
	require.Contains(t, p.Marks, restarted)
}

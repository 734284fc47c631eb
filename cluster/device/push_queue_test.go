package device

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// alone is a world in which only the first device does anything. It is offline.
func alone(s *subject) (*world, *simDevice) {
	w := newWorld(2, s, mutation{})
	w.devices = w.devices[:1]
	w.peers = false
	w.copies = false
	w.reliable = true
	w.disconnect(w.devices[0])

	return w, w.devices[0]
}

// do has a device make and store a change, if the action is one. The oracle does not know it.
func (w *world) do(d *simDevice, a action) {
	op := w.subject.operation(d.visibleState.view(d.vars.get(w.id)).(*tracedState).inner, a)
	if op == nil {
		return
	}

	id := ids(0)
	if a.id < maxActions {
		id = 1 << a.id
	}
	if record := must(d.Make(w.id, trace(id, op))); record.Key != "" {
		d.drafts = append(d.drafts, draft{Record: record, id: a.id})
	}

	w.act(d)
	w.sync(d)
}

func (w *world) doSome(d *simDevice, from, to int) {
	for id := from; id < to; id++ {
		w.do(d, action{id, w.r.IntN(3), w.r.IntN(3), w.r.IntN(12)})
	}
}

func (w *world) shown(d *simDevice) reading {
	return w.subject.read(must(d.Read(w.id)).(*tracedState).inner)
}

func (w *world) atSilo() reading { return w.subject.read(w.replicas[0].state.(*tracedState).inner) }

// until lets things happen in order. The ledger comes last, and ticks when nothing else does.
func (w *world) until(done func() bool) {
	for steps := 0; !done(); steps++ {
		w.require(steps < 1000, "it does not happen")
		inFlight := map[*simSession]*commit.HandIn{}
		for _, s := range w.sessions {
			inFlight[s] = s.inFlight
			s.inFlight = nil
		}

		all := w.due()
		for s, h := range inFlight {
			s.inFlight = h
		}

		append(append(all, w.due()...), w.tickAll)[0]()
	}
}

// small limits each push to one change.
func (w *world) small(d *simDevice) {
	d.session = &simSession{device: d, replica: w.replicas[0]}
	w.sessions = append(w.sessions, d.session)
	ok(d.Connect(Welcome{Cluster: "c", Principal: "p", Now: w.now, MaxMessage: 150}))
	w.act(d)
}

func TestALongLogShrinksWithEachAnswer(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[3])
	w.doSome(d, 0, 20)
	want := w.shown(d)
	v := d.vars.byID[w.id]
	w.small(d)
	w.until(func() bool { return d.Count() == 10 })
	require.Len(t, v.log, 10)
	require.Equal(t, 10, d.Pending()[0].Own)

	w.sync(d)
	w.restart(d)
	require.Equal(t, 10, d.Count())
	require.Equal(t, want, w.shown(d))
}

// The base cannot take these changes, because the silo does not send it.
func TestAnswersOutlastARestart(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	for id := range 6 {
		w.do(d, action{id: id, x: id, y: id, how: 1})
	}

	w.do(d, action{id: 6})
	want := w.shown(d)

	for w.denied = 1 << 2; slices.ContainsFunc(d.vars.byID[w.id].log, func(e *entry) bool { return !e.done }); w.restart(d) {
		w.small(d)
		d.session.up = d.session.up[:1]
		w.until(func() bool { return d.answered != d.settled })
		w.sync(d)
	}

	require.False(t, d.Waits(wire.ID{}, 2), "Flush does not wait for the base of the first two")
	require.Equal(t, 1, d.Count(), "the refused one counts until it is in Refused")
	require.Equal(t, want, w.shown(d))

	w.runUntilIdle()
	require.Equal(t, "[1 3 4 5]", w.shown(d).elements)
	require.EqualValues(t, 1<<2, refusedIDs(d))
	require.Zero(t, d.logs.bytes)
}

// A push of an earlier session reaches the ledger late, and its delta overtakes the answer to a smaller one.
func TestWhatComesDuringAHandInStaysStaged(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for _, broken := range []bool{false, true} {
		w, d := alone(&plain()[3])
		d.config.faults.lateDeltas = mutations.Switch(broken)
		w.doSome(d, 0, 10)
		want := w.shown(d)
		v := d.vars.byID[w.id]
		late := commit.HandIn{Owner: commit.OwnerOf("p"), Now: w.now}
		for _, e := range v.log {
			late.Changes = append(late.Changes, e.Change)
		}

		w.small(d)
		var answer []byte
		w.until(func() bool {
			i := slices.IndexFunc(d.session.down[0], func(b []byte) bool { return must(DecodeMessage(b)).Handed != nil })
			if i >= 0 && v.earlyComplete && d.Count() < 8 {
				answer = d.session.down[0][i]
			}
			return answer != nil
		})

		rest := must(commit.DecodeHanded(w.apply(commit.EncodeEntry(late)).Reply))
		ok(d.Receive(Silo, Message{Deltas: rest.Deltas}))
		ok(d.Receive(Silo, must(DecodeMessage(answer))))
		require.Equal(t, broken, w.shown(d).sum != want.sum)
	}
}

// What the silo has sent waits for the answer to a change, and that answer comes from a peer.
func TestAPeersReceiptReleasesWhatWasStaged(t *testing.T) {
	w, add := calmWorld(t)
	a, b := w.devices[0], w.devices[1]
	w.peers = true
	w.connectPair(a, b)
	w.runUntilIdle()
	add(a)
	a.session.up = nil
	a.session.held = nil
	ok(a.Receive(Silo, Message{Deltas: []commit.Delta{{Variable: w.id, Bytes: trace(1<<20, nil)}}}))
	staged := func() bool { return !must(a.Read(w.id)).(*tracedState).ids.known(20) }
	require.True(t, staged())

	w.until(func() bool { return a.Count() == 0 })
	require.False(t, staged())
}

// The first changes of the opening were applied, and the others have observed them and each other.
func TestChangesThatWereNeverSentOutlastTheLedgersMemory(t *testing.T) {
	t.Parallel()
	for _, s := range slices.Concat(plain(), drafted()) {
		w, d := alone(&s)
		w.doSome(d, 0, 16)
		w.restart(d)
		w.doSome(d, 16, 20)

		if waiting := d.Count(); waiting > 4 {
			w.small(d)
			w.until(func() bool {
				d.GiveWay(d.Count() <= waiting-3)
				d.pusher.limiter.urgentUpTo = 0
				return d.pusher.inFlight == nil && d.Count() <= waiting-3
			})
		}

		w.age()
		w.sync(d)
		w.restart(d)
		w.doSome(d, 20, 24)
		want := w.shown(d)
		w.runUntilIdle()
		require.Empty(t, d.Refused(), s.kind.Name())
		require.Equal(t, want, w.atSilo(), s.kind.Name())
		require.Equal(t, want, w.shown(d), s.kind.Name())
	}
}

func TestAChangeThatMayHaveBeenAppliedComesBackAsUnknown(t *testing.T) {
	t.Parallel()
	for _, oldSilos := range []bool{false, true} {
		w, d := alone(&plain()[3])
		w.mutated.noTombstones = oldSilos
		w.doSome(d, 0, 3)
		w.small(d)
		w.until(func() bool { return w.applied != 0 })
		w.restart(d)
		w.age()
		w.runUntilIdle()
		want := map[bool][]ids{false: {0b111, 0b001}, true: {0b001, 0b111}}[oldSilos]
		require.Equal(t, want, []ids{w.applied, refusedIDs(d)})
		require.Equal(t, commit.CauseForgotten, d.Refused()[0].Refusal)
	}
}

// The ledger gets to know the device again, by more openings than it keeps, while the silo postpones the old changes.
func TestOldChangesThatArePostponedAreAcceptedLater(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[3])
	w.doSome(d, 0, 1)
	w.runUntilIdle()
	w.disconnect(d)
	w.doSome(d, 1, 3)
	w.age()
	w.small(d)
	w.until(func() bool { return d.session.inFlight != nil })
	later := commit.Answered{Sequence: d.session.inFlight.Changes[0].Sequence(), Stop: commit.CauseLater}
	d.session.inFlight = nil
	ok(d.Receive(Silo, Message{Handed: &commit.Handed{Sequences: []commit.Answered{later}}}))

	for range 12 {
		d.openings.reopen(false)
		other := commit.Change{Opening: d.openings.current, Variable: wire.NewID(w.id.Kind(), "other"), Number: 1, Refusal: commit.CauseDenied}
		w.apply(commit.EncodeEntry(commit.HandIn{
			Owner:   commit.OwnerOf("p"),
			Now:     w.now,
			Device:  d.openings.current.Device,
			Open:    d.meta.open,
			Changes: []commit.Change{other},
		}))
	}

	w.runUntilIdle()
	require.Empty(t, d.Refused())
	require.EqualValues(t, 0b111, w.applied)
}

func TestAProbeWhoseAnswerIsLostIsMadeAgain(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[3])
	w.doSome(d, 0, 1)
	w.runUntilIdle()
	w.disconnect(d)
	w.doSome(d, 1, 3)
	w.age()
	w.small(d)
	w.until(func() bool { return d.session.inFlight != nil })
	w.restart(d)
	w.runUntilIdle()
	require.Empty(t, d.Refused())
	require.EqualValues(t, 0b111, w.applied)
}

// The store cannot know what its original has sent, or under which names. The world fails if a change is applied twice.
func TestAnOldBackupCountsNothingTwice(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		original func(*world, *simDevice)
		unknown  ids
	}{
		"was lost at once": {func(w *world, _ *simDevice) { w.age() }, 0},
		"has sent them": {func(w *world, _ *simDevice) {
			w.runUntilIdle()
			w.age()
		}, 0b110},
		"is in use": {func(w *world, d *simDevice) {
			w.runUntilIdle()
			w.age()
			w.doSome(d, 3, 4)
			w.runUntilIdle()
		}, 0b110},
		"has renewed them": {func(w *world, _ *simDevice) {
			w.age()
			w.runUntilIdle()
		}, 0},
		"did so a year ago": {func(w *world, _ *simDevice) {
			w.age()
			w.age()
			w.runUntilIdle()
			w.age()
		}, 0b110},
		"has been run a lot": {func(w *world, d *simDevice) {
			for id := 3; id < 15; id++ {
				w.restart(d)
				w.doSome(d, id, id+1)
				w.runUntilIdle()
			}

			w.age()
		}, 0b110},
	} {
		w, d := alone(&plain()[3])
		w.doSome(d, 0, 1)
		w.runUntilIdle()
		w.disconnect(d)
		w.doSome(d, 1, 3)
		backup := &simDevice{disk: w.survivor(d)}
		c.original(w, d)
		w.devices = []*simDevice{backup}
		w.disconnect(d)
		w.open(backup)
		w.runUntilIdle()
		require.Equal(t, []ids{0b111, c.unknown}, []ids{w.applied & 0b111, refusedIDs(backup)}, "the original %s", name)
	}
}

func TestAnyNumberOfOfflineStarts(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	w.do(d, action{id: 0, x: 1, y: 1, how: 1})

	for start := range 3 * maxOpenings {
		if start%500 == 0 {
			w.restart(d)
		} else {
			d.openings.reopen(false)
		}

		w.do(d, action{id: maxActions, x: 2, y: 2, how: 1})
	}

	w.do(d, action{id: 1, x: 1})
	w.runUntilIdle()
	require.Empty(t, d.Refused())
	require.Equal(t, "[2]", w.atSilo().elements)
}

func (w *world) redo(d *simDevice, r Refused) error {
	records, err := d.Remake(r)
	w.act(d)
	if len(records) > 0 {
		d.relaxed = append(d.relaxed, records)
		write(d.disk, d.relaxed...)
		d.Stored(1)
		w.act(d)
	}

	return err
}

// Later changes remove what earlier ones have added, and what the silos had before.
func TestRefusedChangesAreMadeAgain(t *testing.T) {
	t.Parallel()
	for _, s := range slices.Concat(plain(), drafted()) {
		for _, startsOver := range []bool{false, true} {
			name := fmt.Sprint(s.kind.Name(), " ", startsOver)
			w, d := alone(&s)
			w.doSome(d, 0, 6)
			w.runUntilIdle()
			w.disconnect(d)
			w.doSome(d, 6, 24)
			want := w.shown(d)
			waiting := d.Count()
			w.denied = 1<<24 - 1<<6

			if startsOver {
				d.StartOver()
			}

			w.runUntilIdle()
			require.Len(t, d.Refused(), waiting, name)
			w.denied, d.answered, d.settled = 0, 0, 0

			for i, r := range d.Refused() {
				require.NoError(t, w.redo(d, r), name)
				require.ErrorIs(t, w.redo(d, r), ErrDismissed, name)
				if i%3 == 1 {
					w.restart(d)
				} else if i%5 == 2 {
					w.runUntilIdle()
				}
			}

			w.runUntilIdle()
			require.Equal(t, want, w.atSilo(), name)

			for key := range d.disk {
				require.NotContains(t, []byte{changePrefix, redonePrefix, refusedPrefix}, key[0], name)
			}
		}
	}
}

// The ledger of a restored cluster gives the same dots to other elements. The removal of a set names its element.
func TestARemovalByDotsIsNotMadeInAnotherCluster(t *testing.T) {
	t.Parallel()
	for subject, want := range map[int]error{0: nil, 11: ErrOtherCluster} {
		w, d := alone(&plain()[subject])
		w.do(d, action{id: 0, how: 1})
		w.runUntilIdle()
		w.disconnect(d)
		w.do(d, action{id: 1})
		d.meta.cluster = "the one before"
		d.StartOver()
		require.ErrorIs(t, w.redo(d, d.Refused()[0]), ErrNotHeld)

		w.runUntilIdle()
		w.restart(d)
		require.Equal(t, want, w.redo(d, d.Refused()[0]))
	}
}

func TestRefusalsAreBoundedByRefusingWrites(t *testing.T) {
	t.Parallel()
	w, d := alone(&plain()[3])
	d.config.MaxPending = 500
	op := trace(0, crdt.CounterOp{N: 1}.Append(nil))
	for d.refused.bytes/2 <= d.config.MaxPending {
		must(d.Make(w.id, op))
		d.Stored(1)
		d.StartOver()
	}
	_, err := d.Make(w.id, op)
	require.ErrorIs(t, err, ErrUndismissed)

	first := d.Refused()[0]
	must(d.Remake(first))
	d.NotStored()
	require.NoError(t, w.redo(d, first), "the refusal has outlasted the full disk")
	must(d.Make(w.id, op))
}

// Each run gets one chunk. In between, an earlier release may have used the store.
func TestAFetchGoesOnInTheNextRun(t *testing.T) {
	t.Parallel()
	for _, earlierRelease := range []bool{false, true} {
		w, d := alone(&plain()[0])
		for i := range 100 {
			w.join(w.replicas[0], w.id, trace(0, crdt.NewSet[int]().Add(&crdt.Minter{Actor: crdt.Actor(1<<63 + uint64(i))}, i).Append(nil, ints)))
		}

		for runs := 0; !d.Current(w.id); runs++ {
			require.Less(t, runs, 120)
			w.sync(d)
			if earlierRelease && runs == 3 {
				d.disk[metadataKey(w.id)] = wire.AppendInt(wire.AppendBool(nil, 1, true), 2, w.now)
			}

			w.restart(d)
			require.Equal(t, runs > 0 && !(earlierRelease && runs == 3), len(d.vars.byID[w.id].staged) > 0)
			require.Equal(t, "[]", w.shown(d).elements)

			w.small(d)
			w.hear(d.session)
			w.serve(d.session)
			ok(d.Receive(Silo, must(DecodeMessage(d.session.down[1][0]))))
			w.act(d)
		}

		require.Equal(t, w.atSilo(), w.shown(d))
		w.sync(d)

		for key := range d.disk {
			require.NotEqualValues(t, chunkPrefix, key[0])
		}
	}
}

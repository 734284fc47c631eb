package device

import (
	"bytes"
	"flag"
	"fmt"
	"math/bits"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var (
	histories = flag.Uint64("histories", 1_000, "how many random histories to run")
	firstSeed = flag.Uint64("seed", 0, "the seed of the first")
)

const (
	maxActions = 28 // their amounts fit an int64
	steps      = 150
	// Every meshEvery seeds there is one more history, of meshSteps among four peers. One of them may be of an older build.
	meshEvery, meshSteps = 17, 500
)

// oracle says what a set of changes must show. It makes each change a second time, under a replica id of its own that is
// never translated, on a state with exactly the changes that its maker showed.
type oracle struct {
	events []event

	acknowledged ids // by their devices
	denied       ids // the silos refuse them
	applied      ids // by the ledger, or made at a replica
	doubled      int // checks at which a device showed a change twice, as it may
}

type event struct {
	action
	saw       ids
	op, delta []byte // ideal ones
}

func idealActor(id int) crdt.Actor { return crdt.Actor(100 + id) }

func (w *world) ideal(of ids) wire.Object {
	state := w.subject.lattice().New()
	for id, e := range w.events {
		if of.known(id) && len(e.delta) > 0 {
			must(state.Join(e.delta))
		}
	}

	return state
}

// propose returns a random operation on a state, and the event that it is; nil if it changes nothing.
func (w *world) propose(state *tracedState) ([]byte, event) {
	return w.proposeAs(state, w.ideal(state.ids))
}

func (w *world) proposeAs(state *tracedState, ideal wire.Object) ([]byte, event) {
	e := event{action: action{len(w.events), w.r.IntN(3), w.r.IntN(3), w.r.IntN(12)}, saw: state.ids}
	op := w.subject.operation(state.inner, e.action)
	if op == nil || e.id == maxActions {
		return nil, e
	}

	if same := w.subject.operation(ideal, e.action); same != nil {
		e.op = must(ideal.Prepare(w.now, same))
		delta, _, err := w.subject.lattice().Effect(idealActor(e.id), nil, e.op)
		e.delta = must(delta, err)
	}

	return trace(1<<e.id, op), e
}

func (w *world) change(d *simDevice) {
	v := d.vars.get(w.id)
	if !d.blind && !v.complete {
		return // it has started over
	}

	state := d.visibleState.view(v).(*tracedState)
	if !w.canTell(v, state) {
		return
	}

	op, e := w.propose(state)
	if op == nil || d.blind && !w.lattice.Blind(op) {
		return
	}

	record := must(d.Make(w.id, op))
	w.act(d)
	if record.Key == "" {
		return
	}

	w.say("%s makes %+v, having seen %b", d.name, e.action, e.saw)
	w.events, d.drafts = append(w.events, e), append(d.drafts, draft{Record: record, id: e.id})
	if w.r.IntN(10) == 0 {
		w.denied |= 1 << e.id
	} else if w.dependenciesOf(1<<e.id)&w.denied != 0 {
		w.denied, w.deniedIndirectly = w.denied|1<<e.id, w.deniedIndirectly|1<<e.id
	}

	if w.mutated.answersEarly {
		w.acknowledged |= 1 << e.id
	}
}

// canTell reports whether the oracle can tell what a change of a state observes. It cannot if that shows a change twice, or if a change
// that will be refused hides one of the two.
func (w *world) canTell(v *variable, state *tracedState) bool {
	logged := loggedIDs(v)
	hides := logged&v.baseState().(*tracedState).ids != 0 && logged&w.denied != 0
	return !hides && w.subject.read(state.inner).elements == w.subject.read(w.ideal(state.ids)).elements
}

func loggedIDs(v *variable) (logged ids) {
	for _, e := range v.log {
		id, _ := untrace(e.Op)
		logged |= id
	}
	return logged
}

func refusedIDs(d *simDevice) (refused ids) {
	for _, r := range d.Refused() {
		id, _ := untrace(r.Op)
		refused |= id
	}
	return refused
}

func (w *world) changeAtSilo(at int) {
	r := w.replicas[at]
	op, e := w.propose(r.state.(*tracedState))
	if op == nil {
		return
	}

	w.say("replica %d makes %+v, having seen %b", at, e.action, e.saw)
	delta, own, err := w.lattice.Effect(crdt.Actor(1<<63+w.replicaIDs+uint64(at)), r.own, must(r.state.Prepare(w.now, op)))
	ok(err)
	r.own, w.events, w.applied = own, append(w.events, e), w.applied|1<<e.id
	w.join(r, w.id, delta)
	w.replicas[1-at].queue = append(w.replicas[1-at].queue, commit.Delta{Bytes: delta})
}

// wrong says how a state differs from what its changes must show; "" if it does not. A counter's row may be ahead of the
// changes that a state is known to have, unless exact.
func (w *world) wrong(state *tracedState, exact bool) string {
	got := w.subject.read(state.inner)

	// An addition that is resubmitted may replace fewer additions of its element than it did, so a removal may leave one.
	lenient := w.lostEpoch != 0 && strings.HasSuffix(w.id.Kind(), "set") && w.id.Kind() != "of-set" && w.id.Kind() != "gset"
	if want := w.subject.read(w.ideal(state.ids)).elements; got.elements != want && !lenient {
		return fmt.Sprintf("shows %s, not %s", got.elements, want)
	}

	return w.wrongApartFromElements(state, got, exact)
}

func (w *world) wrongApartFromElements(state *tracedState, got reading, exact bool) string {
	for id := 0; id < maxActions && w.subject.counts; id++ {
		times := got.sum >> (2 * id) & 3
		if times > 1 || times == 0 && state.ids.known(id) || times == 1 && !state.ids.known(id) && (exact || !w.applied.known(id)) {
			return fmt.Sprintf("counts change %d %d times", id, times)
		}
	}

	for key := 0; key < 3 && w.subject.writes != nil; key++ {
		var writes, overwritten ids
		mayLack := false

		for id, e := range w.events {
			if k, _ := w.subject.writes(e.action); k == key && state.ids.known(id) {
				writes = writes | 1<<id
				overwritten = overwritten | e.saw
			}
		}

		for id, e := range w.events {
			_, removes := w.subject.writes(e.action)
			mayLack = mayLack || removes && (writes&^overwritten).known(id)
		}

		if id, has := got.winners[key]; has && !(writes&^overwritten).known(id) || !has && writes != 0 && !mayLack {
			return fmt.Sprintf("shows write %d (%v) under key %d, and the last are %b", id, has, key, writes&^overwritten)
		}
	}

	return ""
}

// check holds each device against the oracle.
func (w *world) check() {
	for _, d := range w.devices {
		object, err := d.Read(w.id)
		if d.blind {
			w.require(err != nil, "%s shows what it does not hold", d.name)
			continue
		}

		state := must(object, err).(*tracedState)
		v := d.vars.byID[w.id]
		var logged ids
		lost := w.denied
		if w.aged {
			lost |= refusedIDs(d)
		}

		for _, e := range v.log {
			id, _ := untrace(e.Op)
			w.require(logged&id == 0, "%s has a change twice in its log", d.name)
			logged |= id
			saw := w.events[bits.TrailingZeros32(uint32(id))].saw
			w.require(w.blind || saw&^state.ids&^lost == 0, "%s shows %b without %b, which its maker saw", d.name, id, saw&^state.ids)
		}

		base := v.baseState().(*tracedState)
		w.require(state.ids == base.ids|logged, "%s shows %b, and has %b and %b", d.name, state.ids, base.ids, logged)
		w.watch(d, state)
		wrong := w.wrong(state, false)
		if wrong == "" || w.aged && lost&w.applied != 0 && logged != 0 {
			continue // a change that waits may have observed one whose names are lost
		}
		if (d.received || w.copies) && w.showsRefused(v, state) {
			continue
		}

		// It may show a change twice if somebody else has pushed it and its receipt has not arrived.
		w.require((d.received || w.copies) && (logged&w.applied != 0 || w.blind && logged != 0), "%s %s", d.name, wrong)
		w.doubled++
	}
}

// showsRefused reports whether a state is right, except that it has elements of refused changes which changes in its base have
// removed. The ledger has no dots for those elements, so only a receipt takes them away. See "Limits" in docs/edge.md.
func (w *world) showsRefused(v *variable, state *tracedState) bool {
	refused := map[crdt.Actor]bool{}
	for _, e := range v.log {
		id, _ := untrace(e.Op)
		if r := findReceipt(v.receipts, e.Opening.Name); w.refusedEver&id != 0 && (r == nil || r.Count < e.Number) {
			refused[idealActor(bits.TrailingZeros32(uint32(id)))] = true
		}
	}

	if len(refused) == 0 {
		return false
	}

	lattice := w.subject.lattice()
	want := w.ideal(loggedIDs(v))
	for id, e := range w.events {
		if !v.baseState().(*tracedState).ids.known(id) || len(e.delta) == 0 {
			continue
		}

		op := must(lattice.(renamer).Renamed(e.op, func(observed crdt.Run, each func(crdt.Run)) {
			if !refused[observed.Actor] {
				each(observed)
			}
		}))

		delta, _, err := lattice.Effect(idealActor(id), nil, op)
		ok(err)
		if len(delta) > 0 {
			must(want.Join(delta))
		}
	}

	got := w.subject.read(state.inner)
	return got.elements == w.subject.read(want).elements && w.wrongApartFromElements(state, got, false) == ""
}

// watch checks that a watcher's copy is what the device shows.
func (w *world) watch(d *simDevice, state *tracedState) {
	if d.name == "A" && len(w.events) < 8 { // some begin late
		return
	}

	if whole := must(d.Pull(w.id, &d.watcher)); whole != nil {
		d.copy = whole.(wire.Copyable).Clone()
	}

	for _, n := range d.watcher.Novelties {
		must(d.copy.Join(n))
	}

	w.require(d.copy.Hash() == state.Hash(), "a watcher of %s has %v, not %v", d.name, d.copy, state)
}

// finish lets all arrive, and checks that everybody has the same, with each change once.
func (w *world) finish() {
	w.say("all come to rest")
	w.runUntilIdle()
	final := w.replicas[0].state.(*tracedState)
	w.require(final.ids == w.applied, "a replica has %b, and %b were applied", final.ids, w.applied)
	w.require(w.dependenciesOf(w.applied)&^w.applied == 0, "changes were applied without %b, which they build on", w.dependenciesOf(w.applied)&^w.applied)
	w.require(bytes.Equal(final.State(), w.replicas[1].state.State()), "the replicas differ")
	w.require(w.wrong(final, true) == "", "a replica %s", w.wrong(final, true))

	var refused ids
	for _, d := range w.devices {
		w.require(d.Count() == 0 && d.logs.bytes == 0, "%s still has %d changes of %d bytes", d.name, d.Count(), d.logs.bytes)
		w.require(abs(d.Now()-w.now) < 2*jumpTolerance, "the clock of %s stays off", d.name)

		for _, r := range d.Refused() {
			id, _ := untrace(r.Op)
			refused |= id
			if r.Reason == ErrLost.Error() || w.lostEpoch != 0 && r.Refusal == commit.CauseTooOld {
				w.require(w.lostEpoch != 0 && (w.applied&id == 0 || w.copies || w.peers), "%s has a wrong refusal: %+v", d.name, r)
				continue
			}

			if r.Reason == crdt.Orphaned {
				w.require(w.dependenciesOf(id)&^w.applied != 0, "%s has a needless refusal of %b: all that it builds on was applied", d.name, id)
				continue
			}

			w.require(w.denied&id != 0 || r.Refusal == commit.CauseForgotten || r.Refusal == commit.CauseTooOld,
				"%s has a refusal without a reason: %+v", d.name, r)
			w.require(w.denied&id != 0 || w.copies || w.peers || w.aged, "%s has a refusal although nobody else had its changes: %+v", d.name, r)

			// It may have observed a change of which nobody knows what became, or whose name was forgotten while it travelled.
			tooOld := r.Refusal == commit.CauseTooOld || r.Refusal == commit.CauseForgotten && w.tooOld&id != 0
			inDoubt := tooOld && (d.blind || w.overdue&id != 0 || w.events[bits.TrailingZeros32(uint32(id))].saw&refusedIDs(d) != 0)
			w.require((w.denied|w.applied)&id != 0 || w.copies || w.peers || inDoubt, "%s has a refusal of a change that the ledger never had: %+v", d.name, r)
		}

		if w.mutated.keepsLittle {
			refused |= leftoverIDs(d)
			if d.blind {
				refused |= w.everApplied // they were beyond the limit
			}
		}

		for _, restarted := range []bool{false, true} {
			if restarted {
				w.restart(d)
			}

			if object, err := d.Read(w.id); !d.blind {
				state := must(object, err).(*tracedState)
				w.require(state.ids == final.ids && w.wrong(state, true) == "", "%s has %b, not %b, or %s", d.name, state.ids, final.ids, w.wrong(state, true))
				w.require(!restarted || bytes.Equal(state.State(), final.State()), "%s has stored %v, not %v", d.name, state, final)
			}
		}
	}

	w.require(w.acknowledged&^w.applied&^refused == 0, "changes %b were acknowledged and are lost", w.acknowledged&^w.applied&^refused)
	w.require(w.applied&w.denied == 0, "changes %b were denied and applied", w.applied&w.denied)
	w.require(bytes.Equal(snapshotOf(w.ledger), snapshotOf(w.follower)), "the snapshots of the ledgers differ")

	for _, name := range namesIn(final.inner.State()) {
		w.require(!name.OnDevice() || w.subject.builds, "a replica has the name of a device: %v", final)
	}
}

// namesIn returns every number in an encoding that is long enough to be a replica id of a device. Timestamps are shorter.
func namesIn(b []byte) (names []crdt.Actor) {
	for i := 0; i+9 <= len(b); i++ {
		if (i == 0 || b[i-1] < 0x80) && !slices.ContainsFunc(b[i:i+8], func(c byte) bool { return c < 0x80 }) && b[i+8] >= 0x40 && b[i+8] < 0x7f {
			names = append(names, crdt.Actor(b[i+8])<<56)
		}
	}

	return names
}

// run plays the history of a seed.
func run(seed uint64, subjects []subject, m mutation) (w *world, err error) {
	defer func() {
		p := recover()
		if _, bug := p.(runtime.Error); bug {
			p = fmt.Sprintf("%v\n%s", p, debug.Stack())
		}

		if p != nil && w == nil {
			err = fmt.Errorf("seed %d: %v", seed, p)
		} else if p != nil {
			err = fmt.Errorf("seed %d (go test -run TestHistories -seed %[1]d -histories 1), %v: %v\n%s", seed, w.id, p, strings.Join(w.story, "\n"))
		}
	}()

	w = newWorld(seed, &subjects[seed%uint64(len(subjects))], m)
	if m.groups {
		w.playGroups()
		return w, nil
	}

	step := w.step
	n := steps
	if m.mesh > 0 {
		step = w.meshStep
		n = meshSteps
	}

	if m.restores {
		w.stepsWithARestore()
		n = 0
	}

	for range n {
		step()
		w.check()
	}

	w.finish()
	return w, nil
}

// Devices with the real ledger and every type: lost answers, crashes, full disks, copied stores, wrong clocks, peers, and
// a ledger that forgets them.
func TestHistories(t *testing.T) {
	t.Parallel()

	subjects := slices.Concat(plain(), drafted())
	changes, doubled := 0, 0
	for seed := *firstSeed; seed < *firstSeed+*histories; seed++ {
		w, err := run(seed, subjects, mutation{})
		require.NoError(t, err)
		changes = changes + len(w.events)
		doubled = doubled + min(w.doubled, 1)

		if seed%meshEvery == 0 {
			_, err = run(seed, subjects, mutation{mesh: 4})
			require.NoError(t, err)
		}
	}

	t.Logf("%d histories of %d types with %d changes; in %d a device showed a change twice until its next push", *histories, len(subjects), changes, doubled)
}

// The removal gets the ledger's name of the addition, which has its answer and is not in the base yet.
func TestARenewedRemovalKeepsItsElementHidden(t *testing.T) {
	_, err := run(19645, slices.Concat(plain(), drafted()), mutation{})
	require.NoError(t, err)
}

// The change is made after the device has connected, and before the base has the old change that it has observed.
func TestANewChangeMayObserveAForgottenOne(t *testing.T) {
	_, err := run(25172, slices.Concat(plain(), drafted()), mutation{})
	require.NoError(t, err)
}

// A clock that is ahead begins an opening, whose first change removes what the opening before has added.
func TestAChangeFromTheFutureMayObserveAForgottenOne(t *testing.T) {
	w, err := run(81189, slices.Concat(plain(), drafted()), mutation{})
	require.NoError(t, err)
	require.True(t, w.applied.known(3), "the removal is applied")
}

// A peer's write arrives after the silo has sent the write that replaces it. Nobody has heard that the first was refused.
func TestARefusedWriteOfAPeerLeavesWithItsReceipt(t *testing.T) {
	subjects := plain()
	multi := slices.IndexFunc(subjects, func(s subject) bool { return s.kind.Name() == "multi" })
	w := newWorld(2, &subjects[multi], mutation{})
	w.reliable = true
	a, b := w.devices[0], w.devices[1]
	shows := func() string { return w.subject.read(must(b.Read(w.id)).(*tracedState).inner).elements }
	w.disconnect(a)
	for range 2 {
		w.change(a)
		w.sync(a)
	}
	w.denied = 1 << 0
	late := a.vars.byID[w.id].log[0].Change
	w.runUntilIdle()
	require.Equal(t, "[1]", shows())

	w.disconnect(b)
	w.connectPair(a, b)
	require.NoError(t, b.Receive(w.met, Message{Share: &Share{Variable: w.id, Changes: []commit.Change{late}}}))
	w.disconnectPair(a, b)
	require.Equal(t, "[0 1]", shows())
	v := b.vars.byID[w.id]
	require.True(t, w.showsRefused(v, b.visibleState.view(v).(*tracedState)))
	require.False(t, w.showsRefused(v, &tracedState{0b11, w.ideal(1 << 0).(wire.Copyable)}), "the oracle excuses nothing else")
	w.runUntilIdle()
	require.Equal(t, "[1]", shows())

	_, err := run(32488, slices.Concat(plain(), drafted()), mutation{})
	require.NoError(t, err)
}

func TestMutationsAreCaught(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for name, c := range map[string]struct {
		mutation
		says string
	}{
		"the ledger forgets counts":                  {mutation{forgetsCounts: true}, "twice"},
		"observed names are not translated":          {mutation{untranslated: true}, "shows"},
		"a device does not translate observed names": {mutation{faults: faults{untranslated: true}}, "shows"},
		"a base is taken without its counts":         {mutation{faults: faults{noStaging: true}}, "2 times"},
		"an opening is kept over a restart":          {mutation{faults: faults{sameOpening: true}}, "are lost"},
		"peers exchange logs without bases":          {mutation{faults: faults{noPeerBases: true}}, "which its maker saw"},
		"a change overtakes one that is held back":   {mutation{faults: faults{overtaking: true}, mesh: 4}, "which its maker saw"},
		"a change is answered before it is stored":   {mutation{answersEarly: true}, "are lost"},
		"answers are not stored":                     {mutation{faults: faults{forgetsAnswers: true}}, "whose answer it has had"},
		"a change that was applied gets a new name":  {mutation{faults: faults{noTombstoneCounts: true}}, "applies change"},
		"a change that was never sent gets none":     {mutation{noTombstones: true}, "never had"},
		"the clock is measured once in a session":    {mutation{faults: faults{fixedOffset: true}}, "stays off"},
		"a silo that went back is not noticed":       {mutation{faults: faults{noMarks: true}, restores: true}, ", not "},
		"a change is resubmitted with its old dots":  {mutation{faults: faults{sameDots: true}, restores: true}, "a replica shows"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			subjects := plain()
			for seed := range uint64(2_000) {
				if _, err := run(seed, subjects, c.mutation); err != nil && strings.Contains(strings.SplitN(err.Error(), "\n", 2)[0], c.says) {
					return
				}
			}

			t.Fatal("no history has noticed it")
		})
	}
}

package device

import (
	"bytes"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A history with groups has several variables of one type. All devices hold the first two, and the prefix of the next two. The
// first device has created "new", and the silos refuse to send it until they have had a change of it. Devices hold and release
// "some" as they like. All hold "single", which is of a kind that no group changes.
var simKeys = []string{"", "b", "p/1", "p/2", "new", "some", "single"}

const groupSteps = 300

// grouping is the part of a world that has groups.
type grouping struct {
	groups           []simGroup
	steps            []commit.Fed    // of the ledger, from its first group on
	moot             ids             // their variable was like a new one after them, so the empty state shows them
	in               map[wire.ID]ids // the changes of each variable
	released         ids             // a device has released their variable since
	deniedIndirectly ids             // they are denied only because of their groups, or of what they build on
	stuck            wire.ID         // its changes have to wait
	createdAt        bool            // the silos have had a change of the new variable
	oldSilo          bool            // the next sessions are with a build without groups
	oldPeer          *simDevice      // to its peers, it is of such a build
}

type simGroup struct {
	members, saw ids // saw is of all variables
}

func (w *world) key(key string) wire.ID {
	if key == "single" {
		return wire.NewID(key, key)
	}
	return wire.NewID(w.id.Kind(), key)
}

func (w *world) beginGroups() {
	w.in = map[wire.ID]ids{}
	for _, d := range w.devices {
		ok(d.Hold(w.key("b")))
		ok(d.Hold(w.key("single")))
		if w.r.IntN(3) > 0 {
			ok(d.Hold(w.key("some")))
		}

		ok(d.HoldPrefix(w.key("p/"), false))
	}

	ok(w.devices[0].Create(w.key("new")))
	if w.r.IntN(4) == 0 {
		w.oldPeer = w.devices[2]
	}

	w.runUntilIdle()
}

// shows returns the changes that a device shows, and all of the variables that it can read.
func (w *world) shows(d *simDevice) (shown, readable ids) {
	_, _, unlisted := d.Keys(w.key("p/"), false)
	for _, key := range simKeys {
		id := w.key(key)
		state, err := d.Read(id)
		if err == nil {
			shown |= state.(*tracedState).ids
		}

		switch {
		case err != nil && d.Asked(id) && unlisted != nil:
		case err != nil && d.Asked(id) && d.ranges.includes(id): // its key is missing. Changes that wait have no base to show on
			readable |= w.in[id] &^ w.moot &^ loggedIDs(d.vars.byID[id])
		case d.ranges.includes(id):
			readable |= w.in[id] &^ w.moot
		case err == nil && d.vars.byID[id].onlyLocal(): // the silos have refused it so far
			readable |= w.in[id] &^ w.everApplied
		case err == nil:
			readable |= w.in[id]
		}
	}

	return shown, readable | shown
}

// isLikeNew says that no reader can tell a state from the empty one, also after a write that has not seen it.
func (w *world) isLikeNew(state wire.Copyable) bool {
	if !state.Empty() {
		return false
	}

	l := w.subject.lattice()
	for x := range 3 {
		used := state.Clone()
		fresh := l.New()
		op := w.subject.operation(fresh, adding(x))
		if op == nil {
			continue
		}

		if delta, _, err := l.Effect(idealActor(-1), nil, must(fresh.Prepare(1, op))); len(must(delta, err)) > 0 {
			must(used.Join(delta))
			must(fresh.Join(delta))
		}

		if !reflect.DeepEqual(w.subject.read(used), w.subject.read(fresh)) {
			return false
		}
	}

	return true
}

// changeSome makes a group, or a single change.
func (w *world) changeSome(d *simDevice) {
	defer w.act(d)

	g := d.NewGroup()
	size := w.r.IntN(5)
	made := simGroup{}
	var records []Record
	for range max(size, 1) {
		id := w.key(pick(w.r, simKeys))
		d.Presume(id)
		object, err := d.ReadIn(g, id)
		if err != nil || size > 0 && id.Key() == "single" || !w.canTell(d.vars.byID[id], object.(*tracedState)) {
			continue
		}

		op, e := w.propose(object.(*tracedState))
		if op == nil {
			continue
		}

		if before := len(g.entries); size == 0 {
			records = []Record{must(d.Make(id, op))}
			if records[0].Key == "" {
				return
			}
		} else {
			ok(d.Add(g, id, op))
			if len(g.entries) == before {
				continue
			}
		}

		w.say("%s makes %+v in %v, in a group: %v", d.name, e.action, id, size > 0)
		w.events, w.in[id], made.members = append(w.events, e), w.in[id]|1<<e.id, made.members|1<<e.id
	}

	if made.members == 0 {
		return
	}

	made.saw, _ = w.shows(d)
	if size > 0 {
		records, w.groups = must(d.MakeGroup(g)), append(w.groups, made)
	}

	last := len(w.events) - 1
	d.drafts = append(d.drafts, draft{Record: records[0], id: last, rest: records[1:], group: made.members})
	if w.r.IntN(5) == 0 {
		w.say("%b will be refused", made.members)
		w.denied, w.deniedIndirectly = w.denied|made.members, w.deniedIndirectly|made.members&^(1<<last)
	}
}

func (w *world) groupStep() {
	switch n := w.r.IntN(100); {
	case n < 2:
		w.stuck = w.key(pick(w.r, append(simKeys, "none", "none", "none")))
		w.say("changes of %v wait", w.stuck)
	case n < 3:
		w.oldSilo = !w.oldSilo
	case n < 5:
		d := pick(w.r, w.devices)
		id := w.key("some")
		w.say("%s holds %v: %v", d.name, id, !d.Asked(id))

		if d.Asked(id) {
			d.Release(id)
			w.released |= w.in[id]
		} else {
			ok(d.Hold(id))
		}

		w.act(d)
	case n < 45:
		if all := w.due(); len(all) > 0 {
			pick(w.r, all)()
		}
	default:
		w.step()
	}
}

// holdBack removes from a push the changes that have to wait, as a gateway does, and returns their answers.
func (w *world) holdBack(s *simSession, h *commit.HandIn) (later []commit.Answered) {
	all, inOrder := h.Changes, h.HasGroup()
	w.require(!inOrder || all[0].Grouped() && !s.old, "%s pushes a group that the silo cannot accept", s.device.name)
	h.Changes = nil
	for unit := range commit.Units(all) {
		waits := slices.ContainsFunc(unit, func(c commit.Change) bool { return c.Variable == w.stuck })
		for _, c := range unit {
			if w.mutated.ungrouped {
				c.Group = commit.Group{}
			}

			if !waits {
				h.Changes, w.createdAt = append(h.Changes, c), w.createdAt || c.Variable.Key() == "new"
			} else if !inOrder || h.Changes == nil {
				later = append(later, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: "stuck"})
			}
		}

		if waits && inOrder {
			break
		}
	}

	return later
}

// list answers a Follow.
func (w *world) list(s *simSession, f Follow) {
	l := &Listed{Prefix: f.Prefix, Number: f.Number, Ends: true}
	for s.replica.pos < s.step.Pos {
		w.replicate(s.replica)
	}

	for _, key := range simKeys {
		if id := w.key(key); Under(id, f.Prefix) && !s.held[id] && !equalsNewState(w.stateAt(s.replica, id)) {
			l.Keys = append(l.Keys, key)
		}
	}

	s.follows = f
	w.catchUp(s, f.Prefix)
	s.send(0, Message{Listed: l})
}

// checkGroups holds the ledger and each device against what groups promise.
func (w *world) checkGroups() {
	sure := !w.aged && w.lostEpoch == 0 // all refusals are the silos' own
	for _, g := range w.groups {
		applied := g.members & w.applied
		w.require(applied == 0 || applied == g.members, "the ledger has applied %b, a part of the group %b", applied, g.members)
		w.require(applied == 0 || !sure || g.saw&^w.applied&^w.denied == 0, "the ledger has applied %b before %b", applied, g.saw&^w.applied)
	}

	for _, d := range w.devices {
		shown, readable := w.shows(d)
		for _, g := range w.groups {
			some := shown & g.members
			if some == 0 {
				continue
			}

			w.require(some == g.members&readable, "%s shows %b, a part of the group %b", d.name, some, g.members)
			lacks := g.saw & readable &^ shown &^ w.denied
			if everywhere := w.in[w.id] | w.in[w.key("b")] | w.in[w.key("single")]; w.peers { // one may have lacked another base
				lacks &= everywhere | ^w.applied
			}

			w.require(lacks == 0 || !sure, "%s shows the group %b without %b, which its maker saw", d.name, g.members, lacks)
		}
	}

	_, err := w.devices[0].Read(w.key("new"))
	w.require(err == nil || w.lostEpoch != 0, "A cannot read what it has created: %v", err)
}

// finishGroups lets all arrive, and checks that everybody has the same.
func (w *world) finishGroups() {
	w.say("all come to rest")
	w.stuck, w.oldSilo = wire.ID{}, false

	for _, d := range w.devices {
		if d.session != nil && d.session.old {
			w.disconnect(d)
		}
	}

	w.runUntilIdle()
	for _, d := range w.devices { // a copy of the store may have earned the right to the new variable
		d.session.send(0, Message{Confirmed: true})
	}

	w.runUntilIdle()
	w.checkGroups()
	var refused ids
	for _, d := range w.devices {
		w.require(d.Count()+d.logs.bytes+len(d.groups.byID)+len(d.groups.ordered) == 0, "%s still has %d changes of %d bytes", d.name, d.Count(), d.logs.bytes)
		for key := range d.disk {
			w.require(key[0] != metaPrefix || len(key) == 1, "%s still keeps earlier builds out", d.name)
		}

		own := refusedIDs(d)
		refused |= own
		if w.mutated.keepsLittle {
			refused |= leftoverIDs(d) | w.everApplied&w.released // beyond the limit, only a copy keeps a change
		}

		w.require(own&^w.denied == 0 || w.aged || w.lostEpoch != 0 || w.copies || w.peers, "%s has refusals without a reason: %b", d.name, own&^w.denied)
		for _, g := range w.groups {
			w.require(own&g.members == 0 || own&g.members == g.members || w.aged || w.lostEpoch != 0, "%s reports a part of the group %b", d.name, g.members)
		}

		w.restart(d)
		var want []string
		for _, key := range simKeys {
			final := w.stateAt(w.replicas[0], w.key(key)).(*tracedState)
			w.require(final.ids == w.applied&w.in[w.key(key)] && w.wrong(final, true) == "",
				"a replica of %q has %b, or %s", key, final.ids, w.wrong(final, true))

			if strings.HasPrefix(key, "p/") && !final.Empty() {
				want = append(want, key)
			}
			if state, err := d.Read(w.key(key)); err == nil || key <= "b" {
				w.require(bytes.Equal(must(state, err).State(), final.State()), "%s has stored %v in %q, not %v", d.name, state, key, final)
			}
		}

		keys, _, err := d.Keys(w.key("p/"), true)
		w.require(err == nil && slices.Equal(keys, want), "%s has the keys %v, not %v: %v", d.name, keys, want, err)
	}

	w.require(w.acknowledged&^w.applied&^refused == 0, "changes %b were acknowledged and are lost", w.acknowledged&^w.applied&^refused)
	w.require(w.applied&w.denied == 0, "changes %b were denied and applied", w.applied&w.denied)
}

func (w *world) playGroups() {
	w.beginGroups()
	var restore func(bool)
	backup := w.r.IntN(groupSteps / 3)
	for i := range groupSteps {
		if w.mutated.restores && i == backup {
			restore = w.backUp()
		} else if w.mutated.restores && i == groupSteps*2/3 {
			restore(w.r.IntN(2) == 0)
		}

		w.groupStep()
		w.checkGroups()
	}

	w.finishGroups()
}

// Groups, new keys and prefixes, through all events of TestHistories, and with variables that wait, earlier builds and restores.
func TestHistoriesWithGroups(t *testing.T) {
	t.Parallel()

	subjects := slices.Concat(plain(), drafted())
	var groups, applied, resubmitted int
	for seed := *firstSeed; seed < *firstSeed+(*histories+5)/6; seed++ {
		w, err := run(seed, subjects, mutation{groups: true, restores: seed%3 == 0, keepsLittle: seed%15 == 0})
		require.NoError(t, err)

		for _, g := range w.groups {
			groups = groups + 1
			applied = applied + int(min(g.members&w.applied, 1))
		}

		resubmitted += w.resubmitted
	}

	require.GreaterOrEqual(t, 2*applied, groups)
	t.Logf("%d of %d groups were applied; %d changes again after a restore", applied, groups, resubmitted)
}

func TestMutationsOfGroupsAreCaught(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for name, c := range map[string]struct {
		mutation
		says string
	}{
		"the ledger takes the changes one by one":   {mutation{ungrouped: true}, "applied [01]+, a part"},
		"a refusal takes back only its own change":  {mutation{faults: faults{partialRollback: true}}, "shows [01]+, a part"},
		"a group overtakes a change that waits":     {mutation{faults: faults{prematureGroups: true}}, "applied [01]+ before"},
		"a peer gets a group before its past":       {mutation{faults: faults{unorderedGroups: true}}, "which its maker saw"},
		"a new variable is refused before it began": {mutation{faults: faults{earlyDenial: true}}, "what it has created"},
		"the silo does not name new keys":           {mutation{unnamed: true}, "has the keys"},
		"bases take an applied group one by one":    {mutation{faults: faults{noCuts: true}}, "shows [01]+, a part"},
		"a group is shown before its new keys":      {mutation{faults: faults{lateKeys: true}}, "shows [01]+, a part"},
		"a group comes from a peer with a part":     {mutation{faults: faults{narrowPeers: true}}, "shows [01]+, a part"},
		"a first copy comes from an older peer":     {mutation{faults: faults{oldCopies: true}}, "shows [01]+, a part"},
		"a replica is ahead of the silo's ledger":   {mutation{unchecked: true}, "shows [01]+, a part"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c.groups = true
			subjects := plain()
			says := regexp.MustCompile("^.*" + c.says)
			for seed := range uint64(2_000) {
				if _, err := run(seed, subjects, c.mutation); err != nil && says.MatchString(err.Error()) {
					return
				}
			}

			t.Fatal("no history has noticed it")
		})
	}
}

package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A connection begins with meet: the device asks for the bases that it holds, says which changes it has (Counts), and ends
// with a greeting. Once the peer has greeted too, serve sends each base that the peer has asked for, and offer sends the
// changes that it lacks. Later, bases calls shareBase when a base moves, and other parts call shareLog when a log grows.
// Changes go to peers only while the silo is not about to answer for them.

// peerSet has the connections to peers, and sends each peer what it lacks: first the bases that it asks for, then the changes of the
// logs. For what peers send, see peerInput.
type peerSet struct {
	*env
	openings *openings
	groups   *groupOrder
	logs     *changeLogs
	fetcher  *fetcher
	ranges   *ranges
	display  *display
	history  *history

	all   []*peer
	trees *tree.Forest[crdt.Actor, PeerID] // see trees.go
}

// peer is one connection to another device of the same principal. peerSet and peerInput share it.
type peer struct {
	id PeerID

	// What it has said of itself.
	greeted     bool
	can         Abilities
	vouchedTime int64                      // how much of clock.unsure the peer's clock has counted too; see dates.go
	wants       map[wire.ID]*want          // the variables that it holds
	prefixes    []wire.ID                  // the prefixes that it holds
	released    map[wire.ID]bool           // variables that this device holds and the peer has released. They are not listed to it while they are empty
	has         map[commit.Sequence]uint64 // changes that it needs no more

	// What it was sent.
	asked          map[wire.ID]*asked // what it was asked for
	offeredUpTo    map[wire.ID]uint64 // the turn up to which a log was offered to it
	allOfferedUpTo uint64             // the turn up to which all logs were offered to it, because of groups
	stoppedAt      uint64             // the group at which offers have stopped, because a part of it has left the logs
	marked         uint64             // history.marked when it was last sent the marks
	treeState

	// What it has sent.
	partial  *Share // whose rest is to come
	arrivals arrivals
	noRoom   bool             // one of its changes has found no room
	ignored  map[wire.ID]bool // variables that are ignored, because it has sent something of them that the device could not take
}

// want is a variable that a peer has asked for.
type want struct {
	number uint64
	digest []byte // until it is served
	served bool   // its base has all that this device's has
}

// asked is a variable that a peer was asked for.
type asked struct {
	number   uint64
	served   bool
	rejected bool // its copy was of another cut. It is asked again when the device has one
}

// Meet begins a connection to a peer, whose id is new and not Silo.
func (m *Machine) Meet(id PeerID) { m.peers.meet(id) }

// meet is [Machine.Meet].
func (ps *peerSet) meet(id PeerID) {
	p := &peer{
		id: id, marked: ps.history.marked - 1, // differs from the count, so the first data carries the marks
		wants: map[wire.ID]*want{}, released: map[wire.ID]bool{}, has: map[commit.Sequence]uint64{},
		asked: map[wire.ID]*asked{}, offeredUpTo: map[wire.ID]uint64{}, ignored: map[wire.ID]bool{},
		treeState: treeState{pruned: map[crdt.Actor]bool{}, checkedUpTo: map[wire.ID]uint64{}},
	}

	ps.all = append(ps.all, p)
	ps.out.wake()
	all := ps.vars.sorted()
	ps.ask(p, slices.Clone(all))

	var counts []Count
	for _, v := range all {
		at := map[crdt.Actor]int{}
		for _, e := range v.log {
			if _, listed := at[e.Opening.Name]; !listed {
				at[e.Opening.Name], counts = len(counts), append(counts, Count{Sequence: e.Sequence()})
			}
			counts[at[e.Opening.Name]].Number = e.Number
		}
	}

	ps.sendCounts(p, counts)
	greeting := Message{Greeted: true, Now: ps.clock.now(), Can: Can}
	for _, held := range ps.ranges.all {
		// Between peers, the number of a Follow only has to differ from 0.
		greeting.Follows = append(greeting.Follows, Follow{held.id, 1})
	}

	if ps.config.Trees {
		greeting.Opening = ps.openings.current.Name
	}

	ps.send(p, greeting)
}

// Part ends a connection to a peer.
func (m *Machine) Part(id PeerID) { m.peers.part(id) }

// part is [Machine.Part].
func (ps *peerSet) part(id PeerID) {
	if !PeersLinked {
		return
	}

	ps.all = slices.DeleteFunc(ps.all, func(p *peer) bool {
		if p.id == id {
			p.opening = 0 // what it has sent may still be in an inbox
		}
		return p.id == id
	})

	ps.out.wake()
	ps.trees.Forget(id)
	ps.graftAll()
}

// Peers returns how many peers are connected.
func (m *Machine) Peers() int { return len(m.peers.all) }

// find returns nil if the connection has ended.
func (ps *peerSet) find(id PeerID) *peer {
	if i := slices.IndexFunc(ps.all, func(p *peer) bool { return p.id == id }); i >= 0 {
		return ps.all[i]
	}
	return nil
}

// send sends a message. One that has data also gets the marks, unless the peer has them.
func (ps *peerSet) send(p *peer, message Message) {
	if hasData := message.Share != nil || message.Group != nil || message.Cut != nil; hasData && p.marked != ps.history.marked {
		p.marked, message.Past = ps.history.marked, &Past{Marks: slices.Clone(ps.meta.marks)}
	}
	ps.out.send(p.id, message)
}

// forgetClocks forgets what the clocks of the peers have confirmed, because a silo has set that of the device.
func (ps *peerSet) forgetClocks() {
	for _, p := range ps.all {
		p.vouchedTime = 0
	}
}

// ask asks a peer for those of some variables that the device is to hold.
func (ps *peerSet) ask(p *peer, all []*variable) {
	all = slices.DeleteFunc(all, func(v *variable) bool { return !v.asked || v.barred })
	for part := range slices.Chunk(all, MaxWants) {
		f := &Fetch{Number: ps.fetcher.nextNumber()}
		for _, v := range part {
			f.Wants, p.asked[v.id] = append(f.Wants, v.want(v.base)), &asked{number: f.Number}
		}
		ps.send(p, Message{Fetch: f})
	}
}

// askAll asks all peers for a variable.
func (ps *peerSet) askAll(v *variable) {
	for _, p := range ps.all {
		ps.ask(p, []*variable{v})
	}
}

// release tells all peers that the device no longer holds a variable.
func (ps *peerSet) release(id wire.ID) {
	for _, p := range ps.all {
		delete(p.asked, id)
		ps.send(p, Message{Release: []wire.ID{id}})
	}
}

// serve sends a peer what it lacks of the base of v. It does nothing unless the peer has asked for v and has greeted, and v
// can be read.
func (ps *peerSet) serve(p *peer, v *variable) {
	if !PeersLinked {
		return
	}

	w := p.wants[v.id]
	if w == nil || w.served || !p.greeted || ps.display.unreadable(v) != nil || ps.config.faults.noPeerBases.On() {
		return
	}

	pieces, err := v.baseState().Pieces(w.digest, batchBytes)
	if err != nil {
		delete(p.wants, v.id) // its build has another type of that name
		return
	}

	for piece := range pieces {
		ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{piece}, More: true}})
	}

	w.served = true
	w.digest = nil
	ps.send(p, Message{Share: &Share{Variable: v.id, Answers: w.number, Confirmed: v.confirmed, Receipts: slices.Clone(v.receipts)}})
}

// serveAll is serve for all peers.
func (ps *peerSet) serveAll(v *variable) {
	for _, p := range ps.all {
		ps.serve(p, v)
	}
}

// baseDropped has the next base of a variable served anew, because it may be older than the last.
func (ps *peerSet) baseDropped(id wire.ID) {
	for _, p := range ps.all {
		if w := p.wants[id]; w != nil && w.served {
			*w = want{number: w.number}
		}
	}
}

// shareBase passes the novelty and the new receipts of a base on to the peers, except to from, which has sent them. A peer
// that does not hold the variable gets only the receipts, which tell it what it need not hand in.
func (ps *peerSet) shareBase(v *variable, from *peer, novelty []byte, news []Receipt, taken []*entry) {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		if a := p.asked[v.id]; a != nil && a.rejected && v.complete {
			ps.ask(p, []*variable{v})
		}

		ps.tellKey(p, v)
		switch w := p.wants[v.id]; {
		case w != nil && !w.served:
			ps.serve(p, v)
		case w != nil && len(novelty) > batchBytes && p != from:
			ps.shareLarge(p, v, novelty, news)
		case w != nil && len(novelty)+len(news) > 0 && p != from:
			ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{novelty}, Confirmed: v.confirmed, Receipts: news}})
		case w == nil && len(taken) > 0 && len(news) > 0 && p.greeted && p != from:
			ps.send(p, Message{Share: &Share{Variable: v.id, Receipts: news}})
		}
	}
}

// shareLarge sends a novelty in several messages.
func (ps *peerSet) shareLarge(p *peer, v *variable, novelty []byte, news []Receipt) {
	state := v.lattice.New()
	_, _ = state.Join(novelty)                 // the base has just returned it
	pieces, _ := state.Pieces(nil, batchBytes) // only a digest can be wrong
	for piece := range pieces {
		ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{piece}, More: true}})
	}

	ps.send(p, Message{Share: &Share{Variable: v.id, Confirmed: v.confirmed, Receipts: news}})
}

// siloWillAnswer says whether the silo is about to answer for the changes of a variable. Peers then exchange none of them.
func (ps *peerSet) siloWillAnswer(v *variable) bool {
	return ps.silo.online() && ps.silo.stalled == "" && v.waits == "" && !ps.groups.holdsUp(v)
}

// shareLog is offer for all peers.
func (ps *peerSet) shareLog(v *variable) {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		ps.offer(p, v)
	}
}

// offer sends a peer the changes of a variable that it lacks, after all groups that wait (offerGroups). It sends none while
// the silo is about to answer for them, while hand-backs come before them, or while they depend on a friend's change, which
// the peer may lack.
func (ps *peerSet) offer(p *peer, v *variable) {
	if !p.greeted || ps.siloWillAnswer(v) || len(v.log) == 0 || len(v.handBacks) > 0 || ps.friends.logNeedsFriend(v) || !ps.offerGroups(p) {
		return
	}
	ps.sendChanges(p, ps.offered(p, v))
}

// offerAgain has all logs offered from their beginnings, because their entries have got other turns.
func (ps *peerSet) offerAgain() {
	for _, p := range ps.all {
		clear(p.offeredUpTo)
	}
}

// expose returns e as it is sent to p. It notes that p has the change, and may hand it in.
func (ps *peerSet) expose(p *peer, e *entry) commit.Change {
	ps.clock.noteAhead(ps.vars.byID[e.Variable], e, p.vouchedTime)
	p.has[e.Sequence()] = max(p.has[e.Sequence()], e.Number)
	e.exposed = true
	c := e.Change
	c.Refusal = 0
	c.Reason = ""

	return c
}

// sendChanges sends those of some entries of one variable that a peer lacks.
func (ps *peerSet) sendChanges(p *peer, entries []*entry) {
	var changes []commit.Change
	var sent []*entry
	size := 0
	for i, e := range entries {
		if p.lacks(e) {
			c := ps.expose(p, e)
			changes, sent, size = append(changes, c), append(sent, e), size+c.Size()
		}

		if len(changes) > 0 && (size > batchBytes || i == len(entries)-1) {
			ps.send(p, Message{Share: &Share{Variable: e.Variable, Changes: changes, Dates: datesOf(sent)}})
			changes = nil
			sent = nil
			size = 0
		}
	}
}

// offerGroups sends a peer the groups that it lacks, each after all changes before it. It says whether later changes may follow.
func (ps *peerSet) offerGroups(p *peer) bool {
	if len(ps.groups.byID) == 0 || p.allOfferedUpTo >= ps.groups.lastTurn {
		return true
	}
	if p.can&CanGroup == 0 || ps.logs.handingBack > 0 || ps.friends.carries(ps.groups.lastTurn) { // the peer may lack the changes of friends
		return false
	}

	for all := ps.logs.since(p.allOfferedUpTo); len(all) > 0 && all[0].turn <= ps.groups.lastTurn; {
		n := 1
		for n < len(all) && all[n].travelsWith(all[n-1]) {
			n++
		}

		switch together := all[:n]; {
		case !together[0].Grouped() && !ps.config.faults.loneGroups.On():
			ps.sendChanges(p, together)
		case together[0].Grouped() && slices.ContainsFunc(together, p.lacks):
			if isPartialGroup(together) { // the peer gets it with the bases
				p.stoppedAt = together[0].Group.ID
				return false
			}

			g := &Grouped{Refused: together[0].hidden}
			for _, e := range together {
				g.Changes = append(g.Changes, ps.expose(p, e))
			}

			g.Dates = datesOf(together)
			ps.send(p, Message{Group: g})
		}

		all = all[n:]
	}

	p.allOfferedUpTo = ps.groups.lastTurn
	return true
}

// travelsWith says whether an entry can be in one message with the one before it.
func (e *entry) travelsWith(before *entry) bool {
	return e.Group.Follows(before.Group) || !e.Grouped() && !before.Grouped() && e.Variable == before.Variable
}

// resumeOffers goes on with the offers that have stopped at a partial group, once all of that group has left the logs.
func (ps *peerSet) resumeOffers() {
	for _, p := range ps.all {
		if PeersLinked && p.stoppedAt != 0 && ps.groups.byID[p.stoppedAt] == nil {
			p.stoppedAt = 0
			for _, v := range ps.vars.sorted() {
				ps.offer(p, v)
			}
		}
	}
}

// sendFollow tells all peers that the device holds a prefix, or no longer does.
func (ps *peerSet) sendFollow(f Follow) {
	for _, p := range ps.all {
		ps.send(p, Message{Follows: []Follow{f}})
	}
}

// takeFollow notes which keys a peer wants to hear of, and names those that the device has.
func (ps *peerSet) takeFollow(p *peer, f Follow) {
	others := p.prefixes[:0] // smaller in a browser than slices.DeleteFunc
	for _, id := range p.prefixes {
		if id != f.Prefix {
			others = append(others, id)
		}
	}

	p.prefixes = others
	if f.Number == 0 || len(p.prefixes) >= MaxPrefixes {
		return
	}

	p.prefixes = append(p.prefixes, f.Prefix)
	for _, v := range ps.vars.matching(func(v *variable) bool { return Under(v.id, f.Prefix) }) {
		ps.tellKey(p, v)
	}
}

func (ps *peerSet) tellKeys() {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		for _, v := range ps.vars.sorted() {
			ps.tellKey(p, v)
		}
	}
}

// mustNameKey says whether p must be told of v, a key of a range, so that it does not take the key for a new one. A variable
// that reads as empty may still have the removals of a group.
func (ps *peerSet) mustNameKey(p *peer, v *variable) bool {
	return !vacant(v.baseState()) || !isEmpty(v) && ps.meta.grouped.Has(v.id) && !p.released[v.id]
}

// tellKey names a variable to a peer that holds one of its prefixes, and has not asked for it.
func (ps *peerSet) tellKey(p *peer, v *variable) {
	for _, prefix := range p.prefixes {
		if Under(v.id, prefix) && p.wants[v.id] == nil && ps.display.unreadable(v) == nil && ps.mustNameKey(p, v) {
			ps.send(p, Message{Listed: &Listed{Prefix: prefix, Keys: []string{v.id.Key()}}})
			return
		}
	}
}

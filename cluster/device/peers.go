package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A connection begins with addPeer: the device asks for the bases that it holds, announces which changes it has (Counts), and ends
// with a greeting (Message.Greeted). Once the peer has greeted too, serve sends each base that the peer has asked for, and offer
// sends the changes that it lacks. Later, bases calls shareBase when a base advances, and other components call shareLog when a
// log grows. Changes are sent to peers only while no answer from the silo is expected for them.
//
// See doc.go for the terms that this file uses.

// peerSet contains the connections to peers, and sends each peer what it lacks: first the bases that it asks for, then the
// changes of the logs. For what peers send, see peerInput.
type peerSet struct {
	*env
	openings     *openings
	groups       *groupOrder
	logs         *changeLogs
	fetcher      *fetcher
	ranges       *ranges
	visibleState *visibleState
	history      *history

	all   []*peer
	trees *tree.Forest[crdt.Actor, PeerID] // see peers_trees.go
}

// peer is one connection to another device of the same principal. peerSet and peerInput share it.
type peer struct {
	id PeerID

	// What the peer has announced about itself.
	greeted       bool
	capabilities  Abilities
	confirmedTime int64                      // how much of clock.uncertainty the peer's clock confirms; see change_timestamps.go
	wants         map[wire.ID]*peerWant      // the variables that it holds
	prefixes      []wire.ID                  // the prefixes that it holds
	released      map[wire.ID]bool           // variables that this device holds and the peer has released; they are not listed to it while they are empty
	known         map[commit.Sequence]uint64 // the last change of each sequence that it does not need

	// What the device has sent to the peer.
	requested      map[wire.ID]*peerRequest // the variables that were requested from it
	offeredUpTo    map[wire.ID]uint64       // the ordinal up to which a log was offered to it
	allOfferedUpTo uint64                   // the ordinal up to which all logs were offered to it, because of groups
	stoppedAt      uint64                   // the group at which offers have stopped, because part of it was removed from the logs
	marksVersion   uint64                   // history.marksVersion when the marks were last sent to it
	treeState

	// What the peer has sent.
	partial      *Share // a Share whose remaining chunks are yet to arrive
	updateQueue  updateQueue
	overCapacity bool             // one of its changes was dropped for lack of capacity
	ignored      map[wire.ID]bool // variables that are ignored, because the device could not accept something that the peer sent for them
}

// peerWant is a variable that a peer has asked for.
type peerWant struct {
	number uint64
	digest []byte // kept until the base is served
	served bool   // the peer's base contains all of this device's base
}

// peerRequest is a variable that was requested from a peer.
type peerRequest struct {
	number   uint64
	served   bool
	rejected bool // the peer's base was at another cut; the request is repeated once the device has a base
}

// Meet registers a new connection to a peer. id must be new and must not be Silo.
func (m *Machine) Meet(id PeerID) { m.peers.addPeer(id) }

// addPeer implements [Machine.Meet].
func (ps *peerSet) addPeer(id PeerID) {
	p := &peer{
		id: id, marksVersion: ps.history.marksVersion - 1, // differs from the current version, so the first data carries the marks
		wants: map[wire.ID]*peerWant{}, released: map[wire.ID]bool{}, known: map[commit.Sequence]uint64{},
		requested: map[wire.ID]*peerRequest{}, offeredUpTo: map[wire.ID]uint64{}, ignored: map[wire.ID]bool{},
		treeState: treeState{pruned: map[crdt.Actor]bool{}, checkedUpTo: map[wire.ID]uint64{}},
	}

	ps.all = append(ps.all, p)
	ps.out.wake()
	vars := ps.vars.sorted()
	ps.ask(p, slices.Clone(vars))

	var counts []Count
	for _, v := range vars {
		countIndex := map[crdt.Actor]int{}
		for _, e := range v.log {
			if _, listed := countIndex[e.Opening.Name]; !listed {
				countIndex[e.Opening.Name], counts = len(counts), append(counts, Count{Sequence: e.Sequence()})
			}
			counts[countIndex[e.Opening.Name]].Number = e.Number
		}
	}

	ps.sendCounts(p, counts)
	greeting := Message{Greeted: true, Now: ps.clock.now(), Can: Can} // Can is the set of capabilities of this build
	for _, heldPrefix := range ps.ranges.all {
		// Between peers, the number of a Follow only has to differ from 0.
		greeting.Follows = append(greeting.Follows, Follow{heldPrefix.id, 1})
	}

	if ps.config.Trees {
		greeting.Opening = ps.openings.current.Name
	}

	ps.send(p, greeting)
}

// Part ends a connection to a peer.
func (m *Machine) Part(id PeerID) { m.peers.removePeer(id) }

// removePeer implements [Machine.Part].
func (ps *peerSet) removePeer(id PeerID) {
	if !PeersLinked {
		return
	}

	ps.all = slices.DeleteFunc(ps.all, func(p *peer) bool {
		if p.id == id {
			p.opening = 0 // the peer's shares may still be in an inbox
		}
		return p.id == id
	})

	ps.out.wake()
	ps.trees.Forget(id)
	ps.graftAll()
}

// Peers returns how many peers are connected.
func (m *Machine) Peers() int { return len(m.peers.all) }

// find returns the peer with the given id, or nil if that connection has ended.
func (ps *peerSet) find(id PeerID) *peer {
	if i := slices.IndexFunc(ps.all, func(p *peer) bool { return p.id == id }); i >= 0 {
		return ps.all[i]
	}
	return nil
}

// send sends a message. If the message contains data, send attaches the marks, which identify the cluster states that the device
// has seen, unless the peer already has them.
func (ps *peerSet) send(p *peer, message Message) {
	if hasData := message.Share != nil || message.Group != nil || message.Cut != nil; hasData && p.marksVersion != ps.history.marksVersion {
		p.marksVersion, message.Past = ps.history.marksVersion, &Past{Marks: slices.Clone(ps.meta.marks)}
	}
	ps.out.send(p.id, message)
}

// forgetClocks forgets what the peers' clocks have confirmed, because a silo has set the device's clock.
func (ps *peerSet) forgetClocks() {
	for _, p := range ps.all {
		p.confirmedTime = 0
	}
}

// ask asks a peer for those variables in vars that the device is to hold.
func (ps *peerSet) ask(p *peer, vars []*variable) {
	vars = slices.DeleteFunc(vars, func(v *variable) bool { return !v.requested || v.accessDenied })
	for part := range slices.Chunk(vars, MaxWants) {
		f := &Fetch{Number: ps.fetcher.nextNumber()}
		for _, v := range part {
			f.Wants, p.requested[v.id] = append(f.Wants, v.want(v.base)), &peerRequest{number: f.Number}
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
		delete(p.requested, id)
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
	if w == nil || w.served || !p.greeted || ps.visibleState.unreadable(v) != nil || ps.config.faults.noPeerBases.On() {
		return
	}

	chunks, err := v.baseState().Pieces(w.digest, batchBytes)
	if err != nil {
		delete(p.wants, v.id) // the peer's build has a different type under that name
		return
	}

	for chunk := range chunks {
		ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{chunk}, More: true}})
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

// baseDropped makes the device serve the next base of a variable from scratch, because it may be older than the previous base.
func (ps *peerSet) baseDropped(id wire.ID) {
	for _, p := range ps.all {
		if w := p.wants[id]; w != nil && w.served {
			*w = peerWant{number: w.number}
		}
	}
}

// shareBase forwards the novelty and the new receipts of a base to all peers except from, which sent them. A peer that does not
// hold the variable gets only the receipts, which tell it which changes it need not push.
func (ps *peerSet) shareBase(v *variable, from *peer, novelty []byte, newReceipts []Receipt, removed []*entry) {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		if a := p.requested[v.id]; a != nil && a.rejected && v.complete {
			ps.ask(p, []*variable{v})
		}

		ps.announceKey(p, v)
		switch w := p.wants[v.id]; {
		case w != nil && !w.served:
			ps.serve(p, v)
		case w != nil && len(novelty) > batchBytes && p != from:
			ps.shareLarge(p, v, novelty, newReceipts)
		case w != nil && len(novelty)+len(newReceipts) > 0 && p != from:
			ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{novelty}, Confirmed: v.confirmed, Receipts: newReceipts}})
		case w == nil && len(removed) > 0 && len(newReceipts) > 0 && p.greeted && p != from:
			ps.send(p, Message{Share: &Share{Variable: v.id, Receipts: newReceipts}})
		}
	}
}

// shareLarge sends a novelty in several messages.
func (ps *peerSet) shareLarge(p *peer, v *variable, novelty []byte, newReceipts []Receipt) {
	state := v.lattice.New()
	_, _ = state.Join(novelty)                 // cannot fail: the base has just returned the novelty
	chunks, _ := state.Pieces(nil, batchBytes) // Pieces fails only for an invalid digest
	for chunk := range chunks {
		ps.send(p, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{chunk}, More: true}})
	}

	ps.send(p, Message{Share: &Share{Variable: v.id, Confirmed: v.confirmed, Receipts: newReceipts}})
}

// siloWillAnswer reports whether the silo is about to answer for the changes of a variable. Peers then exchange none of them.
func (ps *peerSet) siloWillAnswer(v *variable) bool {
	return ps.silo.online() && ps.silo.stalled == "" && v.waitReason == "" && !ps.groups.isBlocked(v)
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

// offer sends a peer the changes of a variable that it lacks, after all pending groups (offerGroups). It sends nothing while the
// silo is about to answer for the changes, while resubmissions precede them, or while they depend on a friend's change, which the
// peer may lack.
func (ps *peerSet) offer(p *peer, v *variable) {
	if !p.greeted || ps.siloWillAnswer(v) || len(v.log) == 0 || len(v.resubmissions) > 0 || ps.friends.logNeedsFriend(v) || !ps.offerGroups(p) {
		return
	}
	ps.sendChanges(p, ps.entriesToOffer(p, v))
}

// offerAgain restarts the offers of all logs from their beginnings, because their entries have new ordinals.
func (ps *peerSet) offerAgain() {
	for _, p := range ps.all {
		clear(p.offeredUpTo)
	}
}

// markSent returns e in the form in which it is sent to p. It records that p has the change, and may push it.
func (ps *peerSet) markSent(p *peer, e *entry) commit.Change {
	ps.clock.noteAhead(ps.vars.byID[e.Variable], e, p.confirmedTime)
	p.known[e.Sequence()] = max(p.known[e.Sequence()], e.Number)
	e.maybeApplied = true
	c := e.Change
	c.Refusal = 0
	c.Reason = ""

	return c
}

// sendChanges sends a peer those of the given entries that it lacks. All entries belong to one variable.
func (ps *peerSet) sendChanges(p *peer, entries []*entry) {
	var changes []commit.Change
	var sent []*entry
	size := 0
	for i, e := range entries {
		if p.lacks(e) {
			c := ps.markSent(p, e)
			changes, sent, size = append(changes, c), append(sent, e), size+c.Size()
		}

		if len(changes) > 0 && (size > batchBytes || i == len(entries)-1) {
			ps.send(p, Message{Share: &Share{Variable: e.Variable, Changes: changes, Dates: notBeforeTimes(sent)}})
			changes = nil
			sent = nil
			size = 0
		}
	}
}

// offerGroups sends a peer the groups that it lacks, each after all changes before it. It reports whether later changes may follow.
func (ps *peerSet) offerGroups(p *peer) bool {
	if len(ps.groups.byID) == 0 || p.allOfferedUpTo >= ps.groups.lastOrdinal {
		return true
	}
	if p.capabilities&CanGroup == 0 || ps.logs.resubmitting > 0 || ps.friends.isRelaying(ps.groups.lastOrdinal) { // the peer may lack the changes from friends
		return false
	}

	for entries := ps.logs.since(p.allOfferedUpTo); len(entries) > 0 && entries[0].ordinal <= ps.groups.lastOrdinal; {
		n := 1
		for n < len(entries) && entries[n].batchesWith(entries[n-1]) {
			n++
		}

		switch batch := entries[:n]; {
		case !batch[0].Grouped() && !ps.config.faults.unorderedGroups.On():
			ps.sendChanges(p, batch)
		case batch[0].Grouped() && slices.ContainsFunc(batch, p.lacks):
			if isPartialGroup(batch) { // the peer gets the group with the bases
				p.stoppedAt = batch[0].Group.ID
				return false
			}

			g := &Grouped{Refused: batch[0].hidden}
			for _, e := range batch {
				g.Changes = append(g.Changes, ps.markSent(p, e))
			}

			g.Dates = notBeforeTimes(batch)
			ps.send(p, Message{Group: g})
		}

		entries = entries[n:]
	}

	p.allOfferedUpTo = ps.groups.lastOrdinal
	return true
}

// batchesWith reports whether e can be sent in the same message as the previous entry.
func (e *entry) batchesWith(previous *entry) bool {
	return e.Group.Follows(previous.Group) || !e.Grouped() && !previous.Grouped() && e.Variable == previous.Variable
}

// resumeOffers resumes the offers that have stopped at a partial group, once that whole group has been removed from the logs.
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

// sendFollow sends a Follow, which tells all peers that the device holds a prefix, or no longer does.
func (ps *peerSet) sendFollow(f Follow) {
	for _, p := range ps.all {
		ps.send(p, Message{Follows: []Follow{f}})
	}
}

// handleFollow records a peer's subscription to a prefix, and announces the keys under it that the device has.
func (ps *peerSet) handleFollow(p *peer, f Follow) {
	others := p.prefixes[:0] // smaller in WebAssembly than slices.DeleteFunc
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
		ps.announceKey(p, v)
	}
}

// announceKeys calls announceKey for every peer and every variable.
func (ps *peerSet) announceKeys() {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		for _, v := range ps.vars.sorted() {
			ps.announceKey(p, v)
		}
	}
}

// mustAnnounceKey reports whether p must be told about v, a key of a range, so that p does not mistake it for a new key. A
// variable that reads as empty may still contain the removals of a group.
func (ps *peerSet) mustAnnounceKey(p *peer, v *variable) bool {
	return !equalsNewState(v.baseState()) || !isEmpty(v) && ps.meta.grouped.Has(v.id) && !p.released[v.id]
}

// announceKey announces a variable to a peer that holds one of its prefixes, and has not asked for it.
func (ps *peerSet) announceKey(p *peer, v *variable) {
	for _, prefix := range p.prefixes {
		if Under(v.id, prefix) && p.wants[v.id] == nil && ps.visibleState.unreadable(v) == nil && ps.mustAnnounceKey(p, v) {
			ps.send(p, Message{Listed: &Listed{Prefix: prefix, Keys: []string{v.id.Key()}}})
			return
		}
	}
}

package device

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// peerInput takes what peers send. A base, a change or a group passes three stages:
//
//  1. It is put together and checked.
//  2. It waits among the peer's arrivals while it could show a part of a group (peers_cut.go).
//  3. A base or a single change waits in the inbox of its variable while the silo is about to answer for that variable.
//
// peerInput maintains peer.arrivals and variable.inbox.
type peerInput struct {
	*env
	openings *openings
	groups   *groupOrder
	logs     *changeLogs
	fetcher  *fetcher
	ranges   *ranges
	cuts     *cuts
	history  *history
	peers    *peerSet
	bases    *bases
	holds    *holds
}

// peerShare is a Share that has arrived whole.
type peerShare struct {
	*Share
	from  *peer
	based bool // with its deltas, the base has all that the peer's had
}

// maxPeerWants bounds the variables that a peer may ask for.
const maxPeerWants = 1 << 16

var errElsewhere = errors.New("a peer has sent a change that belongs elsewhere")

var errTorn = errors.New("a peer has begun to send another variable in the middle of one")

var errRoom = errors.New("changes of the peer found no room here, and do now: it is to connect again")

// receive takes a message of a peer. After an error the connection is to be ended.
func (pi *peerInput) receive(p *peer, message Message) error {
	pi.history.takeMarks(p.id, message.Past)
	for _, id := range message.Release {
		delete(p.wants, id)
		if p.asked[id] != nil {
			p.asked[id].served = false
			p.released[id] = true
		}
	}

	for _, c := range message.Counts {
		p.has[c.Sequence] = max(p.has[c.Sequence], c.Number)
	}

	pi.peers.takeTrees(p, message)
	if f := message.Fetch; f != nil {
		for _, w := range f.Wants {
			delete(p.released, w.Variable)
			p.wants[w.Variable] = &want{number: f.Number, digest: w.Digest}
			if v := pi.vars.byID[w.Variable]; v != nil {
				pi.peers.serve(p, v)
			}
		}
	}

	if len(p.wants) > maxPeerWants {
		return fmt.Errorf("a peer asks for more than %d variables", maxPeerWants)
	}

	for _, f := range message.Follows {
		pi.peers.takeFollow(p, f)
	}

	if message.Listed != nil {
		pi.ranges.listed(message.Listed, false, pi.holds.borrow)
	}

	if message.Greeted {
		now := pi.clock.now()

		// The device is sure only of the time now-unsure. The peer's clock vouches for as much of the rest as it has counted
		// too, provided that the peer waits for the dates of writes (dates.go).
		p.greeted = true
		p.can = message.Can
		p.vouchedTime = 0
		if p.can&canWait != 0 {
			p.vouchedTime = max(0, min(message.Now, now)-(now-pi.clock.unsure))
		}

		all := pi.vars.sorted()
		for _, v := range all { // first, because a group follows all bases
			pi.peers.serve(p, v)
		}

		for _, v := range all {
			pi.peers.offer(p, v)
		}
	}

	if message.Cut != nil {
		pi.takeCut(p, message.Cut)
	}

	switch {
	case message.Share == nil && message.Group == nil:
		return nil
	// Changes of this peer were dropped for lack of room, and there is room now. Only a new connection has them sent again.
	case p.noRoom && pi.logs.bytes < pi.config.MaxPending/8:
		return errRoom
	case message.Share != nil:
		return pi.takeShare(p, message.Share, message.InBatch)
	}

	return pi.hearGroup(p, message.Group, message.InBatch)
}

// takeShare puts the pieces of a Share together, checks the whole, and appends it to the peer's arrivals.
func (pi *peerInput) takeShare(p *peer, s *Share, inBatch bool) error {
	if first := p.partial; first != nil {
		if first.Variable != s.Variable {
			return errTorn
		}
		s.Deltas = append(first.Deltas, s.Deltas...)
		p.partial = nil
	}

	if s.More {
		p.partial = s
		return nil
	}

	bytes := 0
	for _, delta := range s.Deltas {
		bytes += len(delta)
	}

	for _, c := range s.Changes {
		bytes += c.Size()
		if c.Variable != s.Variable || c.Refusal != 0 || c.Reason != "" || c.Group != (commit.Group{}) {
			return errElsewhere
		}
		p.has[c.Sequence()] = max(p.has[c.Sequence()], c.Number)
	}

	a := p.asked[s.Variable]
	if a != nil && s.Answers == a.number {
		a.served = true
	}

	if len(s.Variable.Kind())+len(s.Variable.Key()) > maxName {
		return nil
	}

	if p.ignored[s.Variable] || weighShare(pi.vars.lattice(s.Variable), s) != nil {
		p.ignored[s.Variable] = true // what follows may depend on it; the silo brings all
		return nil
	}

	// The share counts as a base only if it has one (Confirmed), and answers or follows the latest request. Deltas alone
	// would leave a gap.
	if a != nil && (!a.served || s.Confirmed == 0) {
		a = nil
	}

	return pi.arrive(p, arrival{share: s, asked: a, bytes: bytes}, inBatch)
}

// weighShare returns an error if decoding s would take too much memory. The allowance is large, because one piece has many
// changes.
func weighShare(l wire.Lattice, s *Share) error {
	scale := meter.Scale{Spare: 256 * batchBytes}
	for _, delta := range s.Deltas {
		if err := wire.WeighDelta(l, delta, scale); err != nil {
			return err
		}
	}

	for _, c := range s.Changes {
		if err := wire.WeighOperation(l, c.Op, scale); err != nil {
			return err
		}
	}

	return nil
}

// hearGroup checks a peer's group, and appends it to the peer's arrivals.
func (pi *peerInput) hearGroup(p *peer, g *Grouped, inBatch bool) error {
	bytes, ignored := 0, len(p.ignored) > 0 || pi.logs.handingBack > 0 // it may depend on what the device lacks
	for i, c := range g.Changes {
		if !c.Grouped() || i > 0 && !c.Group.Follows(g.Changes[i-1].Group) || c.Refusal != 0 || c.Reason != "" || nameBytes(c.Variable) > maxName {
			return errElsewhere
		}

		p.has[c.Sequence()] = max(p.has[c.Sequence()], c.Number)
		bytes += c.Size()
		ignored = ignored || weighShare(pi.vars.lattice(c.Variable), &Share{Changes: g.Changes[i : i+1]}) != nil
	}

	if ignored || bytes > batchBytes {
		for _, c := range g.Changes {
			p.ignored[c.Variable] = true
		}
		return nil
	}

	return pi.arrive(p, arrival{group: g, bytes: bytes}, inBatch)
}

// takeGroup adds the changes of a peer's group to their logs, all or none.
func (pi *peerInput) takeGroup(p *peer, g *Grouped, bytes int) {
	touched := pi.vars.matching(func(v *variable) bool { return len(v.inbox) > 0 })
	for _, v := range touched {
		pi.readInbox(v)
	}

	for _, v := range append(touched, pi.adoptGroup(p, g, bytes)...) {
		pi.peers.shareLog(v)
		pi.vars.forgetIfUnused(v)
	}
}

// adoptGroup logs the changes of a group that the device lacks, and hides the group if a part of it was refused. It returns
// the variables whose logs have grown.
func (pi *peerInput) adoptGroup(p *peer, g *Grouped, bytes int) (grown []*variable) {
	var lacking []int
	refused := g.Refused
	for i, c := range g.Changes {
		v := pi.vars.get(c.Variable)
		if !pi.openings.has(v, c) {
			lacking = append(lacking, i)
		} else if !refused {
			_, refused = pi.openings.fate(v, &c)
		}

		pi.vars.forgetIfUnused(v)
	}

	if lacking == nil || !pi.hasRoom(p, bytes) {
		return nil
	}

	dates := datesByIndex(g.Dates)
	for _, i := range lacking {
		v := pi.vars.get(g.Changes[i].Variable)
		pi.logShared(v, p, g.Changes[i], dates[i])
		grown = append(grown, v)
	}

	id := g.Changes[lacking[0]].Group.ID
	pi.out.write(groupRecord(id))
	if refused || pi.groups.byID[id][0].hidden {
		pi.groups.hide(id)
	}

	return grown
}

// exchangeWithPeers exchanges the changes of a variable with peers, because the silo does not answer for them.
func (pi *peerInput) exchangeWithPeers(v *variable) {
	pi.readInbox(v)
	pi.peers.shareLog(v)
}

// readInbox takes what peers have sent of a variable.
func (pi *peerInput) readInbox(v *variable) {
	if !PeersLinked {
		return
	}

	inbox := v.inbox
	v.inbox = nil

	for _, s := range inbox {
		if s.based || !v.asked {
			pi.absorbShared(v, s)
		}

		dates := datesByIndex(s.Dates)
		for i, c := range s.Changes {
			pi.adopt(v, s.from, c, dates[i])
		}
	}

	if len(inbox) > 0 && (v.arrived || len(v.early)+len(v.staged)+len(v.answered) > 0) {
		pi.bases.settle(v) // a peer's receipt may have answered the change that these were waiting for
	}
}

// absorbShared takes the base and the receipts of a share.
func (pi *peerInput) absorbShared(v *variable, s peerShare) {
	if s.based && s.Confirmed > v.confirmed {
		pi.vars.confirm(v, s.Confirmed)
		pi.out.changed(v)
	}

	if !v.asked { // no base has these changes, so they can wait for a silo's answer
		s.Receipts = slices.DeleteFunc(slices.Clone(s.Receipts), func(r Receipt) bool { return slices.ContainsFunc(v.log, r.leavesOpen) })
	}

	pi.bases.absorb(v, s.from, s.Deltas, s.Receipts, s.based, func(e *entry) bool {
		r := find(s.Receipts, e.Opening.Name)
		if r == nil || e.Number > r.Count {
			return false
		}

		// The base may contain e, so e must leave the log. But nobody knows whether it was refused, and the application is
		// told so.
		if r.leavesOpen(e) {
			e.Refusal = commit.CauseForgotten
		}

		pi.openings.conclude(e, &r.Receipt)
		return true
	})

	if v.awaitsRight && !v.onlyLocal() { // the peer has handed its first change in
		pi.fetcher.enqueue(v)
	}
}

// leavesOpen says whether a peer's receipt counts a change of this store, but may not know that it was refused.
func (r Receipt) leavesOpen(e *entry) bool {
	return e.own && !e.done && e.Opening.Name == r.Opening && e.Number <= r.Untold
}

// adopt adds a peer's change to the log, unless the device has it. One that finds no room stays with the peer.
func (pi *peerInput) adopt(v *variable, p *peer, c commit.Change, notBefore int64) {
	duplicate := pi.openings.has(v, c)
	pi.peers.arrived(p, c.Opening.Name, duplicate)
	if !duplicate && pi.hasRoom(p, c.Size()) {
		pi.logShared(v, p, c, notBefore)
	}
}

// hasRoom says whether changes of a peer fit into half of Config.MaxPending. After one change has not fitted, no later one
// is taken from this connection, because it may depend on the first.
func (pi *peerInput) hasRoom(p *peer, bytes int) bool {
	p.noRoom = p.noRoom || pi.logs.bytes+bytes > pi.config.MaxPending/2
	return !p.noRoom
}

// logShared stores and shows a change of a peer.
func (pi *peerInput) logShared(v *variable, p *peer, c commit.Change, notBefore int64) {
	e := &entry{Change: c, position: pi.logs.nextPosition(), exposed: true, due: pi.clock.ticks + holdBackTicks, notBefore: notBefore}
	pi.logs.addBytes(e.Size())
	pi.out.write(e.record())
	pi.holds.logChange(v, e)
	pi.peers.announce(p, e)
}

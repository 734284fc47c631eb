package device

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// See doc.go for the terms that this file uses.

// peerInput handles what peers send. A base, a change or a group passes through three stages:
//
//  1. It is reassembled and validated.
//  2. It waits in the peer's queue of unapplied data (peer.updateQueue) while it could show part of a group (peers_cut.go).
//  3. A base or a single change waits in the inbox of its variable while the silo is about to answer for that variable.
//
// peerInput maintains peer.updateQueue and variable.inbox.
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

// peerShare is a Share that has been received completely.
type peerShare struct {
	*Share
	from    *peer
	hasBase bool // after joining its deltas, the base contains all of the peer's base
}

// maxPeerWants bounds the variables that a peer may ask for.
const maxPeerWants = 1 << 16

var errMisplacedChange = errors.New("a peer has sent a change that belongs elsewhere")

var errInterleavedShare = errors.New("a peer has begun to send another variable in the middle of one")

var errCapacityFreed = errors.New("changes from the peer were dropped for lack of capacity, and would fit now: the peer must reconnect")

// receive handles a message from a peer. After an error the host must close the connection.
func (pi *peerInput) receive(p *peer, message Message) error {
	pi.history.recordMarks(p.id, message.Past)
	for _, id := range message.Release {
		delete(p.wants, id)
		if p.requested[id] != nil {
			p.requested[id].served = false
			p.released[id] = true
		}
	}

	for _, c := range message.Counts {
		p.known[c.Sequence] = max(p.known[c.Sequence], c.Number)
	}

	pi.peers.handleTreeFields(p, message)
	if f := message.Fetch; f != nil {
		for _, w := range f.Wants {
			delete(p.released, w.Variable)
			p.wants[w.Variable] = &peerWant{number: f.Number, digest: w.Digest}
			if v := pi.vars.byID[w.Variable]; v != nil {
				pi.peers.serve(p, v)
			}
		}
	}

	if len(p.wants) > maxPeerWants {
		return fmt.Errorf("a peer asks for more than %d variables", maxPeerWants)
	}

	for _, f := range message.Follows {
		pi.peers.handleFollow(p, f)
	}

	if message.Listed != nil {
		pi.ranges.handleListed(message.Listed, false, pi.holds.holdForRead)
	}

	if message.Greeted {
		now := pi.clock.now()

		// The device is certain only of the time now-uncertainty. The peer's clock confirms as much of the remainder as it has
		// counted too, provided that the peer waits for the timestamps of writes (change_timestamps.go).
		p.greeted = true
		p.capabilities = message.Can
		p.confirmedTime = 0
		if p.capabilities&canWait != 0 {
			p.confirmedTime = max(0, min(message.Now, now)-(now-pi.clock.uncertainty))
		}

		vars := pi.vars.sorted()
		for _, v := range vars { // first, because a group follows all bases
			pi.peers.serve(p, v)
		}

		for _, v := range vars {
			pi.peers.offer(p, v)
		}
	}

	if message.Cut != nil {
		pi.handleCut(p, message.Cut)
	}

	switch {
	case message.Share == nil && message.Group == nil:
		return nil
		// Changes from this peer were dropped for lack of capacity, and there is capacity now. The peer sends them again only on a
		// new connection.
	case p.overCapacity && pi.logs.bytes < pi.config.MaxPending/8:
		return errCapacityFreed
	case message.Share != nil:
		return pi.handleShare(p, message.Share, message.InBatch)
	}

	return pi.handleGroup(p, message.Group, message.InBatch)
}

// handleShare reassembles the chunks of a Share, validates the result, and appends it to the peer's update queue.
func (pi *peerInput) handleShare(p *peer, s *Share, inBatch bool) error {
	if first := p.partial; first != nil {
		if first.Variable != s.Variable {
			return errInterleavedShare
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
			return errMisplacedChange
		}
		p.known[c.Sequence()] = max(p.known[c.Sequence()], c.Number)
	}

	a := p.requested[s.Variable]
	if a != nil && s.Answers == a.number {
		a.served = true
	}

	if len(s.Variable.Kind())+len(s.Variable.Key()) > maxName {
		return nil
	}

	if p.ignored[s.Variable] || checkShareSize(pi.vars.lattice(s.Variable), s) != nil {
		p.ignored[s.Variable] = true // what follows may depend on this share; the silo will send everything
		return nil
	}

	// The share counts as a base only if it has one (Confirmed), and answers or follows the latest request. Deltas alone
	// would leave a gap.
	if a != nil && (!a.served || s.Confirmed == 0) {
		a = nil
	}

	return pi.enqueueUpdate(p, peerUpdate{share: s, requested: a, bytes: bytes}, inBatch)
}

// checkShareSize returns an error if decoding s would take too much memory. The Weigh functions estimate that memory. The limit is
// generous, because one delta of a base may combine many changes.
func checkShareSize(l wire.Lattice, s *Share) error {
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

// handleGroup checks a peer's group, and appends it to the peer's update queue.
func (pi *peerInput) handleGroup(p *peer, g *Grouped, inBatch bool) error {
	bytes, ignored := 0, len(p.ignored) > 0 || pi.logs.resubmitting > 0 // the group may depend on changes that the device lacks
	for i, c := range g.Changes {
		if !c.Grouped() || i > 0 && !c.Group.Follows(g.Changes[i-1].Group) || c.Refusal != 0 || c.Reason != "" || nameBytes(c.Variable) > maxName {
			return errMisplacedChange
		}

		p.known[c.Sequence()] = max(p.known[c.Sequence()], c.Number)
		bytes += c.Size()
		ignored = ignored || checkShareSize(pi.vars.lattice(c.Variable), &Share{Changes: g.Changes[i : i+1]}) != nil
	}

	if ignored || bytes > batchBytes {
		for _, c := range g.Changes {
			p.ignored[c.Variable] = true
		}
		return nil
	}

	return pi.enqueueUpdate(p, peerUpdate{group: g, bytes: bytes}, inBatch)
}

// applyGroup adds the changes of a peer's group to their logs, either all of them or none.
func (pi *peerInput) applyGroup(p *peer, g *Grouped, bytes int) {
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
		if !pi.openings.known(v, c) {
			lacking = append(lacking, i)
		} else if !refused {
			_, refused = pi.openings.outcome(v, &c)
		}

		pi.vars.forgetIfUnused(v)
	}

	if lacking == nil || !pi.hasCapacity(p, bytes) {
		return nil
	}

	earliest := notBeforeByIndex(g.Dates)
	for _, i := range lacking {
		v := pi.vars.get(g.Changes[i].Variable)
		pi.logShared(v, p, g.Changes[i], earliest[i])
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

// readInbox applies what peers have sent for a variable.
func (pi *peerInput) readInbox(v *variable) {
	if !PeersLinked {
		return
	}

	inbox := v.inbox
	v.inbox = nil

	for _, s := range inbox {
		if s.hasBase || !v.requested {
			pi.absorbShared(v, s)
		}

		earliest := notBeforeByIndex(s.Dates)
		for i, c := range s.Changes {
			pi.adopt(v, s.from, c, earliest[i])
		}
	}

	if len(inbox) > 0 && (v.fetchEnded || len(v.early)+len(v.staged)+len(v.answered) > 0) {
		pi.bases.mergeStaged(v) // a peer's receipt may have answered the change that the staged data was waiting for
	}
}

// absorbShared applies the base and the receipts of a Share from a peer.
func (pi *peerInput) absorbShared(v *variable, s peerShare) {
	if s.hasBase && s.Confirmed > v.confirmed {
		pi.vars.markAuthorized(v, s.Confirmed)
		pi.out.changed(v)
	}

	if !v.requested { // no base has these changes, so they can wait for a silo's answer
		s.Receipts = slices.DeleteFunc(slices.Clone(s.Receipts), func(r Receipt) bool { return slices.ContainsFunc(v.log, r.mayLackRefusal) })
	}

	pi.bases.absorb(v, s.from, s.Deltas, s.Receipts, s.hasBase, func(e *entry) bool {
		r := findReceipt(s.Receipts, e.Opening.Name)
		if r == nil || e.Number > r.Count {
			return false
		}

		// The base may contain e, so e must be removed from the log. But nobody knows whether it was refused, and the application
		// is told so.
		if r.mayLackRefusal(e) {
			e.Refusal = commit.CauseForgotten
		}

		pi.openings.applyReceipt(e, &r.Receipt)
		return true
	})

	if v.awaitsPermission && !v.onlyLocal() { // the peer has pushed the variable's first change
		pi.fetcher.enqueue(v)
	}
}

// mayLackRefusal reports whether a peer's receipt covers a change of this store, but may not know that it was refused.
func (r Receipt) mayLackRefusal(e *entry) bool {
	return e.own && !e.done && e.Opening.Name == r.Opening && e.Number <= r.Untold
}

// adopt adds a peer's change to the log, unless the device already has it. A change that exceeds the capacity stays with the
// peer.
func (pi *peerInput) adopt(v *variable, p *peer, c commit.Change, notBefore int64) {
	duplicate := pi.openings.known(v, c)
	pi.peers.arrived(p, c.Opening.Name, duplicate)
	if !duplicate && pi.hasCapacity(p, c.Size()) {
		pi.logShared(v, p, c, notBefore)
	}
}

// hasCapacity reports whether changes from a peer fit into half of Config.MaxPending. After one change has not fitted, no later
// change is accepted from this connection, because it may depend on the first.
func (pi *peerInput) hasCapacity(p *peer, bytes int) bool {
	p.overCapacity = p.overCapacity || pi.logs.bytes+bytes > pi.config.MaxPending/2
	return !p.overCapacity
}

// logShared stores and shows a change from a peer.
func (pi *peerInput) logShared(v *variable, p *peer, c commit.Change, notBefore int64) {
	e := &entry{Change: c, position: pi.logs.nextPosition(), maybeApplied: true, holdBackUntil: pi.clock.ticks + holdBackTicks, notBefore: notBefore}
	pi.logs.addBytes(e.Size())
	pi.out.write(e.record())
	pi.holds.logChange(v, e)
	pi.peers.announce(p, e)
}

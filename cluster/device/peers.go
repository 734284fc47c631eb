package device

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// peer is one connection to another device of the same principal.
type peer struct {
	id      PeerID
	greeted bool
	wants   map[wire.ID]*want          // what it holds
	has     map[commit.Sequence]uint64 // changes that it needs no more
	looked  map[wire.ID]uint64         // the turn up to which a log was offered to it
	asked   map[wire.ID]*asked         // what it was asked for
	crowded bool                       // a change of it has found no room
	marked  uint64                     // that of the machine, when the peer was last sent the marks
	heavy   map[wire.ID]bool           // of which it has sent what takes too much memory
	vouches int64                      // for how much of clock.unsure: its own clock has counted that time too
	partial *Share                     // whose rest is to come
	branch

	can      Abilities
	passed   uint64           // the turn up to which all logs were offered to it, because of groups
	prefixes []wire.ID        // that it holds
	rest     uint64           // the group at which offers have stopped, because a part of it has left the logs
	released map[wire.ID]bool // variables of this device that it has given up, and is not told of while they are empty
	arrivals arrivals
}

// want is a variable that a peer has asked for.
type want struct {
	number uint64
	digest []byte // until it is served
	served bool   // its base has all that this device's has
}

// asked is a variable that a peer was asked for.
type asked struct {
	number  uint64
	served  bool
	spurned bool // its copy was of another cut. It is asked again when the device has one
}

// shared is a Share that has arrived whole.
type shared struct {
	*Share
	from  *peer
	based bool // with its deltas, the base has all that the peer's had
}

// maxPeerWants bounds the variables that a peer may ask for.
const maxPeerWants = 1 << 16

// Meet begins a connection to a peer, whose id is new and not Silo.
func (m *Machine) Meet(id PeerID) {
	p := &peer{id: id, marked: m.marked - 1, wants: map[wire.ID]*want{}, has: map[commit.Sequence]uint64{}, looked: map[wire.ID]uint64{}, asked: map[wire.ID]*asked{}}
	p.pruned, p.weighed, p.heavy = map[crdt.Actor]bool{}, map[wire.ID]uint64{}, map[wire.ID]bool{}
	p.released = map[wire.ID]bool{}
	m.peers, m.out.Moved = append(m.peers, p), true
	all := m.sorted()
	m.want(p, slices.Clone(all))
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
	m.sendCounts(p, counts)
	greeting := Message{Greeted: true, Now: m.Now(), Can: Can}
	for _, held := range m.prefixes {
		greeting.Follows = append(greeting.Follows, Follow{held.id, 1})
	}
	if m.config.Trees {
		greeting.Opening = m.opening.Name
	}
	m.send(id, greeting)
}

// Part ends a connection to a peer.
func (m *Machine) Part(id PeerID) {
	if !PeersLinked {
		return
	}
	m.peers, m.out.Moved = slices.DeleteFunc(m.peers, func(p *peer) bool {
		if p.id == id {
			p.opening = 0 // what it has sent may still be in an inbox
		}
		return p.id == id
	}), true
	m.trees.Forget(id)
	m.graftAll()
}

// Peers returns how many peers are connected.
func (m *Machine) Peers() int { return len(m.peers) }

// want asks a peer for those of some variables that the device is to hold.
func (m *Machine) want(p *peer, all []*variable) {
	all = slices.DeleteFunc(all, func(v *variable) bool { return !v.asked || v.barred })
	for part := range slices.Chunk(all, MaxWants) {
		m.fetches++
		f := &Fetch{Number: m.fetches}
		for _, v := range part {
			f.Wants, p.asked[v.id] = append(f.Wants, v.want(v.base)), &asked{number: f.Number}
		}
		m.send(p.id, Message{Fetch: f})
	}
}

// Receive takes a message of the silo or of a peer. After an error the connection is to be ended.
func (m *Machine) Receive(from PeerID, message Message) error {
	if from == Silo && m.silo != nil {
		m.fromSilo(message)
	}
	if !PeersLinked {
		return nil
	}
	i := slices.IndexFunc(m.peers, func(p *peer) bool { return p.id == from })
	if i < 0 {
		return nil
	}
	if m.meta.ahead { // the peer may have started over, and must not get what the cluster has lost
		return &Mismatch{What: "cluster", Stored: m.meta.cluster, Found: m.meta.cluster, Earlier: true}
	}
	if m.friends != nil {
		return m.friends.fromPeer(m.peers[i], message)
	}
	return m.fromPeer(m.peers[i], message)
}

func (m *Machine) fromPeer(p *peer, message Message) error {
	m.takeMarks(p.id, message.Past)
	for _, id := range message.Release {
		if delete(p.wants, id); p.asked[id] != nil {
			p.asked[id].served, p.released[id] = false, true
		}
	}
	for _, c := range message.Counts {
		p.has[c.Sequence] = max(p.has[c.Sequence], c.Number)
	}
	m.takeTrees(p, message)
	if f := message.Fetch; f != nil {
		for _, w := range f.Wants {
			delete(p.released, w.Variable)
			p.wants[w.Variable] = &want{number: f.Number, digest: w.Digest}
			if v := m.variables[w.Variable]; v != nil {
				m.serve(p, v)
			}
		}
	}
	if len(p.wants) > maxPeerWants {
		return fmt.Errorf("a peer asks for more than %d variables", maxPeerWants)
	}
	for _, f := range message.Follows {
		m.takeFollow(p, f)
	}
	if message.Listed != nil {
		m.listed(message.Listed, false)
	}
	if message.Greeted {
		now := m.Now()
		p.greeted, p.can, p.vouches = true, message.Can, max(0, min(message.Now, now)-(now-m.clock.unsure))
		all := m.sorted()
		for _, v := range all { // first, because a group follows all bases
			m.serve(p, v)
		}
		for _, v := range all {
			m.offer(p, v)
		}
	}
	if message.Cut != nil {
		m.takeCut(p, message.Cut)
	}
	switch {
	case message.Share == nil && message.Group == nil:
		return nil
	case p.crowded && m.bytes < m.config.MaxPending/8:
		return errRoom
	case message.Share != nil:
		return m.takeShare(p, message.Share, message.InBatch)
	}
	return m.hearGroup(p, message.Group, message.InBatch)
}

// serve sends a peer what it lacks of a base, once both are ready for that.
func (m *Machine) serve(p *peer, v *variable) {
	if !PeersLinked {
		return
	}
	w := p.wants[v.id]
	if w == nil || w.served || !p.greeted || m.unreadable(v) != nil || m.config.faults.noPeerBases.On() {
		return
	}
	pieces, err := v.baseState().Pieces(w.digest, batchBytes)
	if err != nil {
		delete(p.wants, v.id) // its build has another type of that name
		return
	}
	for piece := range pieces {
		m.send(p.id, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{piece}, More: true}})
	}
	w.served, w.digest = true, nil
	m.send(p.id, Message{Share: &Share{Variable: v.id, Answers: w.number, Confirmed: v.confirmed, Receipts: slices.Clone(v.receipts)}})
}

// shareBase tells peers of what a base has got. Those that do not hold it hear which changes need no hand-in any more.
func (m *Machine) shareBase(v *variable, from *peer, novelty []byte, news []Receipt, taken []*entry) {
	if !PeersLinked {
		return
	}
	for _, p := range m.peers {
		if a := p.asked[v.id]; a != nil && a.spurned && v.complete {
			m.want(p, []*variable{v})
		}
		m.tellKey(p, v)
		switch w := p.wants[v.id]; {
		case w != nil && !w.served:
			m.serve(p, v)
		case w != nil && len(novelty) > batchBytes && p != from:
			m.shareLarge(p, v, novelty, news)
		case w != nil && len(novelty)+len(news) > 0 && p != from:
			m.send(p.id, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{novelty}, Confirmed: v.confirmed, Receipts: news}})
		case w == nil && len(taken) > 0 && len(news) > 0 && p.greeted && p != from:
			m.send(p.id, Message{Share: &Share{Variable: v.id, Receipts: news}})
		}
	}
}

func (m *Machine) shareLarge(p *peer, v *variable, novelty []byte, news []Receipt) {
	state := v.lattice.New()
	_, _ = state.Join(novelty)                 // the base has just returned it
	pieces, _ := state.Pieces(nil, batchBytes) // only a digest can be wrong
	for piece := range pieces {
		m.send(p.id, Message{Share: &Share{Variable: v.id, Deltas: [][]byte{piece}, More: true}})
	}
	m.send(p.id, Message{Share: &Share{Variable: v.id, Confirmed: v.confirmed, Receipts: news}})
}

// turnToPeers exchanges the changes of a variable with peers, because the silo does not answer for them.
func (m *Machine) turnToPeers(v *variable) {
	m.readInbox(v)
	m.shareLog(v)
}

func (m *Machine) shareLog(v *variable) {
	if !PeersLinked {
		return
	}
	for _, p := range m.peers {
		m.offer(p, v)
	}
}

// offer sends a peer the changes of a variable that it lacks.
func (m *Machine) offer(p *peer, v *variable) {
	if !p.greeted || m.calm(v) || len(v.log) == 0 || len(v.back) > 0 || m.tied(v) || !m.offerGroups(p) {
		return
	}
	m.sendChanges(p, m.offered(p, v))
}

// expose returns a change as a peer gets it.
func (m *Machine) expose(p *peer, e *entry) commit.Change {
	m.noteAhead(e, p.vouches)
	p.has[e.Sequence()], e.exposed = max(p.has[e.Sequence()], e.Number), true
	c := e.Change
	c.Refusal, c.Reason = 0, ""
	return c
}

// sendChanges sends those of some entries of one variable that a peer lacks.
func (m *Machine) sendChanges(p *peer, entries []*entry) {
	var changes []commit.Change
	var sent []*entry
	size := 0
	for i, e := range entries {
		if p.lacks(e) {
			c := m.expose(p, e)
			changes, sent, size = append(changes, c), append(sent, e), size+c.Size()
		}
		if len(changes) > 0 && (size > batchBytes || i == len(entries)-1) {
			m.send(p.id, Message{Share: &Share{Variable: e.Variable, Changes: changes, Dates: datesOf(sent)}})
			changes, sent, size = nil, nil, 0
		}
	}
}

var errElsewhere = errors.New("a peer has sent a change that belongs elsewhere")

var errTorn = errors.New("a peer has begun to send another variable in the middle of one")

var errRoom = errors.New("changes of the peer found no room here, and do now: it is to connect again")

// takeShare puts a Share together, and in line.
func (m *Machine) takeShare(p *peer, s *Share, inBatch bool) error {
	if first := p.partial; first != nil {
		if first.Variable != s.Variable {
			return errTorn
		}
		s.Deltas, p.partial = append(first.Deltas, s.Deltas...), nil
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
	if p.heavy[s.Variable] || weighShare(m.lattice(s.Variable), s) != nil {
		p.heavy[s.Variable] = true // what follows may depend on it; the silo brings all
		return nil
	}
	if a != nil && (!a.served || s.Confirmed == 0) {
		a = nil
	}
	return m.arrive(p, arrival{share: s, asked: a, bytes: bytes}, inBatch)
}

// weighShare says why what a peer has sent takes too much memory. Its scale is wide, because a piece has many changes.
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

// readInbox takes what peers have sent.
func (m *Machine) readInbox(v *variable) {
	if !PeersLinked {
		return
	}
	inbox := v.inbox
	v.inbox = nil
	for _, s := range inbox {
		if s.based || !v.asked {
			m.absorbShared(v, s)
		}
		dates := datesByIndex(s.Dates)
		for i, c := range s.Changes {
			m.adopt(v, s.from, c, dates[i])
		}
	}
	if len(inbox) > 0 && (v.arrived || len(v.early)+len(v.staged)+len(v.answered) > 0) {
		m.settle(v) // a peer's receipt may have answered the change that these were waiting for
	}
}

func (m *Machine) absorbShared(v *variable, s shared) {
	if s.based && s.Confirmed > v.confirmed {
		m.confirmOne(v, s.Confirmed)
		m.changed(v)
	}
	if !v.asked { // no base has these changes, so they can wait for a silo's answer
		s.Receipts = slices.DeleteFunc(slices.Clone(s.Receipts), func(r Receipt) bool { return slices.ContainsFunc(v.log, r.leavesOpen) })
	}
	m.absorb(v, s.from, s.Deltas, s.Receipts, s.based, func(e *entry) bool {
		r := find(s.Receipts, e.Opening.Name)
		if r == nil || e.Number > r.Count {
			return false
		}
		if r.leavesOpen(e) {
			e.Refusal = commit.CauseForgotten
		}
		m.conclude(e, &r.Receipt)
		return true
	})
	if v.dormant && !v.unborn() { // the peer has handed its first change in
		m.wantFetch(v)
	}
}

// leavesOpen says whether a peer's receipt counts a change of this store, but may not know that it was refused.
func (r Receipt) leavesOpen(e *entry) bool {
	return e.own && !e.done && e.Opening.Name == r.Opening && e.Number <= r.Untold
}

// fate says what the receipts of a base, or those of its statement, know of a change of this principal. One that they count
// without telling its answer passes for refused.
func (m *Machine) fate(v *variable, c *commit.Change) (counted, refused bool) {
	if m.friends != nil {
		counted, refused = m.friends.fate(c)
	}
	if r := find(v.receipts, c.Opening.Name); r != nil && c.Number <= r.Count {
		_, listed := r.Refused(c.Number)
		return true, refused || listed || c.Number <= r.Untold
	}
	return counted, refused
}

// has says whether the device has a change, or has had it.
func (m *Machine) has(v *variable, c commit.Change) bool {
	if counted, _ := m.fate(v, &c); counted || m.made[c.Sequence()] != nil || c.Opening.Name == m.opening.Name {
		return true
	}
	if slices.ContainsFunc(v.back, func(e *entry) bool { return e.Opening.Name == c.Opening.Name }) {
		return true
	}
	for _, e := range slices.Backward(v.log) {
		if e.Opening.Name == c.Opening.Name {
			return c.Number <= e.Number
		}
	}
	return false
}

// adopt adds a peer's change to the log, unless the device has it. One that finds no room stays with the peer.
func (m *Machine) adopt(v *variable, p *peer, c commit.Change, notBefore int64) {
	duplicate := m.has(v, c)
	if m.arrived(p, c.Opening.Name, duplicate); !duplicate && m.hasRoom(p, c.Size()) {
		m.logShared(v, p, c, notBefore)
	}
}

// hasRoom says whether changes of a peer fit. After one that does not, none does: it may depend on that one.
func (m *Machine) hasRoom(p *peer, bytes int) bool {
	p.crowded = p.crowded || m.bytes+bytes > m.config.MaxPending/2
	return !p.crowded
}

func (m *Machine) logShared(v *variable, p *peer, c commit.Change, notBefore int64) {
	m.last++
	e := &entry{Change: c, place: m.last, exposed: true, due: m.ticks + lazyTicks, notBefore: notBefore}
	m.bytes += e.Size()
	m.out.Records = append(m.out.Records, e.record())
	m.show(v, e)
	m.announce(p, e)
}

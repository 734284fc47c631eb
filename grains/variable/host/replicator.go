package host

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The replication protocol is replica.Machine, which does no I/O. The replicator drives it, and runs every step under mu. The
// steps come from the committer (onBatch), the transport (receive), Host.runTicker (tick) and the placer (onView). A step returns
// effects, which are the actions that the state machine asks for. They must not block, so messages go into a buffer per peer,
// from which a goroutine (deliver) sends them. A full buffer drops messages, and the state machine resends them. During a step,
// the state machine calls back open, isSharedWith and isFetching.

const (
	// outboxSize is how many messages may wait for a silo's transport. The state machine resends those that are dropped.
	outboxSize = 256
	// reportLimit bounds the failures that are logged and remembered: see report.
	reportLimit = 1 << 12
)

// replicator drives the replica.Machine, which keeps the local variables equal to those of the other silos. It feeds the state
// machine with messages, durable writes and ticks, and carries out its effects by sending messages and queueing received novelties,
// which are the parts of deltas that were new to the local state.
type replicator struct {
	cfg          *Config
	lifetime     *lifetime
	placement    *placementPointer
	table        *table
	queue        *queue
	progress     *progress
	dependencies *dependencies
	unlogged     *unlogged
	exchange     *exchange
	handoverDue  signal

	start     time.Time  // the zero of the state machine's time
	receiving sync.Mutex // taken before mu by receive, so that a writer waits behind one incoming message and not behind all

	mu       sync.Mutex // the placer and the committer take it too
	machine  *replica.Machine
	effects  []replica.Effect
	changed  []change      // announced by the state machine since the last batch
	logging  []replica.Log // the novelties that the state machine has joined but are not durable yet, by sequence number (Log.Ticket)
	peers    map[machine.NodeID]*peer
	reported map[report]bool
}

// init creates the state machine, once the other fields are set.
func (rep *replicator) init() {
	cfg := rep.cfg
	maxDelta := rep.cfg.Limit - messageOverhead

	// Lull.Now is the current time, except that it stands still while a test skips idle time.
	rep.start = cfg.Views.Lull.Now()
	rep.peers = map[machine.NodeID]*peer{}
	rep.reported = map[report]bool{}

	rep.machine = replica.New(replica.Config{
		Self: nodeOf(cfg.Self), Incarnation: machine.Incarnation(cfg.Incarnation),
		Empty: func(id wire.ID) replica.Object { return cfg.Kinds[id.Kind()].Variable().Lattice.New() },
		Open:  rep.open, Shares: rep.isSharedWith, Fetching: rep.isFetching,
		MaxDelta: cfg.RepairLimit - messageOverhead, MaxDeltaTo: func(machine.NodeID) int { return cfg.maxUnsplit() },
		MaxMessage: min(256<<10, maxDelta), MaxPage: min(128<<10, maxDelta),
	})
}

// nodeOf returns the id by which state machines know a silo. It is the same on all silos.
func nodeOf(s view.SiloID) machine.NodeID {
	return machine.NodeID(max(1, xxh3.HashString(string(s))))
}

// peer is another silo that is up.
type peer struct {
	silo        view.SiloID
	incarnation uint64
	up          bool              // false once the peer is removed; a chunked transfer then ends
	out         chan replica.Send // has capacity outboxSize; closed when the peer is removed
	transfers   []*variable       // the variables that are being sent to it in chunks: see replicator_large.go

	failing wire.Failing // tracks the failures of those transfers
}

// report identifies a failure that is logged only once.
type report struct {
	variable wire.ID
	peer     machine.NodeID
}

// step passes one input to the state machine, and carries out the effects that it returns. The caller holds mu.
func (rep *replicator) step(in replica.Input) {
	rep.effects = rep.machine.Step(rep.machineTime(), in, rep.effects[:0])
	for _, e := range rep.effects {
		switch e := e.(type) {
		case replica.Send:
			if p := rep.peers[e.To]; p != nil {
				select {
				case p.out <- e:
				default:
				}
			}
		case replica.Log:
			rep.progress.noteReceived()
			rep.logging = append(rep.logging, e)
			// If the queue is closed, the novelty is never acknowledged, and is sent again after a restart.
			_ = rep.queue.put(&entry{variable: rep.table.get(e.Key), delta: e.Novelty, noveltySeq: e.Ticket, bulk: true}, false)
		case replica.Changed:
			rep.changed = append(rep.changed, change{e.Key, e.Novelty})
		case replica.Large:
			if p, v := rep.peers[e.Peer], rep.table.get(e.Key); p != nil && v != nil {
				rep.sendInChunks(p, v)
			}
		case replica.Failed:
			rep.report(e)
		}
	}

	clear(rep.effects)
}

// machineTime returns the state machine's clock.
func (rep *replicator) machineTime() time.Duration { return rep.cfg.Views.Lull.Now().Sub(rep.start) }

// report logs a failure to synchronise a variable with a silo, once per pair of variable and silo.
func (rep *replicator) report(f replica.Failed) {
	r := report{f.Key, f.Peer}
	if rep.table.deleted.has(f.Key) || rep.reported[r] || len(rep.reported) >= reportLimit {
		return
	}

	rep.reported[r] = true
	silo := rep.cfg.Self
	if p := rep.peers[f.Peer]; p != nil {
		silo = p.silo
	}

	rep.cfg.Logger.Error("variable: not synchronised", "variable", f.Key.String(), "with", string(silo), "error", f.Err)
}

// open returns a variable that another silo has referred to, and creates it if necessary. The state machine calls it during a step.
func (rep *replicator) open(id wire.ID) (replica.Object, error) {
	k, err := kindOf(rep.cfg.Kinds, id.Kind())
	if err != nil {
		return nil, err
	}
	if err := firstError(CheckID(id), rep.table.checkNotDeleted(id)); err != nil {
		return nil, err
	}

	v := rep.table.getOrCreate(id, k.Lattice)
	return v, rep.table.err()
}

// isSharedWith reports whether this silo and another both keep a variable, and at least one of them is its replica. Two followers do
// not talk to each other.
func (rep *replicator) isSharedWith(id wire.ID, node machine.NodeID) bool {
	p, k := rep.peers[node], rep.cfg.Kinds[id.Kind()].Variable()
	if p == nil || k == nil || rep.table.deleted.has(id) {
		return false
	}

	placement := rep.placement.Load()
	isLocalReplica := isReplica(placement.view, k, id, rep.cfg.Self)
	isPeerReplica := isReplica(placement.view, k, id, p.silo)

	return isLocalReplica && isPeerReplica || isLocalReplica && placement.isFollowing(p.silo, id) || isPeerReplica && placement.isFollowing(rep.cfg.Self, id)
}

// isFetching reports whether the catchUp is making its first attempt with a peer. The state machine need not compare with that peer
// meanwhile. If the attempt fails, the state machine's comparisons fetch what they can.
func (rep *replicator) isFetching(node machine.NodeID) bool {
	p, placement := rep.peers[node], rep.placement.Load()
	return p != nil && slices.ContainsFunc(placement.placementChanges, func(pc *placementChange) bool {
		_, asked := pc.asked.Load(p.silo)
		return !asked && slices.Contains(pc.pendingSilos(placement.view, rep.cfg.Self), p.silo)
	})
}

// onView updates the peers to the silos that are up in a view. The caller holds mu.
func (rep *replicator) onView(v *view.Table) {
	// A silo may also be missing from the view altogether, if this silo has skipped the views in which it was down.
	for _, node := range slices.Sorted(maps.Keys(rep.peers)) {
		if !isUp(v, rep.peers[node].silo) {
			rep.removePeer(node)
		}
	}

	for _, m := range v.Members {
		if m.ID != rep.cfg.Self && m.Alive() {
			rep.addPeer(m)
		}
	}

	rep.dependencies.onView(v)
}

// addPeer tells the state machine about an incarnation that is up, unless the state machine already knows it. The caller holds mu.
func (rep *replicator) addPeer(m view.Member) {
	node := nodeOf(m.ID)
	p := rep.peers[node]

	switch {
	case node == nodeOf(rep.cfg.Self), p != nil && p.silo != m.ID:
		// The probability of this collision is one in 2^64 per pair of stores.
		rep.cfg.Logger.Error("variable: two stores' ids have the same hash; they are not synchronised: drain one of them (siloctl drain), "+
			"remove it, and add a new silo in its place", "store", string(m.ID))
		return
	case p == nil:
		p = &peer{silo: m.ID, up: true, out: make(chan replica.Send, outboxSize)}
		rep.peers[node] = p
		rep.lifetime.running.Go(func() { rep.deliver(p) })
	case p.incarnation == m.Incarnation:
		return
	}

	p.incarnation = m.Incarnation
	rep.step(replica.PeerUp{ID: node, Incarnation: machine.Incarnation(m.Incarnation)})
}

// removePeer ends the goroutines of a silo that is down, and drops all state for it. If the silo returns, the first comparison
// finds what it has missed. The caller holds mu.
func (rep *replicator) removePeer(node machine.NodeID) {
	p := rep.peers[node]
	p.up = false
	rep.step(replica.PeerRemoved{ID: node})

	delete(rep.peers, node)
	close(p.out)
	maps.DeleteFunc(rep.reported, func(r report, _ bool) bool { return r.peer == node })
}

// deliver passes the messages for a silo to the transport, in their order, until the peer is removed. It ignores failures,
// because the state machine resends messages that do not arrive.
func (rep *replicator) deliver(p *peer) {
	var sentVersion uint64     // the version of the dependency vector (type Seen) that was last sent to the silo over Config.Replicas
	var lastFullSend time.Time // when the complete Seen was last sent

	for {
		var m replica.Send
		var open bool
		select {
		case <-rep.lifetime.ended:
		case m, open = <-p.out:
		}
		if !open {
			return
		}

		// Repair marks the messages that compare and transfer states. Stateless marks those that carry no state or delta.
		switch message := m.Message; {
		case !rep.dependencies.isTrusted(): // the directory may be an outdated copy, so nothing is sent yet
		case m.Repair && m.Stateless:
			_ = rep.cfg.Repairs.Notify(p.silo, rep.dependencies.withSeenOfBothEnds(message, p.silo))
		case m.Repair || len(message) > rep.cfg.Limit:
			message, _ = rep.dependencies.withSeen(message, 0)
			_ = rep.cfg.Repairs.Notify(p.silo, message)
		case m.Stateless:
			if rep.cfg.Replicas.Notify(p.silo, message) != nil {
				sentVersion = 0
			}
		default:
			// A message carries only the changes to the Seen since the previous message. Messages may be lost, so the complete
			// Seen is sent again periodically, and after a failure.
			if time.Since(lastFullSend) > seenResendInterval {
				sentVersion = 0
				lastFullSend = time.Now()
			}

			message, sentVersion = rep.dependencies.withSeen(message, sentVersion)
			if rep.cfg.Replicas.Notify(p.silo, message) != nil {
				sentVersion = 0
			}
		}
	}
}

// receive passes a peer's message to the state machine.
func (rep *replicator) receive(from view.SiloID, incarnation uint64, payload []byte) {
	rep.receiving.Lock()
	defer rep.receiving.Unlock()

	rep.mu.Lock()
	defer rep.mu.Unlock()

	node := nodeOf(from)
	if p := rep.peers[node]; p != nil && p.silo == from {
		rep.step(replica.Received{From: node, Incarnation: machine.Incarnation(incarnation), Message: payload})
	}
}

// onBatch tells the state machine about a batch that is durable and joined. It returns the novelties of which watchers must be
// notified.
func (rep *replicator) onBatch(batch []*entry) []change {
	rep.mu.Lock()
	current := rep.placement.Load()
	for i, e := range batch {
		if i%publishBatchSize == publishBatchSize-1 {
			rep.mu.Unlock()
			rep.mu.Lock()
			current = rep.placement.Load()
		}

		if e.handoverDue || e.placement != nil && e.placement != current && !current.holds(rep.cfg.Kinds[e.variable.id.Kind()].Variable(), e.variable.id) {
			rep.handoverDue.raise() // the variable belongs elsewhere, perhaps because the view has changed since the entry was queued
		}

		switch {
		case e.noveltySeq != 0: // the state machine has received this novelty; one replica.Logged acknowledges all sequence numbers up to its own
			if i+1 == len(batch) || batch[i+1].noveltySeq == 0 {
				for len(rep.logging) > 0 && rep.logging[0].Ticket <= e.noveltySeq {
					rep.logging[0], rep.logging = replica.Log{}, rep.logging[1:]
				}
				rep.step(replica.Logged{Ticket: e.noveltySeq})
			}
		case e.variable == nil: // a barrier, or a deleted variable
		case e.wasUnlogged: // watchers were notified, and tick reports it as replica.Applied; Machine.Add only signals that the hash has changed
			rep.machine.Add(e.variable.id, e.variable)
		case len(e.novelty) > 0:
			rep.machine.Add(e.variable.id, e.variable)

			// Hash a small fetched variable now, so that the next comparison need not.
			if e.bulk && e.variable.base+e.variable.log <= minLogBytes {
				rep.machine.Count(e.variable.id)
			}

			// replica.Local sends the novelty to the other replicas, with three exceptions. A novelty that is too large came from
			// Apply, which the other replicas call too. With noRelay, they already have it. With noSync, it is a delta of the
			// ledger that all silos apply, which tick reports as replica.Applied. Spare marks a novelty that the peers usually get
			// from the ledger too.
			if len(e.novelty) <= rep.cfg.Limit-messageOverhead && !e.noRelay && !e.noSync {
				rep.step(replica.Local{Key: e.variable.id, Novelty: e.novelty, Spare: e.fromLedger})
			}

			rep.changed = append(rep.changed, change{e.variable.id, e.novelty})
		}
	}

	changed := rep.changed
	rep.changed = nil
	rep.mu.Unlock()

	return changed
}

// notDurable returns the novelties of a variable that other replicas have sent, and of which watchers have not been notified yet.
// They are already visible to reads.
func (rep *replicator) notDurable(id wire.ID) (novelties [][]byte) {
	rep.mu.Lock()
	defer rep.mu.Unlock()

	for _, e := range rep.logging {
		if e.Key == id {
			novelties = append(novelties, e.Novelty)
		}
	}

	return novelties
}

// tick reports to the state machine the deltas that the ledger has applied since the last tick, and then advances the state
// machine's clock.
func (rep *replicator) tick() {
	rep.mu.Lock()
	defer rep.mu.Unlock()

	applied, omitted, due := rep.unlogged.takeApplied()
	for kind, pos := range omitted {
		rep.step(replica.Omitted{Kind: kind, Pos: pos})
	}

	if len(applied) > 0 {
		rep.step(replica.Applied{Deltas: applied})
	}
	if due {
		_ = rep.queue.put(&entry{flush: true, noSync: true}, false) // if the queue is closed, the ledger still has the deltas
	}

	rep.step(replica.Tick{})
}

// addStored adds a variable that Open has read to the state machine. No other goroutine is running yet.
func (rep *replicator) addStored(v *variable) { rep.machine.Add(v.id, v) }

// unload removes a variable from the state machine and from memory. It returns false if a change to the variable is in flight.
func (rep *replicator) unload(v *variable) bool {
	v.Hash()      // cache the hash before taking the lock, because hashing may be slow
	rep.mu.Lock() // prevents concurrent joins
	defer rep.mu.Unlock()

	s := summary{v.Hash(), !v.empty()}

	// Machine.Rest makes the state machine keep only the key and the hash. If the table then refuses, Machine.Add undoes that.
	if !rep.machine.Rest(v.id) {
		return false
	}

	if !rep.table.unload(v, s) {
		rep.machine.Add(v.id, v)
		return false
	}

	return true
}

// markDeleted removes a variable from the state machine and records its tombstone, with no step of the state machine in
// between.
func (rep *replicator) markDeleted(id wire.ID, tag commit.Tag) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.step(replica.Evicted{Key: id}) // must come first, because the state machine asks which peers have shared the variable
	rep.table.deleted.add(tag)
}

// forgetDeleted removes variables whose tombstones are already recorded from the state machine. The state machine then compares all
// variables with its peers.
func (rep *replicator) forgetDeleted(ids []wire.ID) {
	rep.mu.Lock()
	defer rep.mu.Unlock()

	for _, id := range ids {
		rep.step(replica.Evicted{Key: id})
	}

	rep.step(replica.Replaced{}) // reports that the placement has changed
}

// count returns how many variables the state machine knows.
func (rep *replicator) count() int {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	return rep.machine.Len()
}

// eachTransfer calls f once per peer, with the failure state of its chunked transfers.
func (rep *replicator) eachTransfer(f func(*wire.Failing)) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	for _, p := range rep.peers {
		f(&p.failing)
	}
}

// synced implements Host.Synced.
func (rep *replicator) synced() bool {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	placement := rep.placement.Load()
	return placement.view != nil && len(placement.placementChanges) == 0 && rep.unlogged.isIdle() && rep.queue.isIdle() && rep.machine.Idle()
}

// lags implements Host.Lags.
func (rep *replicator) lags() map[view.SiloID]replica.Lag {
	all := map[view.SiloID]replica.Lag{}
	rep.mu.Lock()
	defer rep.mu.Unlock()

	for node, p := range rep.peers {
		all[p.silo] = rep.machine.Lag(node, rep.machineTime())
	}

	return all
}

// spawn runs f on a goroutine that Close waits for, unless the host is closed.
func (rep *replicator) spawn(f func()) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	if !rep.lifetime.hasEnded() {
		rep.lifetime.running.Go(f)
	}
}

package host

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// outbox is how many messages wait for a silo's transport; the machine repeats those that are dropped.
	outbox = 256
	// announceWait bounds one announcement, and is the pause before it is repeated.
	announceWait = time.Second
	// reportLimit bounds what is remembered of what was reported.
	reportLimit = 1 << 12
)

// nodeOf is the name that machines have for a silo, the same on all.
func nodeOf(s view.SiloID) machine.NodeID {
	return machine.NodeID(max(1, xxh3.HashString(string(s))))
}

// placing is what decides who holds what. It is immutable.
type placing struct {
	self    view.SiloID
	view    *view.Table // nil before the first
	since   uint64      // the number of the first view with its keepers
	epochs  []epoch     // before that, oldest first
	follows following   // by this silo
	theirs  map[view.SiloID]following

	arrivals []*arrival // what this silo may be a new replica by: see newcomer.go
	former   []former   // oldest first
}

// former is a view that another took the place of, by which variables were kept on others.
type former struct {
	view *view.Table
	end  time.Time
}

// formerTime is how much later than its views a silo may be with the ledger, whose log is another one.
const formerTime = time.Minute

// replaced returns the former views as of a newer one.
func (p *placing) replaced(now time.Time) []former {
	all := slices.Clone(p.former)
	if p.view != nil {
		all = append(all, former{p.view, now})
	}
	return slices.DeleteFunc(all, func(f former) bool { return now.Sub(f.end) > formerTime })
}

// held says whether this silo was a replica of a variable a moment ago. The replicas of now may have applied what a
// block did to it before they were any, and left it out.
func (p *placing) held(k *wire.VariableKind, id wire.ID) bool {
	return slices.ContainsFunc(p.former, func(f former) bool {
		return time.Since(f.end) <= formerTime && isReplica(f.view, k, id, p.self)
	})
}

type placingPointer struct{ atomic.Pointer[placing] }

// holds says whether a variable is kept on this silo. Before the first view it may be.
func (p *placing) holds(k *wire.VariableKind, id wire.ID) bool {
	return p.view == nil || isReplica(p.view, k, id, p.self) || p.follow(p.self, id)
}

// peer is another silo that has been up.
type peer struct {
	silo        view.SiloID
	incarnation uint64
	up          bool
	out         chan replica.Send // capacity outbox
	lacks       []*variable       // what it is being brought in pieces, see bring.go

	bringing wire.Failing
}

// report is what is told once.
type report struct {
	variable wire.ID
	peer     machine.NodeID
}

// step drives the machine. The caller holds mu.
func (h *Host) step(in replica.Input) {
	h.effects = h.machine.Step(h.age(), in, h.effects[:0])
	for _, e := range h.effects {
		switch e := e.(type) {
		case replica.Send:
			if p := h.peers[e.To]; p != nil {
				select {
				case p.out <- e:
				default:
				}
			}
		case replica.Log:
			h.progress.received.Add(1)
			// When nothing is taken any more it is never acknowledged, and comes again in another run.
			_ = h.queue.put(&entry{variable: h.table.get(e.Key), delta: e.Novelty, ticket: e.Ticket, bulk: true}, false)
		case replica.Changed:
			h.changed = append(h.changed, change{e.Key, e.Novelty})
		case replica.Large:
			if p, v := h.peers[e.Peer], h.table.get(e.Key); p != nil && v != nil {
				h.bring(p, v)
			}
		case replica.Failed:
			h.report(e)
		}
	}
	clear(h.effects)
}

// age is the machine's time.
func (h *Host) age() time.Duration { return h.cfg.Views.Lull.Now().Sub(h.start) }

// report logs what could not be done for a variable with a silo, once for each pair.
func (h *Host) report(f replica.Failed) {
	r := report{f.Key, f.Peer}
	if h.IsDeleted(f.Key) || h.reported[r] || len(h.reported) >= reportLimit {
		return
	}
	h.reported[r] = true
	silo := h.cfg.Self
	if p := h.peers[f.Peer]; p != nil {
		silo = p.silo
	}
	h.logger.Error("variable: not synchronised", "variable", f.Key.String(), "with", string(silo), "error", f.Err)
}

// open is how the machine meets a variable that another silo names. It runs in a step.
func (h *Host) open(id wire.ID) (replica.Object, error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return nil, err
	}
	if err := firstOf(CheckID(id), h.checkLives(id)); err != nil {
		return nil, err
	}
	v := h.table.make(id, k.Lattice)
	return v, h.table.err()
}

// shares says whether this silo and another both keep a variable, at least one of them because the view
// says so: those that only follow hear from those.
func (h *Host) shares(id wire.ID, node machine.NodeID) bool {
	p, k := h.peers[node], h.cfg.Kinds[id.Kind()].Variable()
	if p == nil || k == nil || h.IsDeleted(id) {
		return false
	}
	at := h.placing.Load()
	here, there := isReplica(at.view, k, id, h.cfg.Self), isReplica(at.view, k, id, p.silo)
	return here && there || here && at.follow(p.silo, id) || there && at.follow(h.cfg.Self, id)
}

// everyone says whether a silo is a replica of all variables of a kind, as all others are: then it shares no more when it
// follows the kind.
func (p *placing) everyone(silo view.SiloID, k *wire.VariableKind, kind string) bool {
	m, _ := memberOf(p.view, silo)
	return m.Keeps() && len(p.view.Replicas(wire.NewID(kind, ""), k.Replicas)) == len(p.view.Keepers())
}

// onAll says whether every silo is a replica of the variables of a kind. Any majority of the ledger then includes one.
func (p *placing) onAll(k *wire.VariableKind) bool {
	replicas := cmp.Or(k.Replicas, view.DefaultReplicas)
	own, known := memberOf(p.view, p.self)
	return known && own.State == view.Active && (replicas < 0 || replicas >= p.silos())
}

// silos counts those that live or vote. The membership also remembers silos that were replaced long ago.
func (p *placing) silos() (n int) {
	for i := range p.view.Members {
		if m := &p.view.Members[i]; m.Alive() || m.Voter {
			n++
		}
	}
	return n
}

// common says whether this silo keeps all variables of a kind, as every other does.
func (p *placing) common(k *wire.VariableKind) bool {
	return k != nil && k.Lattice != nil && p.onAll(k) && isReplica(p.view, k, wire.ID{}, p.self)
}

// replicaBy says who holds what, for an operation on a variable. A new view can be read, here and elsewhere, before this
// host has been told of it. So if the host's own view does not make this silo a replica, the newest one is taken.
func (h *Host) replicaBy(k *wire.VariableKind, id wire.ID) *placing {
	at := h.placing.Load()
	if isReplica(at.view, k, id, h.cfg.Self) {
		return at
	}
	if v := h.cfg.Views.Current(); v != nil && (at.view == nil || at.view.Number < v.Number) {
		h.onView(v)
		at = h.placing.Load()
	}
	return at
}

// onView takes a new view, perhaps again.
func (h *Host) onView(v *view.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.ended:
		return
	default:
	}
	old := h.placing.Load()
	if old.view != nil && v.Number <= old.view.Number {
		return
	}
	next := *old
	next.view, next.theirs = v, maps.Clone(old.theirs)
	for _, s := range v.Members {
		if s.Incarnation > next.theirs[s.ID].incarnation {
			delete(next.theirs, s.ID) // a new run tells anew
		}
	}
	moved := old.view == nil || !old.view.SameKeepers(v)
	if moved {
		next.former, next.since = old.replaced(time.Now()), v.Number
	}
	if moved && old.view != nil {
		next.epochs = newest(old.epochs, epoch{old.since, old.view}, maxEpochs)
	}
	next.arrivals = h.arrive(old, v)
	h.settle(&next)
	if moved {
		h.step(replica.Replaced{})
		h.handDisplaced()
	}
	if was, _ := memberOf(old.view, h.cfg.Self); was.State != view.Active { // those that vote are replicas already
		h.handDisplaced()
	}
	for _, s := range v.Members {
		if s.ID != h.cfg.Self {
			h.onSilo(s)
		}
	}
	h.kick()
}

// onSilo takes what a view says of another silo. The caller holds mu.
func (h *Host) onSilo(s view.Member) {
	node := nodeOf(s.ID)
	p := h.peers[node]
	switch {
	case p == nil && !s.Alive():
		return
	case p == nil && node == nodeOf(h.cfg.Self), p != nil && p.silo != s.ID:
		// One in 2^64 for each pair.
		h.logger.Error("variable: two stores' ids have the same hash; they are not synchronised: drain one of them (siloctl drain), remove it, and add a new silo in its place", "store", string(s.ID))
		return
	case p == nil:
		p = &peer{silo: s.ID, out: make(chan replica.Send, outbox)}
		h.peers[node] = p
		h.running.Go(func() { h.deliver(p) })
	}
	switch {
	case s.Alive() && (!p.up || p.incarnation != s.Incarnation):
		p.up, p.incarnation = true, s.Incarnation
		h.step(replica.PeerUp{ID: node, Incarnation: machine.Incarnation(s.Incarnation)})
	case !s.Alive() && p.up:
		// Nothing is kept for a silo that the view calls down: when it is back, the first pass finds what
		// it missed, and meanwhile it costs no memory.
		p.up = false
		h.step(replica.PeerRemoved{ID: node})
	}
}

// deliver hands the messages for a silo to the transport, in their order.
func (h *Host) deliver(p *peer) {
	var told uint64     // the version of the Seen that the silo has had
	var began time.Time // when it last got all of that
	for {
		select {
		case <-h.ended:
			return
		case m := <-p.out:
			// The machine repeats what does not arrive.
			switch message := m.Message; {
			case !h.IsTrusted():
			case m.Repair || len(message) > h.cfg.Limit:
				message, _ = h.withSeen(message, 0)
				_ = h.cfg.Repairs.Notify(p.silo, message)
			default:
				if time.Since(began) > retellTime {
					told, began = 0, time.Now()
				}
				if message, told = h.withSeen(message, told); h.cfg.Replicas.Notify(p.silo, message) != nil {
					told = 0
				}
			}
		}
	}
}

// ServeNotify takes a message of another silo's host: the handler of the transport Replicas. It does not
// block for the disk or the network, and keeps payload.
func (h *Host) ServeNotify(from view.SiloID, incarnation uint64, payload []byte) {
	if _, err := h.takeSeen(from, payload); err != nil {
		return
	}
	h.others.Lock()
	defer h.others.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	node := nodeOf(from)
	if p := h.peers[node]; p != nil && p.silo == from {
		h.step(replica.Received{From: node, Incarnation: machine.Incarnation(incarnation), Message: payload})
	}
}

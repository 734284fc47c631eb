package device

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// mutation is a mistake that a history makes on purpose.
type mutation struct {
	faults
	forgetsCounts bool // the ledger does
	untranslated  bool // the ledger leaves observed names as they are
	answersEarly  bool // a change is answered before it is stored
	noTombstones  bool // the silos are of a release that keeps none
	ungrouped     bool // the ledger does not hear of groups
	unnamed       bool // the silos name keys only when they list a prefix
	unchecked     bool // a silo passes on what a replica has before its own ledger does

	// No mistakes:
	mesh        int  // so many devices begin offline, as peers of each other
	groups      bool // see group_sim_test.go
	restores    bool // the silos are rolled back
	keepsLittle bool // devices keep few acknowledged changes
	noTrees     bool // all are of a build that knows none
}

// world is devices, the real ledger, two replicas that lag, and the links between them.
type world struct {
	r       *rand.Rand
	now     int64
	mutated mutation
	subject *subject
	id      wire.ID
	lattice traced
	story   []string

	peers, copies, blind bool // whether this history has them
	aged                 bool // the ledger has forgotten all devices
	reliable             bool // no push fails

	cluster          string
	epoch, lostEpoch uint64
	replicaIDs       uint64 // the first that is in use
	resubmitted      int    // changes that the ledger has applied again after a restore
	everApplied      ids
	overdue          ids // their push was in flight for so long that the ledger has forgotten the device
	tooOld           ids // the ledger has refused them with CauseTooOld
	refusedEver      ids // the ledger has refused them with any cause

	devices  []*simDevice
	ledger   *commit.Ledger
	follower *commit.Ledger // applies the same entries, and is now and then restored from a snapshot
	replicas [2]*replica
	sessions []*simSession // some have ended
	wires    []*simWire
	met      PeerID

	oracle
	grouping
}

func newWorld(seed uint64, s *subject, m mutation) *world {
	w := &world{r: rand.New(rand.NewPCG(seed, 15)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano(), mutated: m, subject: s, cluster: "c", epoch: 1}
	w.id, w.lattice = wire.NewID(s.kind.Name(), ""), traced{s.lattice()}
	w.peers, w.copies, w.blind = w.r.IntN(3) > 0, w.r.IntN(2) > 0, w.r.IntN(4) == 0 && !m.groups
	w.ledger, w.follower = commit.NewLedger(w.ledgerConfig(true)), commit.NewLedger(w.ledgerConfig(false))

	for i := range w.replicas {
		w.replicas[i] = &replica{state: w.lattice.New()}
	}

	if m.mesh > 0 {
		w.peers = true
		w.blind = w.blind && m.mesh < 5
	}

	for i := range max(3, m.mesh) {
		d := &simDevice{disk: map[string][]byte{}, blind: w.blind && i == 2}
		w.add(d)
		w.open(d)

		if !d.blind {
			ok(d.Hold(w.id))
		}
	}

	w.runUntilIdle()
	if m.mesh > 0 {
		w.connectAll()
	}

	return w
}

func (w *world) say(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *world) require(that bool, format string, args ...any) {
	if !that {
		panic(fmt.Sprintf(format, args...))
	}
}

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

func shift[T any](queue *[]T) T {
	first := (*queue)[0]
	*queue = (*queue)[1:]
	return first
}

// due returns all that can happen without anybody's doing.
func (w *world) due() (all []func()) {
	for _, d := range w.devices {
		if len(d.drafts) > 0 {
			all = append(all, func() {
				w.say("%s stores", d.name)
				w.sync(d)
			})
		}
	}

	for _, r := range w.replicas {
		if len(r.queue) > 0 {
			all = append(all, func() { w.replicate(r) })
		}
	}

	for _, l := range w.wires {
		if len(l.queue) > 0 {
			all = append(all, func() {
				m := must(DecodeMessage(shift(&l.queue)))
				l.to.received = true
				if m.Share != nil {
					w.say("%s hears %s: %d deltas, %d receipts, %d changes", l.to.name,
						l.from.name, len(m.Share.Deltas), len(m.Share.Receipts), len(m.Share.Changes))
				}

				if err := l.to.Receive(l.id, m); err != nil {
					w.require(l.to.meta.ahead, "%v", err)
					w.disconnectPair(l.to, l.from)
				}

				w.act(l.to)
			})
		}
	}

	w.sessions = slices.DeleteFunc(w.sessions, func(s *simSession) bool { return s.ended && s.inFlight == nil })
	for _, s := range w.sessions {
		if len(s.up) > 0 {
			all = append(all, func() { w.hear(s) })
		}
		if s.inFlight != nil {
			all = append(all, func() { w.push(s) })
		}
		if len(s.fetches) > 0 && s.replica.pos >= max(s.fetches[0].After, s.step.Pos) {
			all = append(all, func() { w.serve(s) })
		}
		if s.fed < len(w.steps) && !s.ended {
			all = append(all, func() { w.feed(s) })
		}

		for lane := range s.down {
			overtakes := lane == 1 && s.fed > 0 && len(s.down[0]) > 0 // cuts rely on the priorities of a session
			if len(s.down[lane]) > 0 && !s.ended && !overtakes {
				all = append(all, func() {
					m := must(DecodeMessage(shift(&s.down[lane])))
					w.say("%s hears the silo: %d deltas, handed %v, fetched %v", s.device.name, len(m.Deltas), m.Handed != nil, m.Fetched != nil)
					inFlight := s.device.pusher.inFlight
					ok(s.device.Receive(Silo, m))

					for _, e := range inFlight {
						if id, _ := untrace(e.Op); e.done {
							s.device.answered |= id
						}
					}

					w.act(s.device)
				})
			}
		}
	}

	return all
}

// runUntilIdle connects all devices, and lets everything happen that is due.
func (w *world) runUntilIdle() {
	for idle, steps := 0, 0; idle <= 2*retryTicks; steps++ {
		w.require(steps < 10_000, "it does not come to rest")
		for _, d := range w.devices {
			for d.session == nil {
				w.connect(d)
			}
		}

		w.now += int64(time.Millisecond)
		if all := w.due(); len(all) > 0 {
			pick(w.r, all)()
			idle = 0
			continue
		}

		idle++
		w.tickAll()
	}

	for _, d := range w.devices {
		w.sync(d)
		d.received = false
	}
}

// step has one random thing happen.
func (w *world) step() {
	w.now += int64(time.Millisecond)
	d, other := pick(w.r, w.devices), pick(w.r, w.devices)
	switch n, all := w.r.IntN(100), w.due(); {
	case n < 62 && len(all) > 0:
		pick(w.r, all)()
	case n < 79 && w.mutated.groups:
		if w.r.IntN(3) == 0 {
			w.changeSome(d)
		}
	case n < 76:
		w.change(d)
	case n < 79:
		w.changeAtSilo(w.r.IntN(2))
	case n < 83:
		w.say("%s connects", d.name)
		w.connect(d)
	case n < 88:
		w.say("%s loses its session", d.name)
		w.disconnect(d)
	case n < 91 && w.peers:
		w.say("%s meets %s", d.name, other.name)
		w.connectPair(d, other)
	case n < 92:
		w.say("%s and %s part", d.name, other.name)
		w.disconnectPair(d, other)
	case n < 94:
		w.say("%s crashes", d.name)
		w.restart(d)
	case n < 95 && !w.peers && !w.mutated.restores && (!w.copies || len(w.devices) > 3 && w.r.IntN(2) == 0):
		w.age()
	case n < 95 && w.copies && len(w.devices) < 5:
		c := &simDevice{disk: w.survivor(d), blind: d.blind, received: w.peers, skew: w.skew()}
		w.add(c)
		w.say("%s is copied to %s", d.name, c.name)
		w.open(c)
	case n < 96:
		d.skew = w.skew()
		w.say("the clock of %s is off by %v", d.name, time.Duration(d.skew))
	case n < 97:
		w.say("the disk of %s is full", d.name)
		d.drafts = nil
		d.NotStored()
		w.act(d)
	default:
		for range 1 + w.r.IntN(stallTicks+1) {
			d.Tick()
			w.act(d)
		}
	}
}

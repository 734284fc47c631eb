package view

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// The Detector is the failure detector, and every silo runs one. It pings its three successors on a ring of the members, and asks
// other members to help if a ping is not answered. After several misses it sends the leader a vote. The Detector never removes a
// member: the leader's state machine, the Lead, counts the votes and decides (lead.go). The host is the code that drives the
// Detector and does its I/O.

// probeFanout is the number of members that each member probes, and also the number of members that probe it.
const probeFanout = 3

// ring lists the live members in the order of a hash of their ids, so that similar names or addresses do not make silos
// neighbours.
func ring(t *Table) []Member {
	all := t.Living()
	slices.SortFunc(all, func(a, b Member) int {
		return cmp.Or(cmp.Compare(mix(seedOf(a.ID), 2), mix(seedOf(b.ID), 2)), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// neighbours returns the members after (step 1) or before (step -1) an incarnation on the ring, nearest first.
func neighbours(t *Table, run Run, step int) (nearest []Member) {
	all := ring(t)
	index := slices.IndexFunc(all, func(m Member) bool { return m.Run == run })
	if index < 0 {
		return nil
	}

	for i := 1; i <= min(probeFanout, len(all)-1); i++ {
		nearest = append(nearest, all[((index+step*i)%len(all)+len(all))%len(all)])
	}

	return nearest
}

// Probers returns the members that probe an incarnation, and so may vote on whether it is dead.
func Probers(t *Table, run Run) (probers []Run) {
	for _, m := range neighbours(t, run, -1) {
		probers = append(probers, m.Run)
	}
	return probers
}

// ProbeKind is the message type of a Probe.
type ProbeKind uint8

const (
	Ping ProbeKind = iota + 1 // asks the recipient to answer with an Ack
	Ack                       // the sender is alive; or, in answer to a Help, the member About is alive
	Help                      // asks the recipient to ping the member About on the sender's behalf
	Nack                      // the member About did not answer the helper either
)

func (k ProbeKind) String() string {
	switch k {
	case Ping:
		return "ping"
	case Ack:
		return "ack"
	case Help:
		return "help"
	case Nack:
		return "nack"
	}

	return fmt.Sprintf("ProbeKind(%d)", uint8(k))
}

// Probe is a message between two detectors. It may be lost, duplicated or delayed.
//
//pb:options check=.check 1=Kind 2=Seq 3=From 4=To 5=About
type Probe struct {
	Kind     ProbeKind
	Seq      uint64 // the sequence number of this Ping or Help, or of the one that this probe answers
	From, To Run
	About    Run // the member that a Help asks about
}

type (
	// Probed delivers a probe that has arrived.
	Probed struct{ Probe Probe }
	// SendProbe asks the host to send a probe to the member at an address. The probe must not queue behind larger messages.
	SendProbe struct {
		Addr  string
		Probe Probe
	}
	// Verdict asks the host to send this silo's vote to the leader. It is repeated for as long as the vote applies.
	Verdict struct{ Vote Vote }
)

func (Probed) input()     {}
func (SendProbe) effect() {}
func (Verdict) effect()   {}

// DetectorConfig configures how a silo monitors other silos. Every field except Self uses its default if it is zero.
type DetectorConfig struct {
	Self Run
	// Interval is the time between two probes of a neighbour. A shorter interval detects a dead neighbour sooner, and causes
	// proportionally more traffic. Default 500 ms.
	Interval time.Duration
	// Timeout is how long to wait for an answer before asking helpers to probe. It should be at most two fifths of Interval, so
	// that the helpers also have time to wait. Default 200 ms.
	Timeout time.Duration
	// Misses is how many consecutive probes must fail. A dead silo is detected within (Misses + 1) × Interval. A silo that pauses
	// for less than (Misses − 1) × Interval is never reported dead. Default 3, which gives 2 s and 1 s.
	Misses int
	// Helpers is how many other members are asked to probe a neighbour that does not answer. Default 3.
	Helpers int
}

func (c DetectorConfig) withDefaults() DetectorConfig {
	if c.Interval <= 0 {
		c.Interval = 500 * time.Millisecond
	}
	if c.Timeout <= 0 {
		c.Timeout = 200 * time.Millisecond
	}
	if c.Misses <= 0 {
		c.Misses = 3
	}
	if c.Helpers <= 0 {
		c.Helpers = 3
	}

	return c
}

// Detector monitors three neighbours on a ring of the members, and is monitored by three. It takes Tick, Applied and Probed, and
// returns SendProbe and Verdict.
//
// A neighbour that does not answer is probed indirectly through other members (SWIM; Das, Gupta, Motivala 2002). A silo that is
// slow itself distrusts its own suspicions (Lifeguard; Dadgar, Phillips, Currey 2017). It discards measurements taken while it
// was stalled, and any probe that no helper answered. Each such event lengthens its timeouts for all neighbours. A silo that is
// slow too often does not vote.
type Detector struct {
	cfg  DetectorConfig
	rand *rand.Rand

	lastTick     time.Duration
	table        *Table
	targets      []*probeTarget
	relays       []relay
	lastContact  map[Run]time.Duration // when a probe last arrived from each member
	seq          uint64
	slowness     int           // this silo's estimate of its own slowness, from 0 to maxSlowness: see Slow
	lastSlowdown time.Duration // when slowness was last raised
}

// probeTarget is a neighbour that is probed.
type probeTarget struct {
	member    Member
	nextProbe time.Duration // when the next probe begins
	misses    int
	probe     *pendingProbe // nil between two probes
}

// pendingProbe is a probe that has not been acknowledged yet.
type pendingProbe struct {
	seq           uint64
	start         time.Duration
	helpersAsked  int // the number of helpers that were asked
	nacks         map[Run]bool
	helpRequested bool // helpers were asked, if there were any
}

// relay is a Ping that this silo has sent as a helper. seq is the sequence number of that Ping, and helpSeq is the number of the
// requester's Help. If the pinged member (target) has not answered by the deadline, the requester gets a Nack.
type relay struct {
	seq, helpSeq uint64
	requester    Member
	target       Run
	deadline     time.Duration
}

const (
	maxSlowness    = 8
	noVoteSlowness = 4 // a silo with this slowness or more does not vote
	maxRelays      = 256
)

// NewDetector returns the Detector of a silo that has no view yet.
func NewDetector(cfg DetectorConfig, rnd *rand.Rand) *Detector {
	return &Detector{cfg: cfg.withDefaults(), rand: rnd, table: NewRegistry().Table(), lastContact: map[Run]time.Duration{}}
}

// Slow returns the silo's estimate of its own slowness, from 0 to 8. Its timeouts are multiplied by 1 + Slow.
func (d *Detector) Slow() int { return d.slowness }

// Step implements machine.Machine.
func (d *Detector) Step(now time.Duration, in Input, out []Effect) []Effect {
	switch in := in.(type) {
	case Applied:
		d.handleApplied(now, in.Table)
	case Probed:
		out = d.handleProbe(now, in.Probe, out)
	case Tick:
		// The host ticks at least five times per Interval. A long gap means that this silo was stalled.
		if d.lastTick > 0 && now-d.lastTick > d.cfg.Interval/2 {
			d.handleStall(now)
		}

		d.lastTick = now
		for _, t := range d.targets {
			out = d.advanceProbe(now, t, out)
		}

		out = d.expireRelays(now, out)
	}

	return out
}

// handleApplied starts monitoring the neighbours in a new view. It keeps the probe state of members that were already neighbours.
func (d *Detector) handleApplied(now time.Duration, t *Table) {
	if t == nil || t.Number <= d.table.Number {
		return
	}

	d.table = t
	maps.DeleteFunc(d.lastContact, func(r Run, _ time.Duration) bool {
		_, isMember := t.Has(r)
		return !isMember
	})

	old := d.targets
	d.targets = nil
	for i, m := range neighbours(t, d.cfg.Self, 1) {
		known := slices.IndexFunc(old, func(t *probeTarget) bool { return t.member.Run == m.Run })
		if known >= 0 {
			old[known].member = m
			d.targets = append(d.targets, old[known])
			continue
		}

		// Stagger the probes, so that the neighbours are not all probed at the same moment.
		d.targets = append(d.targets, &probeTarget{member: m, nextProbe: now + d.cfg.Interval*time.Duration(i+1)/probeFanout})
	}
}

// handleStall discards the measurements taken while this silo was stalled.
func (d *Detector) handleStall(now time.Duration) {
	d.raiseSlowness(now)
	for _, t := range d.targets {
		if t.probe != nil {
			t.probe = nil
			t.nextProbe = now
		}
	}

	d.relays = nil
}

// raiseSlowness is called for each sign that this silo is slow. Signs within one interval have the same cause, and count once.
func (d *Detector) raiseSlowness(now time.Duration) {
	if d.slowness == 0 || now-d.lastSlowdown >= d.cfg.Interval {
		d.slowness = min(d.slowness+1, maxSlowness)
		d.lastSlowdown = now
	}
}

func (d *Detector) lowerSlowness() { d.slowness = max(d.slowness-1, 0) }

func (d *Detector) scaled(t time.Duration) time.Duration { return t * time.Duration(1+d.slowness) }

// advanceProbe advances the probe of one neighbour: it pings, asks helpers after Timeout, and counts a miss after Interval.
func (d *Detector) advanceProbe(now time.Duration, t *probeTarget, out []Effect) []Effect {
	p := t.probe
	switch {
	case p == nil && now >= t.nextProbe:
		d.seq++
		t.probe = &pendingProbe{seq: d.seq, start: now, nacks: map[Run]bool{}}
		return d.send(out, t.member, Probe{Kind: Ping, Seq: d.seq})
	case p != nil && now-p.start >= d.scaled(d.cfg.Interval):
		out = d.handleMiss(now, t, out)
		t.probe = nil
		t.nextProbe = now
		return d.advanceProbe(now, t, out)
	case p != nil && !p.helpRequested && now-p.start >= d.scaled(d.cfg.Timeout):
		p.helpRequested = true
		for _, h := range d.chooseHelpers(t) {
			p.helpersAsked++
			out = d.send(out, h, Probe{Kind: Help, Seq: p.seq, About: t.member.Run})
		}
	}

	return out
}

// chooseHelpers picks the members to ask for help, preferring those whose probes have arrived most recently. If several silos
// have died at once, dead helpers would stay silent, and this silo would wrongly consider itself slow.
func (d *Detector) chooseHelpers(neighbour *probeTarget) []Member {
	all := slices.DeleteFunc(ring(d.table), func(m Member) bool { return m.Run == d.cfg.Self || m.Run == neighbour.member.Run })
	d.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b Member) int { return cmp.Compare(d.lastContact[b.Run], d.lastContact[a.Run]) })
	return all[:min(len(all), d.cfg.Helpers)]
}

// handleMiss evaluates a probe that got no Ack. A helper that cannot reach the neighbour answers with a Nack, so a missing Nack
// suggests that this silo is slow. If no helper has answered, the miss does not count.
func (d *Detector) handleMiss(now time.Duration, t *probeTarget, out []Effect) []Effect {
	p := t.probe
	switch {
	case len(p.nacks) < p.helpersAsked:
		d.raiseSlowness(now)
		if len(p.nacks) == 0 {
			return out // no helper answered, so the fault may well be on this silo
		}
	case p.helpersAsked > 0: // all helpers reported promptly that they cannot reach the neighbour either
		d.lowerSlowness()
	}

	t.misses++
	if t.misses >= d.cfg.Misses && d.slowness < noVoteSlowness {
		out = append(out, Verdict{Vote{By: d.cfg.Self, About: t.member.Run, Dead: true}})
	}

	return out
}

func (d *Detector) handleProbe(now time.Duration, p Probe, out []Effect) []Effect {
	from, ok := d.table.Has(p.From)
	if !ok || p.To != d.cfg.Self {
		return out
	}

	d.lastContact[p.From] = now
	switch p.Kind {
	case Ping:
		return d.send(out, from, Probe{Kind: Ack, Seq: p.Seq, About: d.cfg.Self})
	case Help:
		target, ok := d.table.Has(p.About)
		if !ok || len(d.relays) == maxRelays {
			return out
		}

		d.seq++

		// The Nack must arrive before the requester's probe ends, although both silos act only on ticks. Lifeguard also uses four
		// fifths.
		d.relays = append(d.relays, relay{d.seq, p.Seq, from, p.About, now + d.cfg.Timeout*4/5})
		return d.send(out, target, Probe{Kind: Ping, Seq: d.seq})
	case Ack:
		return d.handleAck(now, p, out)
	case Nack:
		for _, t := range d.targets {
			if t.probe != nil && t.probe.seq == p.Seq && t.probe.helpRequested {
				t.probe.nacks[p.From] = true
			}
		}
	}

	return out
}

// handleAck passes an Ack on to the silo that asked for help, or ends this silo's own probe and withdraws its vote.
func (d *Detector) handleAck(now time.Duration, p Probe, out []Effect) []Effect {
	for i, r := range d.relays {
		if r.seq == p.Seq && r.target == p.About && p.From == p.About {
			d.relays = slices.Delete(d.relays, i, i+1)
			return d.send(out, r.requester, Probe{Kind: Ack, Seq: r.helpSeq, About: r.target})
		}
	}

	for _, t := range d.targets {
		if t.probe == nil || t.probe.seq != p.Seq || t.member.Run != p.About {
			continue
		}

		if t.misses >= d.cfg.Misses {
			out = append(out, Verdict{Vote{By: d.cfg.Self, About: t.member.Run}}) // Dead is false: the vote is withdrawn
		}

		t.nextProbe = t.probe.start + d.scaled(d.cfg.Interval)
		t.misses = 0
		t.probe = nil
		d.lowerSlowness()
	}

	return out
}

// expireRelays sends a Nack to each requester whose relayed Ping has timed out.
func (d *Detector) expireRelays(now time.Duration, out []Effect) []Effect {
	d.relays = slices.DeleteFunc(d.relays, func(r relay) bool {
		if now >= r.deadline {
			out = d.send(out, r.requester, Probe{Kind: Nack, Seq: r.helpSeq, About: r.target})
		}
		return now >= r.deadline
	})

	return out
}

func (d *Detector) send(out []Effect, dest Member, p Probe) []Effect {
	p.From = d.cfg.Self
	p.To = dest.Run
	return append(out, SendProbe{dest.Addr, p})
}

package world

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	services "github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// network is the network of one site. It behaves like TCP: a connection delays messages or breaks, but has no gaps.
type network struct {
	*silo.Network
	latency time.Duration

	mu         sync.Mutex
	extra      map[link]time.Duration
	heldUntil  map[link]time.Time
	ledgerLost map[string]time.Time // until when the requests of an address to the ledgers are lost
	lasting    map[string]int       // how many overlapping faults have cut a link or paused a node

	disturbedAt map[string]time.Time // see disturb
}

// link is one direction between two addresses.
type link struct{ from, to string }

// name is the key of the link in network.lasting.
func (l link) name() string { return l.from + " to " + l.to }

func newNetwork(latency time.Duration) *network {
	n := &network{Network: silo.NewNetwork(), latency: latency, extra: map[link]time.Duration{}, heldUntil: map[link]time.Time{}, lasting: map[string]int{}}
	n.ledgerLost = map[string]time.Time{}
	n.Delay(n.delayOf)
	n.Messages.Tamper(n.tamper) // in place of what Delay has set for messages
	return n
}

func (n *network) tamper(from, to string, service actor.Service) (drop bool, delay time.Duration) {
	delay = n.delayOf(from, to)

	n.mu.Lock()
	defer n.mu.Unlock()

	return service == services.ServicePropose && time.Now().Before(n.ledgerLost[from]), delay
}

// loseLedger makes the ledgers seem to have no leader to one address, for the next d. Its calls of grains still arrive.
func (n *network) loseLedger(addr string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.ledgerLost[addr] = time.Now().Add(d)
}

func (n *network) delayOf(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := link{from, to}
	return upTo(n.latency) + n.extra[l] + max(0, time.Until(n.heldUntil[l]))
}

// slow adds d to the latency of a link. A negative d takes that back.
func (n *network) slow(l link, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.extra[l] += d
	n.disturb(pairName(l.from, l.to))
}

// holdBack delivers what is sent over a link within the next d only afterwards.
func (n *network) holdBack(l link, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heldUntil[l] = time.Now().Add(max(d, time.Until(n.heldUntil[l])))
}

// track counts a fault that begins or ends, and returns how many of that name last now.
func (n *network) track(name string, change int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lasting[name] += change
	n.disturb(name)
	return n.lasting[name]
}

// cut loses all messages between two addresses, and breaks their connections when it heals.
func (n *network) cut(a, b string) (heal func()) {
	name := pairName(a, b)
	n.track(name, 1)
	n.Cut(a, b)

	return func() {
		if n.track(name, -1) == 0 {
			n.Heal(a, b)
			n.Messages.Reset(a, b)
			n.Messages.Reset(b, a)
		}
	}
}

// links returns those from the fault's first node to its second, or all from it, or all to it.
func (f fault) links() (all []link) {
	shape := rand.IntN(3)
	if f.allLinks {
		shape = 1 + rand.IntN(2)
	}

	for _, n := range f.site.nodes() {
		switch {
		case n == f.a:
		case shape == 0 && n == f.b, shape == 1:
			all = append(all, link{f.a.addr, n.addr})
		case shape == 2:
			all = append(all, link{n.addr, f.a.addr})
		}
	}
	f.note("* the links are %v", all)
	return all
}

func (f fault) cut() {
	if f.a != f.b {
		defer f.site.network.cut(f.a.addr, f.b.addr)()
		f.hold(f.duration)
	}
}

func (f fault) cutClient() {
	if oneIn(2) {
		f.site.network.holdBack(pick(link{clientAddr, f.a.addr}, link{f.a.addr, clientAddr}), f.duration)
		time.Sleep(f.duration)
		return
	}
	defer f.site.network.cut(f.a.addr, clientAddr)()

	f.hold(f.duration)
}

// partition separates one node or two from the others. Half of the partitions begin as congestion at one node, and outlast a lease.
func (f fault) partition() {
	if oneIn(2) {
		f.b = f.a
		congest(f)
		f.duration = max(f.duration, 3*time.Second)
	}

	for _, n := range f.site.nodes() {
		if n != f.a && n != f.b {
			defer f.site.network.cut(f.a.addr, n.addr)()
			defer f.site.network.cut(f.b.addr, n.addr)()
		}
	}
	f.hold(f.duration)
}

// congest delays the messages to the fault's first node, in steps that are too small to look like a failure. It then holds back those
// from that node, and returns when the delayed ones have arrived. So the node gets old news after the others have last heard from it.
func congest(f fault) {
	const steps = 4
	step := 150*time.Millisecond + upTo(250*time.Millisecond)
	delay := steps * step
	f.note("* messages to %s are delayed by up to %v", f.a.addr, delay)

	others := slices.DeleteFunc(f.site.nodes(), func(n *node) bool { return n == f.a })
	for range steps {
		for _, n := range others {
			f.site.network.slow(link{n.addr, f.a.addr}, step)
			defer f.site.network.slow(link{n.addr, f.a.addr}, -step)
		}
		if !f.hold(2 * step) {
			return
		}
	}

	for _, n := range others {
		f.site.network.holdBack(link{f.a.addr, n.addr}, delay)
	}
	time.Sleep(delay)
}

func (f fault) oneWay() {
	for _, l := range f.links() {
		f.site.network.holdBack(l, f.duration)
	}
	time.Sleep(f.duration)
}

// noInbound loses all that is sent to the fault's first node, over connections that the others open.
func (f fault) noInbound() {
	firewall(f, func(other string) link { return link{other, f.a.addr} })
}

// noOutbound loses all that the fault's first node sends, over connections that it opens.
func (f fault) noOutbound() {
	firewall(f, func(other string) link { return link{f.a.addr, other} })
}

// firewall blocks one direction between the fault's first node and all others. It may spare the client, and the port of the logs.
func firewall(f fault, linkWith func(other string) link) {
	var others []string
	for _, n := range f.site.nodes() {
		if n != f.a {
			others = append(others, n.addr)
		}
	}

	withClient := len(others) > 0 && oneIn(2) // The client's link alone is the fault cut-client, which no status can show.
	if withClient {
		others = append(others, clientAddr)
	}

	withLogs := oneIn(2)
	f.note("* the firewall of %s includes the client: %v, and the logs: %v", f.a.addr, withClient, withLogs)

	for _, other := range others {
		defer f.site.network.block(linkWith(other), withLogs)()
	}
	f.hold(f.duration)
}

// block loses the messages of a link, and breaks its connections when it heals. withLogs also refuses the logs' connections.
func (n *network) block(l link, withLogs bool) (heal func()) {
	name := l.name()
	n.track(name, 1)
	if withLogs {
		n.Block(l.from, l.to, true)
	} else {
		n.Messages.Drop(l.from, l.to, true)
	}

	return func() {
		if n.track(name, -1) == 0 {
			n.Block(l.from, l.to, false)
			n.Messages.Reset(l.from, l.to)
			n.Messages.Reset(l.to, l.from)
		}
	}
}

// slowestLink is the most latency that one fault adds to a link.
const slowestLink = 600 * time.Millisecond

func (f fault) slowLink() {
	extra := upTo(slowestLink)
	for _, l := range f.links() {
		f.site.network.slow(l, extra)
		defer f.site.network.slow(l, -extra)
	}

	f.hold(f.duration)
}

func (f fault) pause() {
	n := f.site.network
	n.track(f.a.addr, 1)
	n.Pause(f.a.addr)
	f.hold(f.duration)

	if n.track(f.a.addr, -1) == 0 {
		n.Resume(f.a.addr)
	}
}

// resetBoth breaks the connections between two addresses.
func (n *network) resetBoth(a, b string) {
	n.noteBreak(pairName(a, b))
	n.Messages.Reset(a, b)
	n.Messages.Reset(b, a)
}

// resetAll breaks the connections between an address and some nodes.
func (n *network) resetAll(addr string, nodes []*node) {
	for _, other := range nodes {
		if other.addr != addr {
			n.resetBoth(addr, other.addr)
		}
	}
}

// reset breaks many connections within a moment.
func (f fault) reset() {
	nodes := f.site.nodes()
	for range 20 {
		from := pick(pick(nodes...).addr, clientAddr)
		to := pick(nodes...).addr
		if from != to && f.hold(upTo(50*time.Millisecond)) {
			f.site.network.noteBreak(pairName(from, to))
			f.site.network.Messages.Reset(from, to)
		}
	}
}

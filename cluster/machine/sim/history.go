package sim

import (
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// A recorded run (Sim.Record) stores each event with its cause, and each message with the event that sent it. Package omit
// follows these links backwards, and chooses messages to drop. To keep such runs comparable, each node and each message draws
// from a random source of its own.

// None is the index that stands for no event or no message.
const None = -1

// History holds the events and messages of a recorded run, with their causes. Package omit searches it.
type History[M any] struct {
	Events   []Event   // in the order in which they ran
	Messages []Sent[M] // in the order in which they were sent
	Running  int       // the event that is running now; None while the test's own code runs

	omit         func(Sent[M]) bool
	sentCounts   map[linkAndType]int // the number of messages sent, by link and type
	nodes        map[machine.NodeID]*rand.Rand
	source       rand.PCG
	deliveryRand *rand.Rand // decides one message's delay, loss and duplication; send reseeds its source for each message
}

// Event is the arrival of a message, a timer or a completed write.
type Event struct {
	Node    machine.NodeID // 0 for a timer of the test
	Cause   int            // the event that sent the message, set the timer or began the write
	Message int            // the message that arrived, or None
}

// Sent is a message that was sent. It is the Nth of its Type on its Link, counting from 1.
type Sent[M any] struct {
	Link
	Type string
	N    int
	At   time.Duration
	By   int // the event that sent it
	Past int // how many events had begun by then
	Body M
}

// linkAndType identifies the messages of one type on one link.
type linkAndType struct {
	Link
	typ string
}

// Record makes the simulation keep its history, and drop each message for which omit returns true. It must be called before any
// node is added.
//
// A recorded run differs from the plain run of its seed. Each node has its own source of randomness, and the delay, loss and
// duplication of a message depend only on its link, its type and its number. So an omission changes only the events that depend
// on it.
func (s *Sim[M]) Record(omit func(Sent[M]) bool) *History[M] {
	if len(s.order) > 0 || s.events.len() > 0 {
		panic("sim: Record must be called before anything happens")
	}

	h := &History[M]{Running: None, omit: omit, sentCounts: map[linkAndType]int{}, nodes: map[machine.NodeID]*rand.Rand{}}
	h.deliveryRand = rand.New(&h.source)
	s.history = h

	return h
}

// send records a message. It returns the message's index, the random source that decides its delivery, and whether to omit it.
func (h *History[M]) send(seed uint64, now time.Duration, l Link, typ string, m M) (index int, deliveryRand *rand.Rand, omitted bool) {
	h.sentCounts[linkAndType{l, typ}]++
	sent := Sent[M]{Link: l, Type: typ, N: h.sentCounts[linkAndType{l, typ}], At: now, By: h.Running, Past: len(h.Events), Body: m}
	h.Messages = append(h.Messages, sent)
	typeHash := fnv.New64a()
	_, _ = typeHash.Write([]byte(typ)) // cannot fail
	h.source.Seed(mix(seed, typeHash.Sum64(), uint64(sent.N)), mix(uint64(l.From), uint64(l.To)))

	return len(h.Messages) - 1, h.deliveryRand, h.omit(sent)
}

// mix hashes several numbers into one, with the finalizer of SplitMix64.
func mix(numbers ...uint64) (x uint64) {
	for _, n := range numbers {
		x += n + 0x9e3779b97f4a7c15
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		x ^= x >> 31
	}

	return x
}

// randOf returns a node's source of randomness.
func (s *Sim[M]) randOf(id machine.NodeID) *rand.Rand {
	h := s.history
	if h == nil {
		return s.rand
	}

	if h.nodes[id] == nil {
		h.nodes[id] = rand.New(rand.NewPCG(mix(s.seed), mix(uint64(id))))
	}

	return h.nodes[id]
}

// schedule queues an event. In a recorded run, the currently running event becomes its cause.
func (s *Sim[M]) schedule(e event[M]) {
	if s.history != nil {
		e.cause = int32(s.history.Running)
	}
	s.events.push(e)
}

// begin records that an event starts to run.
func (h *History[M]) begin(e event[M]) {
	if h == nil {
		return
	}

	recorded := Event{Cause: int(e.cause), Message: None}
	if e.node != nil {
		recorded.Node = e.node.id
	}
	if e.isMessage {
		recorded.Message = int(e.messageIndex)
	}

	h.Running, h.Events = len(h.Events), append(h.Events, recorded)
}

// end records that no event is running.
func (h *History[M]) end() {
	if h != nil {
		h.Running = None
	}
}

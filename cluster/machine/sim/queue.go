package sim

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// event is a message in flight (isMessage is set) or a function to call. The function belongs to an incarnation of a node, or to
// the test if node is nil.
type event[M any] struct {
	at                  time.Duration
	seq                 uint64
	node                *node[M]
	incarnation         machine.Incarnation
	fn                  func()
	isMessage           bool
	from                machine.NodeID
	msg                 M
	cause, messageIndex int32 // indexes in the History, if there is one
}

// queue is a binary heap of events ordered by time and then by insertion. The events stay where they are and the heap holds their
// indexes, so that sifting moves few bytes.
type queue[M any] struct {
	events []event[M]
	free   []int32
	heap   []heapEntry
	seq    uint64
}

type heapEntry struct {
	at    time.Duration
	seq   uint64
	index int32
}

func (a heapEntry) before(b heapEntry) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }

func (q *queue[M]) len() int            { return len(q.heap) }
func (q *queue[M]) next() time.Duration { return q.heap[0].at }

func (q *queue[M]) push(e event[M]) {
	q.seq++
	e.seq = q.seq
	var index int32
	if n := len(q.free); n > 0 {
		index = q.free[n-1]
		q.free = q.free[:n-1]
		q.events[index] = e
	} else {
		index = int32(len(q.events))
		q.events = append(q.events, e)
	}

	q.heap = append(q.heap, heapEntry{e.at, e.seq, index})
	for i := len(q.heap) - 1; i > 0; {
		parent := (i - 1) / 2
		if !q.heap[i].before(q.heap[parent]) {
			break
		}

		q.heap[i], q.heap[parent] = q.heap[parent], q.heap[i]
		i = parent
	}
}

func (q *queue[M]) pop() event[M] {
	top := q.heap[0].index
	last := len(q.heap) - 1
	q.heap[0] = q.heap[last]

	q.heap = q.heap[:last]
	for i := 0; ; {
		least := i
		for c := 2*i + 1; c <= 2*i+2 && c < last; c++ {
			if q.heap[c].before(q.heap[least]) {
				least = c
			}
		}

		if least == i {
			break
		}

		q.heap[i], q.heap[least] = q.heap[least], q.heap[i]
		i = least
	}

	e := q.events[top]
	q.events[top] = event[M]{}
	q.free = append(q.free, top)

	return e
}

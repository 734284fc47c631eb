package world

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/suites/ordered"
)

// orderedCalls sends bursts of ordered calls, from clients, silos and grains. Each method appends its id to a transactional state, so
// a silo that has lost the grain cannot add to the order that is checked.
type orderedCalls struct {
	mu     sync.Mutex
	calls  map[int64]*orderedCall // by id
	byKey  map[string][]*orderedCall
	script ordered.Script
}

// orderedCall is an ordered call, or an ordinary one that must wait for those before it.
type orderedCall struct {
	*operation
	key        string
	isOrdinary bool
	starts     []int64 // the ticks at which its method has begun
}

// inboxes is global because a process runs one simulation, and silos get their kinds before workloads start.
var inboxes = &orderedCalls{calls: map[int64]*orderedCall{}, byKey: map[string][]*orderedCall{}}

// orderedKinds returns the grain of the workload.
func orderedKinds() []grains.Kind { return ordered.Grains(&inboxes.script) }

func startOrdered(w *world) workload {
	l := inboxes
	l.script.Put = func(ctx context.Context, self ordered.Self, id int64) error {
		l.noteStart(w, id)
		time.Sleep(upTo(pick(time.Millisecond, 100*time.Millisecond)))
		if oneIn(20) {
			grains.Deactivate(self)
		}
		return self.Store(ctx, id)
	}
	l.script.Ask = func(ctx context.Context, self ordered.Self, id int64) error {
		call := l.find(id)
		if call.isOrdinary {
			l.noteStart(w, id)
			return nil
		}
		return ordered.GetInbox(self, call.key).Put(ctx, id, nil)
	}

	w.repeat(3, time.Second, func() { l.sendBurst(w) })

	return workload{check: func() { l.check(w) }}
}

// sendBurst sends some ordered calls to one grain, and perhaps an ordinary one.
func (l *orderedCalls) sendBurst(w *world) {
	key := pick(w.keys()...)
	from := w.main.anyPlace()
	relay := pick("", "", key, "relay")

	for range pick(1, 4, 12) {
		put := l.add(w.begin("put into %s by way of %q", key, relay), key, false)
		sent := w.doAt(from, put, func(ctx context.Context, c grains.Caller) error {
			if relay != "" {
				return ordered.GetInbox(c, relay).Ask(ctx, put.id)
			}
			return ordered.GetInbox(c, key).Put(ctx, put.id, nil)
		})
		if !sent {
			return
		}
	}

	if oneIn(3) {
		ask := l.add(w.begin("ask %s", key), key, true)
		w.do(ask, func(ctx context.Context, c grains.Caller) error { return ordered.GetInbox(c, key).Ask(ctx, ask.id) })
	}
}

func (l *orderedCalls) add(o *operation, key string, isOrdinary bool) *operation {
	l.mu.Lock()
	defer l.mu.Unlock()

	call := &orderedCall{operation: o, key: key, isOrdinary: isOrdinary}
	l.calls[o.id] = call
	l.byKey[key] = append(l.byKey[key], call)

	return o
}

func (l *orderedCalls) find(id int64) *orderedCall {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.calls[id]
}

func (l *orderedCalls) noteStart(w *world, id int64) {
	tick := w.tick()

	l.mu.Lock()
	defer l.mu.Unlock()

	l.calls[id].starts = append(l.calls[id].starts, tick)
}

func (l *orderedCalls) check(w *world) {
	// A queue is also lost if its grain's next silo leaves during the move, so only plans in which no silo does are checked for that.
	mayLose := slices.ContainsFunc(w.plan.Chosen(plan.Faults), func(fault string) bool { return fault != "join" && fault != "cut-client" })

	for _, key := range w.keys() {
		var stored []int64

		// Without faults, a call arrives, and the read waits for it and for all before it.
		w.eventually("ordered", func(ctx context.Context) (err error) {
			inbox := ordered.GetInbox(w.main.client, key)
			last := l.add(w.begin("put last into %s", key), key, false)
			err = inbox.Put(ctx, last.id, nil)
			if err != nil {
				return err
			}

			stored, err = inbox.Stored(ctx)
			if err == nil && !slices.Contains(stored, last.id) {
				err = fmt.Errorf("%v has not taken effect", last)
			}
			return err
		})

		lost, err := l.checkStarts(key, mayLose)
		for range lost {
			w.count("ordered calls lost")
		}

		w.verify("ordered", err)
		w.verify("ordered", l.checkOrder(key, stored))
	}
}

// checkStarts returns an error if a call has run twice, has run although it was refused, or was lost although no fault allows that.
func (l *orderedCalls) checkStarts(key string, mayLose bool) (lost int, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, call := range l.byKey[key] {
		if len(call.starts) == 0 && call.outcome() == succeeded && mayLose {
			lost++
			continue
		}
		if err := call.tookEffect(len(call.starts), never); err != nil {
			return lost, err
		}
	}

	return lost, nil
}

// checkOrder returns an error if a call has overtaken an ordered one that was acknowledged before it was made.
func (l *orderedCalls) checkOrder(key string, stored []int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for i, id := range stored {
		call := l.calls[id]

		for _, before := range stored[:i] {
			if call.succeededBefore(before) {
				return fmt.Errorf("%v has overtaken %v", l.calls[before], call)
			}
		}

		for _, ask := range l.byKey[key] {
			if ask.isOrdinary && ask.outcome() == succeeded && call.succeededBefore(ask.id) && ask.starts[0] < call.starts[0] {
				return fmt.Errorf("%v has overtaken %v", ask, call)
			}
		}
	}

	return nil
}

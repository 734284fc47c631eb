package commit

import (
	"bytes"
	"fmt"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the nodes of the simulation of several ledgers. A ledger is one node that keeps what it has applied, as its
// Raft group would. Routers and users are coroutines, which the simulator resumes one at a time.

// letter asks a node to run something, or answers.
type letter struct {
	what   string
	serve  func(t *task) any // nil in an answer
	ticket int
	answer any
}

// host is one run of a node.
type host struct {
	*sim.Env[letter]
	world   *twoPhaseWorld
	waiting map[int]func(any)
}

func (h *host) Receive(from machine.NodeID, m letter) {
	if m.serve == nil {
		if take := h.waiting[m.ticket]; take != nil {
			delete(h.waiting, m.ticket)
			take(m.answer)
		}
		return
	}

	var late time.Duration
	if !h.world.calm && h.Rand().IntN(25) == 0 {
		late = time.Duration(h.Rand().Int64N(int64(600 * time.Millisecond)))
	}

	h.After(late, func() {
		h.spawn(func(t *task) { h.Send(from, letter{what: "answer", ticket: m.ticket, answer: m.serve(t)}) })
	})
}

// task is a coroutine that dies with its node. It implements Logs.
type task struct {
	*host
	resume   func() (struct{}, bool)
	yield    func(struct{}) bool
	deadline time.Duration
}

type killed struct{}

func (h *host) spawn(f func(*task)) {
	t := &task{host: h, deadline: h.Now() + 700*time.Millisecond}
	var stop func()
	t.resume, stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if p := recover(); p != nil && p != (killed{}) {
				panic(p)
			}
		}()

		t.yield = yield
		f(t)
	})

	h.world.stops = append(h.world.stops, stop)
	t.resume()
}

func (t *task) suspend() {
	if !t.yield(struct{}{}) {
		panic(killed{})
	}
}

func (t *task) sleep(d time.Duration) {
	t.After(d, func() { t.resume() })
	t.suspend()
}

func (t *task) chance(percent int) bool { return t.Rand().IntN(100) < percent }

// exchange sends letters and returns their answers, nil for those that did not come in time.
func (t *task) exchange(within time.Duration, to []machine.NodeID, letters []letter) []any {
	answers := make([]any, len(letters))
	open := len(letters)
	for i, m := range letters {
		t.world.tickets++
		m.ticket = t.world.tickets
		t.waiting[m.ticket] = func(a any) {
			if open > 0 {
				answers[i] = a
				open--
				if open == 0 {
					t.resume()
				}
			}
		}

		t.Send(to[i], m)
	}

	if open > 0 {
		t.After(within, func() {
			if open > 0 {
				open = 0
				t.resume()
			}
		})

		t.suspend()
	}

	return answers
}

// The nodes are ledgers from 10 on, silos from 20 on, and one for all users.
const firstLedger, firstRouter, usersNode machine.NodeID = 10, 20, 30

func ledgerNode(n int) machine.NodeID { return firstLedger + machine.NodeID(n) }

func (t *task) Ask(requests ...Request) []Reply {
	replies := make([]Reply, len(requests))
	var to []machine.NodeID
	var letters []letter
	var sent []int
	for i, r := range requests {
		replies[i].Err = wire.ErrNotExecuted
		if !t.world.calm && t.chance(2) { // it has no leader
			continue
		}

		what := "validate"
		if len(r.Commands) > 0 {
			what = fmt.Sprintf("%T %v", r.Commands[0], ShareOf(r.Commands[0]).Attempt)
			replies[i].Err = wire.ErrUnknown
		}

		to = append(to, ledgerNode(r.Ledger))
		sent = append(sent, i)
		letters = append(letters, letter{what: what, serve: func(t *task) any { return t.world.lead(t, r) }})
	}

	for i, a := range t.exchange(60*time.Millisecond, to, letters) {
		if a != nil {
			replies[sent[i]] = a.(Reply)
		}
	}

	return replies
}

func (t *task) Pause(tries int) bool {
	t.sleep(time.Millisecond << min(tries-1, 4))
	return t.Now() < t.deadline
}

// lead is what the leader of a ledger does.
func (w *twoPhaseWorld) lead(t *task, r Request) Reply {
	l := w.ledgers[r.Ledger]
	if len(r.Commands) == 0 {
		if w.skipValidation {
			return Reply{}
		}

		if len(l.decider.twoPhase.locks) > 0 && t.chance(50) { // as AwaitReads may
			t.sleep(20 * time.Millisecond)
		}

		if r.Cut {
			return cutOf(l, r.Reads)
		}

		return Reply{Stale: l.Validate(r.Reads), Absence: l.Absence(r.Reads)}
	}

	results, err := DecodeResults(l.Apply(l.Pos()+1, EncodeEntry(r.Commands...)))
	if err != nil || len(results) != len(r.Commands) {
		panic(fmt.Sprintf("%v: %v: %v", r, results, err))
	}

	for i, c := range r.Commands {
		if results[i].Code == Invalid && !w.reuse {
			w.fail("%+v is invalid: %s", c, results[i].Reason)
		}
		w.seen[answerTo{c.tag(), results[i].Code}]++
	}

	return Reply{Results: results}
}

func cutOf(l *Ledger, reads []Read) Reply {
	values, since, ok := l.Cut(reads, nil, 0)
	if !ok {
		return Reply{}
	}
	return Reply{Cut: CutAt, Stale: Replaced(reads, values), Since: since, Absence: l.Absence(reads)}
}

// copyOf passes a ledger through a snapshot.
func copyOf(l, into *Ledger) *Ledger {
	var b bytes.Buffer
	s := l.Snapshot()
	err := s.Write(&b)
	s.Release()

	if err == nil {
		err = into.Restore(&b)
	}
	if err != nil {
		panic(err)
	}

	return into
}

func (w *twoPhaseWorld) addNode(id machine.NodeID, boot func(*host)) {
	w.AddNode(id, func(env *sim.Env[letter]) sim.Handler[letter] {
		h := &host{Env: env, world: w, waiting: map[int]func(any){}}
		env.After(0, func() { boot(h) })
		return h
	})
}

// addLedger adds a node that recovers prepares so soon that it races with routers that live.
func (w *twoPhaseWorld) addLedger(n int) {
	l := w.ledgers[n]
	w.addNode(ledgerNode(n), func(h *host) {
		if l.Pos() > 0 {
			copyOf(l, l)
		}

		h.spawn(func(t *task) {
			recovery := Recovery{Router: w.router, Replica: l}
			for round := 1; ; round++ {
				t.sleep(40 * time.Millisecond)
				recovery.Round(t)
				if n > 0 && round%8 == 0 {
					here, _ := l.Follow(w.ledgers[0], l.Pos())
					t.Ask(batches(map[int][]Command{n: here})...)
				}
			}
		})
	})
}

package omissions

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// account is a grain that takes part in transactions.
type account struct {
	*bank
	env       *env
	post      post
	turnstile commit.Turnstile
	versions  commit.Versions
	value     int
	last      commit.CallID
	calls     map[commit.CallID]call
	locked    commit.CallID // has the lock, and waits for the state; 0: none
	drafts    map[commit.Attempt]int
}

func (a *account) receive(_ machine.NodeID, p packet) {
	switch m := p.body.(type) {
	case call:
		a.last++
		id := a.last
		a.calls[id] = m
		granted, signals := a.turnstile.Arrive(id, m.by, 0)
		a.signal(signals)

		if granted {
			a.lock(id)
		}
	case loaded:
		if a.versions.Loaded(m.version) {
			a.value = m.balance
		}
		if a.locked != 0 {
			a.execute(a.locked)
		}
	case notice:
		a.release(m, p.kind == "finished")
	}
}

func (a *account) lock(id commit.CallID) {
	granted, signals := a.turnstile.Lock(id, a.calls[id].by)
	a.signal(signals)
	if granted {
		a.execute(id)
	}
}

func (a *account) signal(all []commit.Signal) {
	for _, s := range slices.Clone(all) {
		switch s.Kind {
		case commit.Wound:
			a.tell("wound", s.Attempt)
		case commit.Refuse:
			a.leave(s.Call)
		case commit.Grant:
			a.lock(s.Call)
		}
	}
}

func (a *account) execute(id commit.CallID) {
	version, known := a.versions.Current()
	a.locked = id
	if !known {
		a.post(ledgerNode, packet{kind: "load"})
		return
	}

	c, key := a.calls[id], stateOf(a.env.ID())
	a.drafts[c.by.Attempt] = a.value + c.amount

	a.post(coordinatorOf(c.by.Attempt, a.payers), packet{"reply", reply{c.by.Attempt, commit.Record{
		Participant: commit.Participant{Grain: key.Grain, Activation: 1}, Revision: 1,
		Reads:  []commit.Read{{Key: key, Version: version}},
		Writes: []commit.Write{{Key: key, Value: strconv.AppendInt(nil, int64(a.value+c.amount), 10)}},
	}}})

	a.leave(id)
}

func (a *account) leave(id commit.CallID) {
	delete(a.calls, id)
	if a.locked == id {
		a.locked = 0
	}
	a.signal(a.turnstile.Leave(id))
}

// release frees the lock of an attempt that is submitted or has finished. Either notice may be lost, or overtake the other.
func (a *account) release(n notice, finished bool) {
	if draft, has := a.drafts[n.attempt]; has && (!finished || n.committed) && a.versions.Submitted(n.attempt) {
		a.value = draft
	}

	delete(a.drafts, n.attempt)
	if finished {
		a.versions.Finished(n.attempt, n.committed, n.stale)
	}

	a.run.Reached(a.env.ID(), fmt.Sprint("the lock of ", n.attempt, " is free"))
	for _, id := range slices.Sorted(maps.Keys(a.calls)) {
		if id == a.locked && a.calls[id].by.Attempt == n.attempt {
			a.leave(id)
		}
	}

	a.signal(a.turnstile.Release(n.attempt))
}

// ask repeats what may have been lost.
func (a *account) ask() {
	if a.locked != 0 {
		a.execute(a.locked)
	}

	if a.neverAsks {
		return
	}

	for _, attempt := range a.turnstile.Wounded() {
		a.tell("wound", attempt)
	}

	if holder, held := a.turnstile.Held(); held {
		a.tell("ask", holder.Attempt)
	}
}

func (a *account) tell(kind string, attempt commit.Attempt) {
	a.post(coordinatorOf(attempt, a.payers), packet{kind, notice{attempt: attempt}})
}

// coordinatorOf stands for the address that real calls carry.
func coordinatorOf(a commit.Attempt, all []*payer) machine.NodeID {
	return all[slices.IndexFunc(all, func(p *payer) bool { return p.tx != nil && p.tx.Attempt().ID == a.ID })].env.ID()
}

package omissions

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// payer coordinates one transaction, which moves an amount and adds it to the variable as an element.
type payer struct {
	*bank
	env    *env
	post   post
	way    []machine.NodeID // from, to
	amount int

	tx      *commit.Block
	called  int // accounts that this attempt has called
	request int // the last to the ledger
	waits   func(commit.Result)
	told    string // to its caller
}

// submit sends a command to the ledger. One of the two functions is called.
func (p *payer) submit(kind string, c commit.Command, got func(commit.Result), lost func()) {
	p.request++
	request := p.request
	p.waits = got
	p.post(ledgerNode, packet{kind, entry{request, commit.EncodeEntry(c)}})

	p.env.After(patience, func() {
		if p.request == request && p.waits != nil {
			p.waits = nil
			lost()
		}
	})
}

func (p *payer) register() {
	p.submit("register", commit.Register{}, func(r commit.Result) {
		p.tx = commit.NewBlock(commit.ID{Client: r.Client, Seq: 1}, commit.Timestamp{Time: int64(p.env.Now()), Client: r.Client, Seq: 1})
		p.next()
	}, p.register)
}

// next calls the next account, or submits the attempt.
func (p *payer) next() {
	if p.called == len(p.way) {
		p.decide()
		return
	}

	to := p.way[p.called]
	amount := p.amount * (2*p.called - 1)
	p.called++
	attempt := p.tx.Attempt()
	called := p.called
	p.post(to, packet{"call", call{p.tx.Holder(), amount}})

	p.env.After(3*patience, func() {
		if p.runs(attempt) && p.called == called {
			_ = p.tx.Doom(errors.New("the fate of a call is unknown"))
			p.act(p.tx.Abandon(nil))
		}
	})
}

func (p *payer) runs(a commit.Attempt) bool {
	return p.tx.Attempt() == a && p.tx.Phase() == commit.Running
}

func (p *payer) decide() {
	p.tx.Operate(commit.Operation{Variable: variable, Op: bits(p.amount).delta()})
	d, err := p.tx.Submit(nil, false)
	must(err)
	p.submit("decision", d, p.resolved, p.lost)

	for _, to := range p.way {
		p.post(to, packet{"submitted", notice{attempt: d.Attempt}})
	}
}

func (p *payer) resolved(r commit.Result) { p.act(p.tx.Resolved(r)) }

func (p *payer) lost() {
	if p.timeoutAborts {
		p.act(p.tx.Abandon(errors.New("no answer")))
		return
	}
	p.act(p.tx.Lost())
}

func (p *payer) act(v commit.Verdict) {
	if v.Action == commit.Ask {
		p.submit("inquiry", v.Inquire, p.resolved, p.lost)
		return
	}

	for _, to := range p.way[:p.called] {
		stale := slices.ContainsFunc(v.Stale, func(r commit.Read) bool { return r.Key == stateOf(to) })
		p.post(to, packet{"finished", notice{p.tx.Attempt(), v.Committed, stale}})
	}

	switch v.Action {
	case commit.Again:
		p.env.After(time.Duration(1+p.env.Rand().IntN(20))*time.Millisecond, func() {
			p.tx.Retry()
			p.called = 0
			p.next()
		})
	case commit.Answer:
		p.told = "committed"
		p.run.Reached(p.env.ID(), fmt.Sprint("the commit of ", p.amount))
		if p.onCommit != nil {
			p.onCommit(p)
		}
	case commit.Fail:
		p.told = "aborted"
	default:
		p.told = "in doubt"
	}
}

func (p *payer) receive(from machine.NodeID, in packet) {
	switch m := in.body.(type) {
	case entry:
		if got := p.waits; got != nil && m.request == p.request {
			results, err := commit.DecodeResults(m.bytes)
			must(err)
			p.waits = nil
			got(results[0])
		}
	case reply:
		if p.runs(m.attempt) {
			must(p.tx.Merge(m.record))
			p.next()
		}
	case notice:
		switch current := m.attempt == p.tx.Attempt(); {
		case !current || p.tx.Phase() == commit.Ended:
			p.post(from, packet{"finished", notice{attempt: m.attempt, committed: current && p.told == "committed"}})
		case p.tx.Phase() != commit.Running:
			p.post(from, packet{"submitted", m})
		case in.kind == "wound" && p.tx.Wound(m.attempt):
			p.act(p.tx.Abandon(nil))
		}
	}
}

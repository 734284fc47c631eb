package omissions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The nodes of a bank. Two coordinators move money between the two accounts at once, in opposite directions. So each
// needs the lock that the other has.
const (
	ledgerNode machine.NodeID = 1
	accountA   machine.NodeID = 2
	accountB   machine.NodeID = 3
	payerAB    machine.NodeID = 4
	payerBA    machine.NodeID = 5

	patience = 100 * time.Millisecond
)

// The bodies of its packets.
type (
	call struct {
		by     commit.Holder
		amount int
	}
	reply struct {
		attempt commit.Attempt
		record  commit.Record
	}
	entry struct { // for the ledger, or its result
		request int
		bytes   []byte
	}
	notice struct { // submitted, finished, ask or wound
		attempt          commit.Attempt
		committed, stale bool
	}
	loaded struct {
		version commit.Attempt
		balance int
	}
)

func stateOf(account machine.NodeID) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("omissions.Account", account.String()), State: 1}
}

// bank is the commit protocol, with switches that plant faults.
type bank struct {
	timeoutAborts bool // a coordinator takes a lost answer for an abort
	neverAsks     bool // an account does not ask about a lock that is held for long

	run      *run
	ledger   *commit.Ledger
	accounts []*account
	payers   []*payer
	onDelta  func(bits)   // at the ledger
	onCommit func(*payer) // at the coordinator
}

// start starts the part of a node, and returns what takes its packets. Other nodes have no part.
func (b *bank) start(e *env, p post) func(from machine.NodeID, p packet) {
	switch e.ID() {
	case ledgerNode:
		return b.startLedger(e, p)
	case accountA, accountB:
		a := &account{bank: b, env: e, post: p, calls: map[commit.CallID]call{}, drafts: map[commit.Attempt]int{}}
		b.accounts = append(b.accounts, a)
		e.Every(2*patience, a.ask)
		return a.receive
	case payerAB:
		b.payers = append(b.payers, &payer{bank: b, env: e, post: p, way: []machine.NodeID{accountA, accountB}, amount: 1})
	case payerBA:
		b.payers = append(b.payers, &payer{bank: b, env: e, post: p, way: []machine.NodeID{accountB, accountA}, amount: 4})
	default:
		return nil
	}

	return b.payers[len(b.payers)-1].receive
}

func (b *bank) startLedger(e *env, p post) func(machine.NodeID, packet) {
	b.ledger = commit.NewLedger(commit.Config{Silos: []string{"a"}, Effect: func(_ wire.ID, own, op []byte) ([]byte, []byte, error) { return op, own, nil }})
	return func(from machine.NodeID, in packet) {
		if in.kind == "load" {
			version, _, _ := b.ledger.Get(stateOf(from))
			p(from, packet{"loaded", loaded{version, b.balance(from)}})
			return
		}

		m := in.body.(entry)
		e.Append(bits(0), func() {
			p(from, packet{"result", entry{m.request, b.ledger.Apply(b.ledger.Pos()+1, m.bytes)}})
			b.ledger.Drain(func(d commit.Delta) {
				if b.onDelta != nil {
					b.onDelta(bitsOf(d.Bytes))
				}
			})
		})
	}
}

func (b *bank) balance(account machine.NodeID) int {
	_, value, _ := b.ledger.Get(stateOf(account))
	n, _ := strconv.Atoi(string(value)) // 0 at first
	return n
}

// transfer runs both transactions. Each must commit once, its coordinator must know, and no lock may stay.
func (b *bank) transfer() error {
	for _, p := range b.payers {
		p.register()
	}

	held := func(a *account) bool {
		_, is := a.turnstile.Held()
		return is
	}

	b.run.RunUntil(func() bool {
		return !slices.ContainsFunc(b.payers, func(p *payer) bool { return p.told == "" }) && !slices.ContainsFunc(b.accounts, held)
	}, 10*time.Second)
	b.run.RunFor(patience) // for what is on its way

	for _, p := range b.payers {
		effects := 0
		for _, d := range b.ledger.Outbox(0) {
			if bitsOf(d.Bytes) == bits(p.amount) {
				effects++
			}
		}

		if p.told == "aborted" && effects == 0 && b.timeoutAborts {
			return nil // the planted fault was right by luck
		}
		if p.told != "committed" || effects != 1 {
			return fmt.Errorf("the caller of %v was told %q, and its block took effect %d times", p.env.ID(), cmp.Or(p.told, "nothing"), effects)
		}
	}

	if a, other := b.balance(accountA), b.balance(accountB); a != 3 || other != -3 {
		return fmt.Errorf("the balances are %d and %d, not 3 and -3", a, other)
	}
	if slices.ContainsFunc(b.accounts, held) {
		return errors.New("a lock is held for ever")
	}

	return nil
}

func (b bank) scenario() omit.Scenario[packet] {
	return omit.Scenario[packet]{Config: network, Play: func(r *run) error {
		b := b
		b.run = r

		for id := ledgerNode; id <= payerBA; id++ {
			r.AddNode(id, func(e *env) sim.Handler[packet] { return sim.HandlerFunc[packet](b.start(e, e.Send)) })
		}

		return b.transfer()
	}}
}

func TestCommit(t *testing.T) {
	t.Parallel()
	survives(t, "transfers", depths{2, 3, 2}, bank{}.scenario())
}

func TestCommitWithPlantedFaults(t *testing.T) {
	t.Parallel()
	breaks(t, "a timeout counts as an abort", bank{timeoutAborts: true}.scenario(), `told "aborted", and its block took effect 1 times`, "result")
	// A wounded attempt is never submitted, so one notice alone frees its lock.
	breaks(t, "nobody asks about locks", bank{neverAsks: true}.scenario(), `told "nothing", and its block took effect 0 times`, "finished")
}

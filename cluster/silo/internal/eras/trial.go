package eras

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
)

// A store names its writes to variables by a counter. One that starts from an old copy uses those names again, and a replica
// that has the first write drops the second. So package silo calls Trial.Pass during a restart, before the silo joins or
// exchanges variables. A silo that must give way fails its start.
//
// The silo tells the other stores on which writes its variables depend (a variables.Seen), and gets the same from them. A
// Seen has the last write of each store that is included, and a mark of the ledger. Both sides judge, by three tests:
//
//  - a.Lacks(id, b): the store id, whose Seen is a, has lost a write of its own that b knows, and has not written since.
//  - a.Repeats(id, b): likewise, but it has written since.
//  - a.Outdated(b): a includes a write that its store has lost, as a later write of that store in b proves.

// TrialConfig is what [Trial] depends on.
type TrialConfig struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Variables *variables.Host
	Dir       string
}

// Trial decides whether the variables of a directory that has run before fit the cluster. Of two silos that do not fit each other,
// one that serves goes on. If both start, the one that has lost its own writes gives way, unless it has written since.
//
// If the two did not reach each other at their start, the first to get the proof in a message ends. Messages between
// replicas carry such proofs too, because changes also arrive by way of third silos.
type Trial struct {
	TrialConfig
	mu      sync.Mutex // held while the variables come to be trusted
	refusal error
}

// NewTrial returns the Trial of an incarnation, which answers other silos from now on.
func NewTrial(c TrialConfig) *Trial {
	t := &Trial{TrialConfig: c}
	c.Self.Node.Handle(link.ServiceSeen, t.serve)
	return t
}

// The question is a variables.Seen. The answer is one too, after a byte that says whether the silo may have served.
const starts, serves = 0, 1

func (t *Trial) serve(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}

	theirs, err := variables.DecodeSeen(payload)
	if err != nil {
		return nil, err
	}

	state := byte(starts)

	// A silo that asks is still on trial, so it does not serve.
	if t.judge(from, theirs, false) {
		state = serves
	}

	return t.Variables.Seen().Append([]byte{state}), nil
}

// judge ends the start if this silo has to give way to another. It says whether the trial was over before.
func (t *Trial) judge(other actor.Peer, theirs variables.Seen, theyServe bool) (over bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.Variables.IsTrusted() {
		return true
	}

	switch own := t.Variables.Seen(); {
	case t.refusal != nil:
		return false
	// This directory is the older one. If it has written since and the other silo starts too, the other finds itself
	// outdated.
	case own.Lacks(t.Self.ID, theirs), theyServe && own.Repeats(t.Self.ID, theirs):
		t.refusal = Misfit(t.Dir, other.Addr, true)
	// This directory is the newer one: it has a write that the cluster goes on without.
	case own.Outdated(theirs), theyServe && theirs.Lacks(view.SiloID(other.Store), own):
		t.refusal = Misfit(t.Dir, other.Addr, false)
	default:
		return false
	}

	t.Life.Refuse(t.refusal)
	return false
}

// Misfit returns the error of a directory that is older than another silo's, or newer.
func Misfit(dir, witness string, older bool) error {
	if !older {
		return consensus.NewerCopy(dir, "it has writes to variables that the silo at "+witness+" has lost")
	}

	return &consensus.MixedCopies{
		Dir: dir, Proof: "it lacks writes to variables that it has made, and that the silo at " + witness + " has",
		Advice: "If a majority of the other silos starts, run siloctl remove with this silo's address, and start it with a new directory. " +
			"Otherwise restore a backup. If there is none, see Config.AcceptMixedCopies",
	}
}

// trialPause is the time between two tries of a question.
const trialPause = 100 * time.Millisecond

// Pass compares the variables with the ledger and with the other stores of a log, and then has them trusted. Call it when the logs are replayed.
func (t *Trial) Pass(ctx context.Context, past *Past, stores consensus.Members) error {
	if t.Variables.IsTrusted() {
		return nil
	}

	own := t.Variables.Seen()
	for {
		asking, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
		verdict, err := past.JudgeMark(asking, t.Self.Store.Cluster(), history.Mark{Era: own.Era, Position: own.Position})
		cancel()

		if verdict.Relation == history.WentBack {
			return consensus.NewerCopy(t.Dir,
				fmt.Sprintf("its variables have changes up to position %d of the ledger, which the cluster has only up to %d", own.Position, verdict.Position))
		}

		if err == nil {
			err = t.askOthers(ctx, own, stores)
		}

		switch {
		case err == nil:
			return t.end()
		case lifetime.IsClosed(t.Self.Dismissed()):
			return t.Self.Dismissal()
		case !backoff.Sleep(ctx, trialPause):
			return fmt.Errorf("comparing the directory with those of the other silos: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// askOthers judges by all stores that answer. One must, unless this store is the only voter. A store that starts later asks
// then.
func (t *Trial) askOthers(ctx context.Context, own variables.Seen, stores consensus.Members) error {
	ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
	defer cancel()

	var answered atomic.Bool
	err := lifetime.AtOnce(stores.List, func(m consensus.Member) error {
		other := actor.Peer{Addr: t.Self.Store.Where(m.ID), Silo: true, Store: m.ID}
		known, _ := t.Self.Views.Current().Member(view.SiloID(m.ID))
		other.Addr = cmp.Or(other.Addr, known.Addr)
		if m.ID == string(t.Self.ID) || other.Addr == "" {
			return nil
		}

		b, err := t.Self.Node.RequestPeer(ctx, other, link.ServiceSeen, own.Append(nil))
		if err != nil && known.Format() < versions.FormatOfTrials { // its build notes nothing
			b = []byte{starts}
			err = nil
		}

		if err != nil || len(b) == 0 {
			return err
		}

		theirs, err := variables.DecodeSeen(b[1:])
		if err == nil {
			answered.Store(true)
			t.judge(other, theirs, b[0] == serves)
		}

		return err
	})

	if answered.Load() || stores.Voters() <= 1 {
		return nil
	}

	return err
}

// end has the variables trusted, unless the start was refused meanwhile.
func (t *Trial) end() error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.refusal == nil {
		t.Variables.Trust()
	}

	return t.refusal
}

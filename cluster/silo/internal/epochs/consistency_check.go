package epochs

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
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
)

// A store identifies its writes to variables by a counter. A store that starts from an old copy reuses those ids, and a replica
// that has the first write with an id drops the second. So package silo runs a consistency check (Trial.Pass) during a restart,
// before the silo joins or exchanges variables. A silo that fails the check does not start.
//
// The silo tells the other stores on which writes its variables depend (a variablehost.Seen), and gets the same from them. A Seen
// has the last write of each store that is included, and a history marker of the ledger: a position, and the id of the epoch
// (Era) that contains it. Both sides compare the two values, with three tests:
//
//  - a.Lacks(id, b): the store id, whose Seen is a, has lost a write of its own that b knows, and has not written since.
//  - a.Repeats(id, b): likewise, but it has written since.
//  - a.Outdated(b): a includes a write that its store has lost, as a later write of that store in b proves.

// TrialConfig is what [Trial] depends on.
type TrialConfig struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Variables *variablehost.Host
	Dir       string
}

// Trial verifies that the variables of a directory that has run before are consistent with the cluster. If two silos are
// inconsistent with each other, a silo that already serves continues. If both are starting, the silo that has lost its own writes
// fails to start, unless it has written since.
//
// If the two silos did not reach each other when they started, the first one that gets proof of the inconsistency in a message
// stops. Messages between replicas carry such proofs too, because changes also arrive by way of third silos.
type Trial struct {
	TrialConfig
	mu      sync.Mutex // held while the variables become trusted
	refusal error
}

// NewTrial returns the Trial of an incarnation, which answers other silos from now on.
func NewTrial(c TrialConfig) *Trial {
	t := &Trial{TrialConfig: c}
	c.Self.Node.Handle(link.ServiceSeen, t.serve)
	return t
}

// The request is a variablehost.Seen. The reply is one of these bytes, which reports whether the silo may have served, followed by
// the silo's own variablehost.Seen.
const stateStarting, stateServing = 0, 1

func (t *Trial) serve(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}

	remote, err := variablehost.DecodeSeen(payload)
	if err != nil {
		return nil, err
	}

	state := byte(stateStarting)

	// A silo that asks is not verified yet, so it does not serve.
	if t.compare(from, remote, false) {
		state = stateServing
	}

	return t.Variables.Seen().Append([]byte{state}), nil
}

// compare fails the startup if the comparison with another silo shows that this silo must not serve. It reports whether the
// variables were already trusted.
func (t *Trial) compare(other actor.Peer, remote variablehost.Seen, otherServes bool) (wasTrusted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.Variables.IsTrusted() {
		return true
	}

	switch own := t.Variables.Seen(); {
	case t.refusal != nil:
		return false
		// This directory is the older one. If it has written since and the other silo is starting too, the other silo finds itself
		// outdated.
	case own.Lacks(t.Self.ID, remote), otherServes && own.Repeats(t.Self.ID, remote):
		t.refusal = Misfit(t.Dir, other.Addr, true)
		// This directory is the newer one: it has a write that the cluster has lost.
	case own.Outdated(remote), otherServes && remote.Lacks(view.SiloID(other.Store), own):
		t.refusal = Misfit(t.Dir, other.Addr, false)
	default:
		return false
	}

	t.Life.Refuse(t.refusal)
	return false
}

// Misfit returns the error for an inconsistent directory: one that is older than another silo's, or newer than it. peerAddr is
// the address of that silo.
func Misfit(dir, peerAddr string, older bool) error {
	if !older {
		return consensus.NewerCopy(dir, "it has writes to variables that the silo at "+peerAddr+" has lost")
	}

	return &consensus.MixedCopies{
		Dir: dir, Proof: "it lacks writes to variables that it has made, and that the silo at " + peerAddr + " has",
		Advice: "If a majority of the other silos starts, run siloctl remove with this silo's address, and start it with a new directory. " +
			"Otherwise restore a backup. If there is none, see Config.AcceptMixedCopies",
	}
}

// compareRetryDelay is the time between two attempts at the comparison.
const compareRetryDelay = 100 * time.Millisecond

// Pass compares the variables with the ledger and with the other stores of a log, and then marks them as trusted, which lets this
// silo exchange them with others. Call it once the logs have been replayed.
func (t *Trial) Pass(ctx context.Context, past *Past, stores consensus.Members) error {
	if t.Variables.IsTrusted() {
		return nil
	}

	own := t.Variables.Seen()
	for {
		askCtx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
		// JudgeMark checks whether the ledger still has that position. WentBack means that it was rolled back to an earlier one.
		result, err := past.JudgeMark(askCtx, t.Self.Store.Cluster(), history.Mark{Era: own.Era, Position: own.Position})
		cancel()

		if result.Relation == history.WentBack {
			return consensus.NewerCopy(t.Dir,
				fmt.Sprintf("its variables have changes up to position %d of the ledger, which the cluster has only up to %d", own.Position, result.Position))
		}

		if err == nil {
			err = t.askOthers(ctx, own, stores)
		}

		switch {
		case err == nil:
			return t.trust()
		case lifetime.IsClosed(t.Self.Dismissed()): // the store can never be a member again
			return t.Self.Dismissal()
		case !backoff.Sleep(ctx, compareRetryDelay):
			return fmt.Errorf("comparing the directory with those of the other silos: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// askOthers compares the variables with those of all stores that answer. At least one store must answer, unless this store is the
// only voter. A store that starts later makes the comparison itself then.
func (t *Trial) askOthers(ctx context.Context, own variablehost.Seen, stores consensus.Members) error {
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
		if err != nil && known.Format() < versions.FormatOfTrials { // its build does not record what its variables depend on
			b = []byte{stateStarting}
			err = nil
		}

		if err != nil || len(b) == 0 {
			return err
		}

		remote, err := variablehost.DecodeSeen(b[1:])
		if err == nil {
			answered.Store(true)
			t.compare(other, remote, b[0] == stateServing)
		}

		return err
	})

	if answered.Load() || stores.Voters() <= 1 {
		return nil
	}

	return err
}

// trust marks the variables as trusted, unless the startup was refused meanwhile.
func (t *Trial) trust() error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.refusal == nil {
		t.Variables.Trust()
	}

	return t.refusal
}

package host

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file connects the transactions of a turn to their root, so that txn.Retry and txn.Outcome can find them by its id. The root
// is the external call (one that no grain has made) that has led to the turn. The file also maintains the two guarantees on which
// retries rely:
//
//   - ErrAborted means that the whole call has changed nothing. A turn collects its effects, and those of the calls that it
//     makes.
//   - A stored reply equals what the method returns. The ledger stores the reply with the commit, before the method has returned.
//     So the silo compares the two afterwards, and stops storing the replies of a method for which they have differed.

// maxUsedAttempts is how many attempts the transactions of one turn may make under the call's id before they stop getting that
// id. A retry of the call aborts the first 65,536 attempts under that id (attemptsPerExecution in txn/host), and this limit is
// far below that.
const maxUsedAttempts = 1 << 12

// Ending is how a transaction has ended.
type Ending struct {
	// OwnedID is true if the transaction had the call's id (Root.Own), and Used the new value of Root.Used.
	OwnedID bool
	Used    uint32
	// Committed is true if the transaction has committed changes, or may have.
	Committed bool
	// HasReply is true if the ledger stores Reply for a retry of the call.
	HasReply bool
	Reply    []byte
}

// EndingRecorder is the turn that has begun a transaction.
type EndingRecorder interface {
	// Ended is called once, when the transaction has returned. The Ending is not changed afterwards.
	Ended(e *Ending)
}

// RootOf returns the root of a transaction that is begun under ctx without an Opener. The transaction may belong to an external
// call, but never gets that call's id.
func RootOf(ctx context.Context) Root {
	t := turnOf(ctx)
	if t == nil {
		return Root{}
	}

	r := t.partRoot()
	r.Silo = t.activation.host.Blocks
	return r
}

// Root implements Opener. The transaction gets the call's id if the turn serves that call itself, and no other transaction has the id.
func (t *turn) Root() Root {
	r := t.partRoot()
	if r.ID.IsZero() || t.traits&indirect != 0 || t.isRerun() {
		return r
	}

	taken := t.flags.set(rootTaken)
	if taken || t.flags.has(isOver) { // The ledger may forget the id as soon as the call is answered.
		return r
	}
	if last := t.lastEnding(); last != nil {
		r.Used = last.Used
	}
	if r.Used >= maxUsedAttempts {
		return r
	}

	if r.ID != t.root {
		r.Within = t.enclosingCall()
		r.ID = t.root
		r.After = t.priorAttempts
	}
	r.Own = true
	r.NoReply = !t.activation.host.replies.storesReplies(t.activation.id(), t.activation.kind, t.method)
	if t.unansweredIDs > 0 {
		r.Answered = t.root.Seq - uint64(t.unansweredIDs)
	}
	return r
}

// isRerun reports whether a retry runs t's method again, even after some of its transactions have committed. None of those
// transactions gets the call's id, because the ledger treats a commit under that id as the end of the call.
func (t *turn) isRerun() bool {
	a := t.activation
	return a.kind.Reruns(t.method) && (a.host.Format == nil || a.host.Format() >= view.CausalFormat)
}

// partRoot returns the root of a transaction that is a part of the turn's call, and has an id of its own.
func (t *turn) partRoot() Root {
	r := Root{ReadOnly: t.traits&readOnly != 0, Turn: t}
	if t.branch == nil {
		call := t.enclosingCall()
		r.ID = wire.BlockID(call.ID)
		r.After = call.N
	}

	return r
}

// rootAttempt returns the external call that leads to a call which t makes outside of transactions; see
// [link.CallRequest.Within].
func (t *turn) rootAttempt(branch *link.Branch) commit.Attempt {
	if t == nil || t.branch != nil || branch != nil || t.root.IsZero() {
		return commit.Attempt{}
	}
	return t.enclosingCall()
}

// Result implements Opener.
func (t *turn) Result() any { return t.method.ResultCodec() }

// Ended implements EndingRecorder.
func (t *turn) Ended(e *Ending) {
	if e.Committed {
		t.RecordEffects(wire.Changed | wire.CommittedChanges)
	}
	if !e.OwnedID {
		return
	}

	t.transactions().ending.Store(e)
	if !e.Committed {
		t.flags.clear(rootTaken)
	}
}

// RecordEffects implements wire.EffectRecorder.
func (t *turn) RecordEffects(e wire.Effects) {
	if e&wire.Changed != 0 {
		t.flags.set(hasChanged)
	}
	if e&wire.CommittedChanges == 0 {
		return
	}

	t.flags.set(hasCommitted)
	if t.hasStoredReply() { // A retry would get that reply even if this transaction had not run.
		t.flags.set(replyDiffers)
	}
}

// effects returns what RecordEffects has collected.
func (t *turn) effects() wire.Effects {
	switch {
	case t.flags.has(hasCommitted):
		return wire.Changed | wire.CommittedChanges
	case t.flags.has(hasChanged):
		return wire.Changed
	}

	return 0
}

// lastEnding returns how the last transaction under the call's id has ended, or nil if there was none.
func (t *turn) lastEnding() *Ending {
	if txns := t.txns.Load(); txns != nil {
		return txns.ending.Load()
	}
	return nil
}

func (t *turn) hasStoredReply() bool {
	last := t.lastEnding()
	return last != nil && last.HasReply
}

// CompareReply implements wire.KeptReply.
func (t *turn) CompareReply(result []byte) {
	if t.hasStoredReply() && !bytes.Equal(result, t.lastEnding().Reply) {
		t.flags.set(replyDiffers)
	}
}

// reportEffects runs when the method of a call has returned err. It passes the turn's effects on to the caller, and returns the
// error that the caller gets.
func (t *turn) reportEffects(r *request, err error) error {
	r.effects = t.effects()
	if r.effects == 0 {
		return err
	}
	if t.callerTurn != nil {
		t.callerTurn.RecordEffects(r.effects)
	}

	// Background work runs again after any error, and the framework's own grains (Sealed) interpret their replies themselves.
	a := t.activation
	if r.branch != nil || r.method == nil || r.background != nil || r.internal || a.kind.Sealed {
		return err
	}

	t.checkStoredReply(r, err)
	if err == nil || r.traits.Idempotent || r.traits.ReadOnly || mutations.Is(mutations.Retry) {
		return err
	}

	// The methods of the error may panic.
	return a.guard(r.name, func() error {
		encoded, ok := err.(*encodedError)
		if !ok {
			return wire.AfterChange(err, r.method.ErrorTable())
		}
		return r.runner.(*encodedCall).fail(wire.AfterChange(encoded.error, r.method.ErrorTable()))
	})
}

// checkStoredReply stops storing a method's replies if the stored reply differs from what the method has returned.
func (t *turn) checkStoredReply(r *request, err error) {
	if !t.hasStoredReply() || t.fenceError() != nil {
		return
	}

	hasResult := err == nil || t.flags.has(returnedNil)
	if served, ok := r.runner.(*encodedCall); ok && hasResult {
		t.CompareReply(served.result)
	}
	if hasResult && !t.flags.has(replyDiffers) {
		return
	}

	a := t.activation
	first := a.host.replies.stop(a.id(), r.method)
	if first {
		a.host.Logger.Warn("a method does not return the result of its only writing transaction, so its replies are no longer kept. "+
			"txn.Retry of a committed call returns txn.ErrReplyLost. Run go generate, or make the transaction the method's last step",
			"kind", a.id().Kind(), "method", r.name)
	}
}

// replyStorage tracks the methods whose stored replies have turned out to be wrong on this silo.
type replyStorage struct {
	hasAny  atomic.Bool
	stopped sync.Map // by methodKey
}

// storesReplies reports whether a method's replies are stored for retries.
func (k *replyStorage) storesReplies(grain wire.ID, kind *wire.GrainKind, method wire.Handler) bool {
	number := method.Info().Number
	if !kind.KeepsReplies(number) {
		return false
	}
	if !k.hasAny.Load() {
		return true
	}

	_, stopped := k.stopped.Load(methodKey{grain.Kind(), number})
	return !stopped
}

// stop stops storing a method's replies, and reports whether they were stored until now.
func (k *replyStorage) stop(grain wire.ID, method wire.Handler) bool {
	_, known := k.stopped.LoadOrStore(methodKey{grain.Kind(), method.Info().Number}, true)
	k.hasAny.Store(true)
	return !known
}

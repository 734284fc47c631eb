package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A transaction commits all the work that was begun in it, or none. So each call and operation counts as pending in its
// link.Branch (the attempt's handle), which is closed when the atomic block returns, or when a call from another node has been
// served. Work that is still running then rolls the transaction back, and later work is refused.
//
// A local call shares its caller's branch, so its goroutines could continue for longer than those of a remote call. With location
// transparency, the turn of a local call therefore counts its own work too.

// pendingWork is one call or operation. The zero value is one outside of transactions.
type pendingWork struct {
	branch      *link.Branch
	turnPending *link.Pending // nil unless the turn counts its own work
}

// beginWork counts a call or an operation as pending in the transaction of ctx, if there is one. The error is link.ErrFinished.
// Otherwise the caller must defer end.
func beginWork(ctx context.Context) (pendingWork, error) {
	w := pendingWork{branch: link.BranchOf(wire.BlockOf(ctx))}
	if w.branch == nil {
		return w, nil
	}
	if err := w.branch.Begin(); err != nil {
		return pendingWork{}, err
	}

	t := lastTurnOf(ctx)
	if t == nil || t.branch != w.branch || !t.countsOwnWork() {
		return w, nil
	}

	w.turnPending = &t.transactions().pending
	if !w.turnPending.Begin() {
		return pendingWork{}, w.branch.End(link.ErrFinished)
	}
	return w, nil
}

// end ends the work. It replaces a nil error by link.ErrFinished if the transaction has not waited for the work.
func (w pendingWork) end(err *error) {
	if w.turnPending != nil && !w.turnPending.End() && *err == nil {
		*err = link.ErrFinished
	}
	*err = w.branch.End(*err)
}

// runWork calls f as work in the transaction of ctx.
func runWork(ctx context.Context, f func(context.Context) error) (err error) {
	w, err := beginWork(ctx)
	if err != nil {
		return err
	}
	defer w.end(&err)

	return f(ctx)
}

// countsOwnWork reports whether t serves a local call with location transparency.
func (t *turn) countsOwnWork() bool {
	return isTransparent(t.activation.kind) && t.flags.has(sharesBranch)
}

// isTransparent reports whether local calls of a kind behave like remote ones.
func isTransparent(kind *wire.GrainKind) bool { return kind.Of != nil && kind.Of.Transparent }

// closeWork runs when the method of a call in a transaction has returned, before the attempt's record (its read and write sets)
// for the grain is reported.
func (t *turn) closeWork(r *request) {
	t.flags.set(isOver)
	unfinished := t.holdCount.Load() > 0 // A write of a goroutine would be missing from the record.

	switch {
	case !r.local:
		unfinished = r.branch.Close() || unfinished
	case t.countsOwnWork():
		running := t.transactions().pending.Close()
		unfinished = unfinished || running && r.branch.Mode&link.ModeReadOnly == 0
	}

	if unfinished { // Doom keeps the attempt from committing
		r.branch.Doom(&wire.CallError{To: t.activation.id(), Method: r.name, Cause: link.ErrUnfinished, PassedOn: true})
	}
}

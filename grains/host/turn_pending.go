package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A transaction commits all the work that was begun in it, or none. So each call and operation counts as pending in its
// link.Branch, which is closed when the atomic block returns, or when a call from another node has been served. Work that is still
// running then rolls the transaction back, and later work is refused.
//
// A local call shares its caller's branch, so its goroutines could go on for longer than those of a remote call. With location
// transparency, the turn of a local call therefore counts its own work too.

// work is one call or operation. The zero value is one outside of transactions.
type work struct {
	in     *link.Branch
	ofTurn *link.Pending // nil unless the turn counts its own work
}

// beginWork counts a call or an operation as pending in the transaction of ctx, if there is one. The error is link.ErrFinished.
// Otherwise the caller must defer end.
func beginWork(ctx context.Context) (work, error) {
	w := work{in: link.BranchOf(wire.BlockOf(ctx))}
	if w.in == nil {
		return w, nil
	}
	if err := w.in.Begin(); err != nil {
		return work{}, err
	}

	t := lastTurnOf(ctx)
	if t == nil || t.in != w.in || !t.countsOwnWork() {
		return w, nil
	}

	w.ofTurn = &t.transactions().pending
	if !w.ofTurn.Begin() {
		return work{}, w.in.End(link.ErrFinished)
	}
	return w, nil
}

// end ends the work. It replaces a nil error by link.ErrFinished if the transaction has not waited for the work.
func (w work) end(err *error) {
	if w.ofTurn != nil && !w.ofTurn.End() && *err == nil {
		*err = link.ErrFinished
	}
	*err = w.in.End(*err)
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
	return isTransparent(t.activation.kind) && t.marks.has(sharesBranch)
}

// isTransparent reports whether local calls of a kind behave like remote ones.
func isTransparent(kind *wire.GrainKind) bool { return kind.Of != nil && kind.Of.Transparent }

// closeWork runs when the method of a call in a transaction has returned, before the record of its grain is reported.
func (t *turn) closeWork(r *request) {
	t.marks.set(isOver)
	unfinished := t.kept.Load() > 0 // A write of a goroutine would be missing from the record.

	switch {
	case !r.local:
		unfinished = r.in.Close() || unfinished
	case t.countsOwnWork():
		running := t.transactions().pending.Close()
		unfinished = unfinished || running && r.in.Mode&link.ModeReadOnly == 0
	}

	if unfinished {
		r.in.Doom(&wire.CallError{To: t.activation.id(), Method: r.name, Cause: link.ErrUnfinished, PassedOn: true})
	}
}

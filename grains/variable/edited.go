package variable

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Edits is what a write does to a list. For a text, E is string, and each slice has one string at most.
// Inserted is in the order of typing.
type Edits[E any] struct{ Inserted, Removed, Moved []E }

// Edited returns what the write of a [Text], a [List] or a [MovableList] does. Give it the context of Config.Authorize. It reads the
// variable if the write removes or moves anything.
func Edited[E comparable](ctx context.Context) (e Edits[E], err error) {
	a, l := asked(ctx)
	switch l := l.(type) {
	case *drafts[*crdt.Text]:
		text, ok := any(&e).(*Edits[string])
		if !ok {
			break
		}
		err = compare(ctx, a, l, func(state, draft *crdt.Text) {
			text.Inserted, text.Removed = unlessEmpty(draft.Inserted()), unlessEmpty(state.Removed(draft))
		})
		return e, err
	case *drafts[*crdt.List[E]]:
		err = compare(ctx, a, l, func(state, draft *crdt.List[E]) { e = Edits[E]{draft.Inserted(), state.Removed(draft), nil} })
		return e, err
	case *drafts[*crdt.MovableList[E]]:
		err = compare(ctx, a, l, func(state, draft *crdt.MovableList[E]) {
			e = Edits[E]{draft.Inserted(), state.Removed(draft), state.Moved(draft)}
		})
		return e, err
	}
	return e, notAsked("Edited", "such a text or list", reflect.TypeFor[E]())
}

func unlessEmpty(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

var (
	errHidden = fmt.Errorf("the list has an element that this build cannot read. Upgrade the silos: %w", wire.ErrNotExecuted)
	errCycle  = errors.New("the change attaches an insertion to itself, or to a later one")
)

// compare calls use with a write, and with a state that has all which that removes or moves.
func compare[L sequence[L, V, C], V, C any](ctx context.Context, a *wire.Asked, l *drafts[L], use func(state, draft L)) error {
	draft, err := l.ops.Decode(a.Op)
	if err != nil {
		return err
	}
	if crdt.Hides(draft) {
		return errHidden
	}
	shape := draft.Shape()
	for _, p := range shape.Places {
		if p.Parent.Actor == p.Actor && p.Parent.Counter >= p.From {
			return errCycle
		}
	}
	onlyInserts := len(shape.Deleted) == 0
	for _, c := range shape.Contents {
		onlyInserts = onlyInserts && c.Moved.IsZero()
	}
	if onlyInserts {
		use(crdt.EmptyState(l.states), draft)
		return nil
	}
	look := func(o wire.Object) {
		state, check := o.(interface{ state() L }).state(), crdt.Admission{}
		switch crdt.Admit(draft, state, &check); {
		case check.Refused != nil:
			err = check.Refused
		case crdt.Hides(state):
			err = errHidden
		default:
			err = nil
			use(state, draft)
		}
	}
	failure := a.Place.Peek(ctx, a.Variable, look)
	if failure == nil && err != nil { // it may follow a change of the same hand-in or block
		failure = a.Place.Read(ctx, a.Variable, look)
	}
	return errors.Join(failure, err)
}

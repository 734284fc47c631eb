package variable

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// [Edited] tells a Config.Authorize hook or a rule what a write of a text or a list does, as authorize.go does for other
// types. The write is a draft from a writer who is not trusted. It contains what it inserts, but names what it removes or
// moves only by ids. So compare looks those up in the variable, and fails if the rule could not see all that the write does.

// Edits is what a write does to a list. For a text, E is string, and each slice has one string at most.
// Inserted is in the order of reading. Passages with older text between them may come in another order.
type Edits[E any] struct {
	Inserted, Removed, Moved []E
	// Inserts says that the write inserts or moves, and Cuts that it removes or moves. The slices may be empty all the same: they lack
	// what the write both inserts and removes, and what is removed already.
	Inserts, Cuts bool
}

// Edited returns what the write of a [Text], a [List] or a [MovableList] does. Give it the context of Config.Authorize. It reads the
// variable if the write removes or moves anything. The hook should return its error: it also fails if it cannot see all of the write.
//
// The following holds for a hook, and for rules.Insert and rules.Cut:
//
//   - A change may delete what it inserts itself. That requires the Who of both rules, and no Which sees it. The same
//     holds for a writer's own insertion that has not reached the judging silo yet, if the change repeats it.
//   - A silo puts off a change that inserts, removes or moves an element which its build cannot read.
//   - Looking at the removal of what the same hand-in has inserted takes an entry of the ledger.
//   - To bound a text, add the inserted length to its Size, and allow removals without a bound. Size counts characters,
//     or ranges of ids if those are more. Each change of a device then takes an entry of the ledger.
//
// A client's atomic block requires rules.Write.
func Edited[E any](ctx context.Context) (e Edits[E], err error) {
	a, l := judgedWrite(ctx)
	d, ok := draftEngineAs(l, nil)
	if !ok {
		return e, notAsked("Edited", "such a text or list", reflect.TypeOf((*E)(nil)).Elem())
	}
	if err := checkValueVersions(a); err != nil {
		return e, err
	}

	switch empty := d.empty().(type) {
	case *crdt.Text:
		if text, ok := any(&e).(*Edits[string]); ok {
			err = compareTexts(ctx, a, d, empty, text)
			return e, err
		}
	case *crdt.List[E]:
		err = compare(ctx, a, d, empty, &e, func(state, draft *crdt.List[E]) { e.Inserted, e.Removed = draft.Inserted(), state.Removed(draft) })
		return e, err
	case *crdt.MovableList[E]:
		err = compare(ctx, a, d, empty, &e, func(state, draft *crdt.MovableList[E]) {
			e.Inserted, e.Removed, e.Moved = draft.Inserted(), state.Removed(draft), state.Moved(draft)
		})
		return e, err
	}

	return e, notAsked("Edited", "such a text or list", reflect.TypeOf((*E)(nil)).Elem())
}

//go:noinline
func compareTexts(ctx context.Context, a *wire.Asked, d draftEngine, empty *crdt.Text, e *Edits[string]) error {
	return compare(ctx, a, d, empty, e, func(state, draft *crdt.Text) {
		e.Inserted, e.Removed = unlessEmpty(draft.Inserted()), unlessEmpty(state.Removed(draft))
	})
}

func unlessEmpty(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

var (
	errHidden = fmt.Errorf("the change is about an element that this build cannot read. Upgrade the silos: %w", wire.ErrNotExecuted)
	errHollow = errors.New("the change inserts a place without content: send both in one change")
	errLacks  = errors.New("the change removes or moves what has not arrived: read the variable, and make the change again")
	errCycle  = errors.New("the change attaches an insertion to itself, or to a later one")
)

// compare checks the write that a hook judges, and sets e.Inserts and e.Cuts. It then calls use with the write's draft, and
// with a state that has everything that the draft removes or moves. That is the empty state if the draft only inserts.
func compare[L sequence[L, V, C], V, C any](ctx context.Context, a *wire.Asked, d draftEngine, empty L, e *Edits[V], use func(state, draft L)) error {
	decoded, err := d.decode(a.Op)
	if err != nil {
		return err
	}

	draft := decoded.(L)

	// A writer's ids grow, so an honest insertion is attached to an earlier id of the same writer, or to another writer's.
	for _, p := range draft.Shape().Places {
		if p.Parent.Actor == p.Actor && p.Parent.Counter >= p.From {
			return errCycle
		}
	}

	// Reach sums up what a draft does to a state. Hollow: the draft makes a place, but neither fills nor deletes it, so the
	// rule would not see what comes to stand there. Hidden: this build cannot decode an element that the draft concerns.
	// Lacks: the state lacks content that the draft removes or moves.
	alone := empty.Reach(draft)
	e.Inserts = alone.Inserts
	e.Cuts = alone.Cuts

	switch {
	case alone.Hollow:
		return errHollow
	case alone.Hidden:
		return errHidden
	case !alone.Cuts:
		use(empty, draft)
		return nil
	}

	look := func(o wire.Object) {
		state := typedOf(o).(L)
		check := crdt.Admission{}
		crdt.Admit(draft, state, &check)

		switch reach := state.Reach(draft); {
		case check.Refused != nil:
			err = check.Refused
		case reach.Lacks: // the silo asks again when its replica has caught up
			err = errLacks
		case reach.Hidden:
			err = errHidden
		default:
			err = nil
			use(state, draft)
		}
	}

	// Peek leaves out the changes that the writer has made lately, or is making. Read includes them, and is tried if the
	// write fails without them. failure is the error of reading, and err the verdict of look.
	failure := a.Place.Peek(ctx, a.Variable, look)
	if failure == nil && err != nil {
		failure = a.Place.Read(ctx, a.Variable, look)
	}

	return errors.Join(failure, err)
}

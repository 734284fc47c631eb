package variable

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// [Edited] tells a Config.Authorize hook or a rule what a write of a text or a list does, as authorize.go does for other types.
// The write is a draft (a delta without a replica id) from an untrusted writer. It contains the items that it inserts, but refers
// to the items that it removes or moves only by their ids. So inspectEdit looks those ids up in the variable, and fails if the
// rule could not see everything that the write does.

// Edits describes what a write does to a list. For a text, E is string, and each slice has at most one string. Inserted is in
// reading order, except that passages with older text between them may come in another order.
type Edits[E any] struct {
	Inserted, Removed, Moved []E
	// Inserts reports whether the write inserts or moves, and Cuts whether it removes or moves. The slices may still be empty:
	// they omit items that the write both inserts and removes, and items that are already removed.
	Inserts, Cuts bool
}

// Edited returns what the write of a [Text], a [List] or a [MovableList] does. Pass it the context of Config.Authorize. It reads
// the variable if the write removes or moves anything. The hook should return its error: it also fails if it cannot see all of
// the write.
//
// The following holds for a hook, and for rules.Insert and rules.Cut:
//
//   - A change may delete items that it inserts itself. The writer must then pass the rules.Who function of both rules, and no
//     rules.Which function sees those items. The same holds for a writer's own insertion that has not reached the authorizing
//     silo yet, if the change repeats it.
//   - A silo defers a change that inserts, removes or moves an element which its build cannot read.
//   - Inspecting the removal of items that the same push has inserted costs an extra entry in the ledger's Raft log.
//   - To limit the size of a text, add the inserted length to the Size of its state (crdt.Text), and allow removals without a
//     limit. Size counts characters, or ranges of ids if there are more of those. Each change of a device then costs an extra
//     entry in the ledger's Raft log.
//
// To edit a text or a list in a transaction, a client needs rules.Write.
func Edited[E any](ctx context.Context) (e Edits[E], err error) {
	request, l := writeToAuthorize(ctx)
	d, ok := draftImplAs(l, nil)
	if !ok {
		return e, unexpectedWriteError("Edited", "such a text or list", reflect.TypeOf((*E)(nil)).Elem())
	}
	if err := checkValueVersions(request); err != nil {
		return e, err
	}

	switch empty := d.empty().(type) {
	case *crdt.Text:
		if text, ok := any(&e).(*Edits[string]); ok {
			err = inspectTextEdit(ctx, request, d, empty, text)
			return e, err
		}
	case *crdt.List[E]:
		err = inspectEdit(ctx, request, d, empty, &e, func(state, draft *crdt.List[E]) { e.Inserted, e.Removed = draft.Inserted(), state.Removed(draft) })
		return e, err
	case *crdt.MovableList[E]:
		err = inspectEdit(ctx, request, d, empty, &e, func(state, draft *crdt.MovableList[E]) {
			e.Inserted, e.Removed, e.Moved = draft.Inserted(), state.Removed(draft), state.Moved(draft)
		})
		return e, err
	}

	return e, unexpectedWriteError("Edited", "such a text or list", reflect.TypeOf((*E)(nil)).Elem())
}

//go:noinline
func inspectTextEdit(ctx context.Context, request *wire.Asked, d draftImpl, empty *crdt.Text, e *Edits[string]) error {
	return inspectEdit(ctx, request, d, empty, e, func(state, draft *crdt.Text) {
		e.Inserted, e.Removed = sliceUnlessEmpty(draft.Inserted()), sliceUnlessEmpty(state.Removed(draft))
	})
}

func sliceUnlessEmpty(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

var (
	errUnreadableElement    = fmt.Errorf("the change is about an element that this build cannot read. Upgrade the silos: %w", wire.ErrNotExecuted)
	errInsertWithoutContent = errors.New("the change inserts a position without content: send both in one change")
	errMissingContent       = errors.New("the change removes or moves what has not arrived: read the variable, and make the change again")
	errCycle                = errors.New("the change attaches an insertion to itself, or to a later one")
)

// inspectEdit checks the write that a hook is authorizing, and sets e.Inserts and e.Cuts. It then calls use with the write's
// draft, and with a state that contains everything that the draft removes or moves. That is the empty state if the draft only
// inserts.
func inspectEdit[L sequence[L, V, C], V, C any](ctx context.Context, request *wire.Asked, d draftImpl, empty L, e *Edits[V], use func(state, draft L)) error {
	decoded, err := d.decode(request.Op)
	if err != nil {
		return err
	}

	draft := decoded.(L)

	// A writer's ids increase, so an honest insertion is attached to an earlier id of the same writer, or to an id of another
	// writer.
	for _, p := range draft.Shape().Places {
		if p.Parent.Actor == p.Actor && p.Parent.Counter >= p.From {
			return errCycle
		}
	}

	// Reach summarizes what a draft does to a state. Hollow means that the draft creates a position, but neither fills nor
	// deletes it, so the rule would not see the content that ends up there. Hidden means that this build cannot decode an element
	// that the draft affects. Lacks means that the state lacks content that the draft removes or moves.
	onEmpty := empty.Reach(draft)
	e.Inserts = onEmpty.Inserts
	e.Cuts = onEmpty.Cuts

	switch {
	case onEmpty.Hollow:
		return errInsertWithoutContent
	case onEmpty.Hidden:
		return errUnreadableElement
	case !onEmpty.Cuts:
		use(empty, draft)
		return nil
	}

	inspect := func(o wire.Object) {
		state := typedOf(o).(L)
		admission := crdt.Admission{}
		crdt.Admit(draft, state, &admission)

		switch reach := state.Reach(draft); {
		case admission.Refused != nil:
			err = admission.Refused
		case reach.Lacks: // the silo checks again when its replica has caught up
			err = errMissingContent
		case reach.Hidden:
			err = errUnreadableElement
		default:
			err = nil
			use(state, draft)
		}
	}

	// Peek omits the writer's recent and in-progress changes. Read includes them, and is tried if the check fails without them.
	// readErr is the error of the read, and err is the result of inspect.
	readErr := request.Place.Peek(ctx, request.Variable, inspect)
	if readErr == nil && err != nil {
		readErr = request.Place.Read(ctx, request.Variable, inspect)
	}

	return errors.Join(readErr, err)
}

package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TextHandle is a handle on a text that several writers edit at once. Positions count code points, in the text as the nearest
// replica has it at that moment. For positions in what a user sees, use [TextHandle.Edit].
//
// An edit outside the text, or with invalid UTF-8, fails with a *crdt.BadEdit.
//
// The sections below hold for lists too.
//
// # Costs
//
// An editor's edits, Splice and Append neither copy nor transfer the state. The following take time proportional to the length of
// the variable:
//
//   - Mutate, and so each edit of a field of a struct.
//   - Set, and the methods that end in Func.
//   - Other changes of lists, and a handle's cursors, on a node that is neither a replica nor a device that holds the variable.
//   - Further edits of the same variable in one transaction or group.
//   - A removal or a move that rules.Cut or [Edited] inspects, in a group or on a silo without a replica.
//   - Handling a refused change, and each state that is signed for friends (devices of other users that share the variable).
//   - The first read, and a client's first insertion, after a node has loaded the variable.
//
// A transaction that edits a text runs again if another transaction or a device has changed the text meanwhile, as under
// txn.Validate.
//
// # Refusals
//
// Each insertion is attached to a neighbouring character. If the silos refuse a change of a device, they also refuse the changes
// that are attached to it or delete a part of it. Value at the edge.Refusal returns what the change has inserted, in the order in
// which a rule sees it. In a struct, call Inserted on the field. The refusal's method Redo puts the characters back, and never
// duplicates them.
//
// A change is also refused if it is attached to one of these:
//
//   - A friend's change that this device has discarded. Redo works after the friend has pushed that change.
//   - A change that the silos have lost in a restore. Redo works after its writer has resubmitted it.
//   - A change that the silos have forgotten, and have never applied. Redo that change first.
//   - A change that exists only on a replica that is down. Redo works once that silo is back.
//
// # What remains of deleted text
//
// The state keeps the ids and positions of deleted characters. It has no timestamps and no principals. The content stays in these
// places:
//
//   - The logs of the ledger and of replicas, and the databases of devices, until they are compacted.
//   - The ledger's last 16 MiB of changes of variables, however old they are. New backups have those too.
//   - Backups that were taken before, and devices that have not been online since.
//   - The writer's device, among its last acknowledged changes and its refusals.
//   - An open editor, for Undo.
//
// # How characters get their ids
//
//  1. The node that makes an edit assigns ids to its characters, from a random seed and a counter (crdt.Pen). The seed and the
//     counter are never stored, so no crash or restore can make a node assign an id twice.
//  2. The writer's id is a 64-bit hash of the seed. A change carries the seed, and a state does not. So a reader cannot write
//     under another writer's id.
//  3. Friends see changes. So a device's hash includes its principal, which the ledger and the friends check. Text that a device
//     has typed before its first contact is not sent to friends.
//  4. Ids are never translated. A change is its own delta, and receiving it again changes nothing.
//  5. A replica admits a change only if it has the characters that the change builds on, and knows their positions. Before it
//     refuses a device's change, it catches up with the ledger and the other replicas.
//  6. An edit may build on a pending change of a peer, or of an earlier incarnation of its device. The device then waits for the
//     result of that change first, which costs a round trip.
type TextHandle struct {
	Handle[*crdt.Text]
	flow.Of[string]
}

// Text declares a text.
func Text(name string, options ...Option) Var[*TextHandle] {
	return declare(name, options, func(h Handle[*crdt.Text]) *TextHandle { return &TextHandle{Handle: h} })
}

// TextKind returns the kind of a text, for generated code.
func TextKind(v Var[*TextHandle]) wire.Kind {
	return sourceKind(v, wire.StringCodec[string](), newText())
}

// TextKindBy returns the kind of a family of texts, for generated code.
func TextKindBy[K comparable](f Family[K, *TextHandle]) wire.Kind {
	return sourceKindBy(f, wire.StringCodec[string](), newText())
}

//go:noinline
func newText() sourceLattice {
	l := newSequence(crdt.CodecOf(crdt.DecodeText))
	l.answers = textAnswers
	return asSource(l, flow.TextLines(wire.StringCodec[string]()))
}

// textAnswers answers the partial reads (partial_read.go) of a text: its length, or a probe (see sequence.go) at a position
// or at the end.
func textAnswers(t *crdt.Text, q readCode, arguments [][]byte, _ string) ([]byte, error) {
	pos, remove := t.Len(), 0
	switch {
	case q == askTextLen:
		return intCodec.Append(nil, t.Len()), nil
	case q == askSplice && len(arguments) == 2:
		var errPos, errRemove error
		pos, errPos = intCodec.Decode(arguments[0])
		remove, errRemove = intCodec.Decode(arguments[1])
		if err := errors.Join(errPos, errRemove); err != nil {
			return nil, err
		}
	case q != askTextEnd:
		return nil, errUnsupportedRead
	}

	probe, err := probeText(t, pos, remove)
	if err != nil {
		return nil, err
	}

	return probe.Append(nil), nil
}

func probeText(t *crdt.Text, pos, remove int) (*crdt.Text, error) {
	return t.Prepare(crdt.NewDraft(), crdt.Splice{Pos: pos, Delete: remove, Insert: "?"})
}

// Value returns the text. If the handle's place is an edge.Refusal, it returns the text that the refused change has inserted.
func (h *TextHandle) Value(ctx context.Context) (text string, err error) {
	show := (*crdt.Text).Value
	if h.showsRefusedChange() {
		show = (*crdt.Text).Inserted
	}

	err = h.Read(ctx, func(t *crdt.Text) { text = show(t) })
	return text, err
}

// Len returns the number of code points.
func (h *TextHandle) Len(ctx context.Context) (int, error) {
	return askFor(ctx, h.base, askTextLen, intCodec, (*crdt.Text).Len)
}

// Splice deletes remove code points at pos, and inserts a string there. That is one change, and it copies no state.
func (h *TextHandle) Splice(ctx context.Context, pos, remove int, insert string) error {
	return h.splice(ctx, askSplice, []int{pos, remove}, insert, func(t *crdt.Text) (*crdt.Text, error) { return probeText(t, pos, remove) })
}

// Append inserts strings at the end, as one change.
func (h *TextHandle) Append(ctx context.Context, parts ...string) error {
	return h.splice(ctx, askTextEnd, nil, strings.Join(parts, ""), func(t *crdt.Text) (*crdt.Text, error) { return probeText(t, t.Len(), 0) })
}

// splice makes an edit without transferring the text. The replica answers the partial read q with a probe: the same edit with
// one placeholder as its insertion. The function probe creates it instead if the state is on this node. fetchProbe gives the
// probe's position new ids, and splice fills in insert and sends the result.
func (h *TextHandle) splice(ctx context.Context, q readCode, arguments []int, insert string, probe func(*crdt.Text) (*crdt.Text, error)) error {
	shape, first, signature, err := fetchProbe(ctx, h.base, q, arguments, probe, utf8.RuneCountInString(insert))
	if err != nil || len(shape.Places)+len(shape.Deleted) == 0 {
		return err
	}

	if insert != "" {
		shape.Contents = []crdt.Content[string]{{ID: first, Value: insert}}
	}

	delta, err := crdt.TextOf(shape)
	if err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}

	return sendEdit(ctx, h.base, delta.Signed(signature))
}

// Set changes the value to text, by replacing the range between the first and the last difference. Concurrent insertions by other
// writers are kept.
func (h *TextHandle) Set(ctx context.Context, text string) error {
	return edit(ctx, h.base, func(t *crdt.Text, minter *crdt.Minter) (*crdt.Text, error) {
		return t.Prepare(minter, difference(t.Value(), text))
	})
}

// difference returns the shortest splice that turns oldText into newText.
func difference(oldText, newText string) crdt.Splice {
	pos := 0
	for ; oldText != ""; pos++ {
		_, n := utf8.DecodeRuneInString(oldText)
		if !strings.HasPrefix(newText, oldText[:n]) {
			break
		}

		oldText = oldText[n:]
		newText = newText[n:]
	}

	for oldText != "" {
		_, n := utf8.DecodeLastRuneInString(oldText)
		if !strings.HasSuffix(newText, oldText[len(oldText)-n:]) {
			break
		}

		oldText = oldText[:len(oldText)-n]
		newText = newText[:len(newText)-n]
	}

	return crdt.Splice{Pos: pos, Delete: utf8.RuneCountInString(oldText), Insert: newText}
}

// Cursor returns a cursor that stays directly after the character before pos. It means the same on every node.
func (h *TextHandle) Cursor(ctx context.Context, pos int) (c crdt.Cursor, err error) {
	err = h.Read(ctx, func(t *crdt.Text) { c = t.Cursor(pos) })
	return c, err
}

// Position returns the current position of a cursor, even if its character has been deleted. ok is false if the character has not
// arrived here yet.
func (h *TextHandle) Position(ctx context.Context, c crdt.Cursor) (pos int, ok bool, err error) {
	err = h.Read(ctx, func(t *crdt.Text) { pos, ok = t.Position(c) })
	return pos, ok, err
}

// Watch yields splices; see [Cursor]. Apply them one after another, beginning with an empty text.
func (h *TextHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[[]crdt.TextChange, error] {
	return watchSequence[*crdt.Text](ctx, h.base, cursor)
}

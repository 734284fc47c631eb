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
type TextHandle struct {
	Handle[*crdt.Text]
	flow.Of[string]
}

// Text declares a text.
func Text(name string, options ...Option) Var[*TextHandle] {
	return declare(name, options, func(h Handle[*crdt.Text]) *TextHandle { return &TextHandle{Handle: h} })
}

// TextKind returns the kind of a text, for generated code.
func TextKind(v Var[*TextHandle]) wire.Kind { return source(v, wire.StringCodec[string](), newText()) }

// TextKindBy returns the kind of a family of texts, for generated code.
func TextKindBy[K comparable](f Family[K, *TextHandle]) wire.Kind {
	return sourceBy(f, wire.StringCodec[string](), newText())
}

//go:noinline
func newText() fed {
	l := newSequence(crdt.CodecOf(crdt.DecodeText))
	l.answers = textAnswers
	return feeding(l, flow.TextLines(wire.StringCodec[string]()))
}

func textAnswers(t *crdt.Text, q question, arguments [][]byte, _ string) ([]byte, error) {
	pos, remove := t.Len(), 0
	switch {
	case q == askTextLen:
		return lengths.Append(nil, t.Len()), nil
	case q == askSplice && len(arguments) == 2:
		var errPos, errRemove error
		pos, errPos = lengths.Decode(arguments[0])
		remove, errRemove = lengths.Decode(arguments[1])
		if err := errors.Join(errPos, errRemove); err != nil {
			return nil, err
		}
	case q != askTextEnd:
		return nil, errUnasked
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

// Value returns the text. At an edge.Refusal it returns what the change has inserted.
func (h *TextHandle) Value(ctx context.Context) (text string, err error) {
	show := (*crdt.Text).Value
	if h.showsChange() {
		show = (*crdt.Text).Inserted
	}
	err = h.Read(ctx, func(t *crdt.Text) { text = show(t) })
	return text, err
}

// Len returns the number of code points.
func (h *TextHandle) Len(ctx context.Context) (int, error) {
	return askFor(ctx, h.base, askTextLen, lengths, (*crdt.Text).Len)
}

// Splice deletes remove code points at pos, and inserts a string there. That is one change, and it copies no state.
func (h *TextHandle) Splice(ctx context.Context, pos, remove int, insert string) error {
	return h.splice(ctx, askSplice, []int{pos, remove}, insert, func(t *crdt.Text) (*crdt.Text, error) { return probeText(t, pos, remove) })
}

// Append inserts strings at the end, as one change.
func (h *TextHandle) Append(ctx context.Context, parts ...string) error {
	return h.splice(ctx, askTextEnd, nil, strings.Join(parts, ""), func(t *crdt.Text) (*crdt.Text, error) { return probeText(t, t.Len(), 0) })
}

func (h *TextHandle) splice(ctx context.Context, q question, arguments []int, insert string, probe func(*crdt.Text) (*crdt.Text, error)) error {
	shape, first, signature, err := probed(ctx, h.base, q, arguments, probe, utf8.RuneCountInString(insert))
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
	return send(ctx, h.base, delta.Signed(signature))
}

// Set replaces what lies between the first and the last difference to text. What others insert at the same time stays.
func (h *TextHandle) Set(ctx context.Context, text string) error {
	return edit(ctx, h.base, func(t *crdt.Text, as *crdt.Minter) (*crdt.Text, error) {
		return t.Prepare(as, difference(t.Value(), text))
	})
}

// difference returns the shortest splice that makes one string of another.
func difference(from, to string) crdt.Splice {
	pos := 0
	for ; from != ""; pos++ {
		_, n := utf8.DecodeRuneInString(from)
		if !strings.HasPrefix(to, from[:n]) {
			break
		}
		from, to = from[n:], to[n:]
	}
	for from != "" {
		_, n := utf8.DecodeLastRuneInString(from)
		if !strings.HasSuffix(to, from[len(from)-n:]) {
			break
		}
		from, to = from[:len(from)-n], to[:len(to)-n]
	}
	return crdt.Splice{Pos: pos, Delete: utf8.RuneCountInString(from), Insert: to}
}

// Cursor returns a cursor that stays behind the character before pos. It means the same on every node.
func (h *TextHandle) Cursor(ctx context.Context, pos int) (c crdt.Cursor, err error) {
	err = h.Read(ctx, func(t *crdt.Text) { c = t.Cursor(pos) })
	return c, err
}

// Position returns where a cursor is now, also if its character is deleted. It is false if that has not arrived here.
func (h *TextHandle) Position(ctx context.Context, c crdt.Cursor) (pos int, ok bool, err error) {
	err = h.Read(ctx, func(t *crdt.Text) { pos, ok = t.Position(c) })
	return pos, ok, err
}

// Watch yields splices; see [Cursor]. Apply them one after another, beginning with an empty text.
func (h *TextHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[[]crdt.TextChange, error] {
	return watchSequence[*crdt.Text](ctx, h.base, at)
}

package front

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/crdt"
	handles "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file contains the code that texts and lists share. The rest is in their adapters (text.go, list.go). A watcher gets the
// value once, and then splices, which each remove and insert at one position. A write by positions reads the state, applies its
// edits to that copy, and sends the resulting draft: a change whose ids a replica assigns later.

// sequence is the Shape (the JSON adapter) of texts and lists. Most callers see a value and splices. Editors, which have their
// own replica, exchange deltas: see deltas.go.
type sequence[L sequenceState[L], F sequenceAdapter[L]] struct{ adapter F }

// sequenceState is a text, or a list whose elements stay encoded.
type sequenceState[L any] interface {
	crdt.Lattice[L]
	Shape() crdt.Shape[string]
	Signed(crdt.Signature) L
}

// sequenceAdapter holds the behaviour that differs between texts and lists.
type sequenceAdapter[L any] interface {
	codec(*variable) crdt.Codec[L]
	build(crdt.Shape[string]) (L, error)
	// value returns a state as JSON, and inserted returns what a delta inserts.
	value(*variable, L) []byte
	inserted(*variable, L) []byte
	// render returns characters or an element as JSON, and parse is its inverse.
	render(v *variable, content string) string
	parse(w *write, path string, json []byte) string
	// joinAndDiff joins a delta, and returns the splices that it causes.
	joinAndDiff(v *variable, state, delta L) []string
	// edits parses the members of a write's JSON body.
	edits(*write) []edit[L]
}

// edit changes a state, and returns the delta.
type edit[L any] func(L, *crdt.Minter) (L, error)

// sequenceShape is implemented only by the Shapes of sequences. A web page without a sequence links none of this code.
type sequenceShape interface {
	deltas(v *variable, after string) source
	readInserted(context.Context, *variable) ([]byte, error)
}

// sequenceContents is the contents of a sequence.
type sequenceContents interface {
	all() []byte
	// flush returns the splices since the last flush, and the hash of the state.
	flush() (splices []string, _ digest)
}

// sequenceCopy is the copy of a text or a list. From the first flush on it is watched, and collects the splices of
// each delta.
type sequenceCopy[L sequenceState[L]] struct {
	variable *variable
	adapter  sequenceAdapter[L]
	state    L
	splices  []string
	watched  bool
}

// memoryPerEncodedByte is the approximate memory that a decoded sequence uses for each byte of its encoding.
const memoryPerEncodedByte = 16

func (s sequence[L, F]) open(v *variable, c *contents) joiner {
	codec := s.adapter.codec(v)
	measured := 0
	seq := &sequenceCopy[L]{variable: v, adapter: s.adapter, state: crdt.EmptyState(codec)}

	// A copy is reopened after a reset. Watchers then get the whole value, because no splices lead to it.
	c.sequence, c.replaced, c.bytes = seq, c.sequence != nil, 0
	return func(b []byte) error {
		delta, err := codec.Decode(b)
		switch {
		case err != nil:
			return err
		case seq.watched:
			seq.splices = append(seq.splices, s.adapter.joinAndDiff(v, seq.state, delta)...)
		default:
			seq.state.Join(delta)
		}

		c.bytes += memoryPerEncodedByte * len(b)
		if seq.watched && c.bytes > measured+measured/2 { // Deltas overlap and delete, so their sum overstates the size.
			measured = memoryPerEncodedByte * len(codec.Append(nil, seq.state))
			c.bytes = measured
		}

		return nil
	}
}

func (c *sequenceCopy[L]) all() []byte { return c.adapter.value(c.variable, c.state) }

func (c *sequenceCopy[L]) flush() (splices []string, _ digest) {
	splices = c.splices
	c.splices = nil
	c.watched = true
	return splices, digest(c.state.Hash())
}

func spliceJSON(at, remove int, insert []byte) string {
	return string(Object{}.Int("at", int64(at)).Int("remove", int64(remove)).Raw("insert", insert).End())
}

func (s sequence[L, F]) readInserted(ctx context.Context, v *variable) ([]byte, error) {
	b, err := v.state(ctx)
	if err != nil {
		return nil, err
	}

	delta, err := s.adapter.codec(v).Decode(b)
	if err != nil {
		return nil, err
	}

	return s.adapter.inserted(v, delta), nil
}

func (s sequence[L, F]) operation(w *write) []byte {
	if w.members["delta"] != nil {
		return s.signedDelta(w)
	}
	return s.positionalOp(w)
}

// positionalOp reads the state, applies the edits of a write to it one after another, and returns the resulting draft.
func (s sequence[L, F]) positionalOp(w *write) []byte {
	codec := s.adapter.codec(w.variable)
	edits := s.adapter.edits(w)
	w.effect = Counts // applying the write twice would make its edits twice

	return encodeDraft(w, codec, func(state L, _ *crdt.Minter) L {
		draft := crdt.EmptyState(codec)
		dotGenerator := handles.Draft(w.ctx, wire.NewPlace(w.Engine), w.id) // generates the ids of a draft that may change a text or a list
		for _, edit := range edits {
			delta, err := edit(state, dotGenerator)
			if err != nil {
				w.stateErr = err
				return crdt.EmptyState(codec)
			}

			draft.Join(delta)
		}

		return draft
	})
}

// objects calls visit for each object in a member.
func (w *write) objects(name string, visit func(path string, part *write)) {
	w.each(name, func(path string, json []byte) {
		w.withPart(path, &transcode.Type{Of: w.types}, json, func(part *write) { visit(path, part) })
	})
}

// position returns a member that counts characters or elements, or -1 if it is missing.
func (w *write) position(name string) int {
	missing := cmp.Or(string(w.members[name]), null) == null
	n := w.integer(name)
	if n < 0 || n >= 1<<30 {
		w.fail(Wrong(name, "give a number from 0 to the length"))
	}

	if missing {
		w.appendCanonical("missing")
		return -1
	}

	return int(n)
}

// span is the range that a splice removes. Without a position, it is at the end of the sequence.
type span struct {
	path       string
	at, remove int
}

func (w *write) span(path string) span {
	return span{path, w.position("at"), max(w.position("remove"), 0)}
}

func (s span) resolve(length int) (from, to int, err error) {
	from = s.at
	if from < 0 {
		from = length
	}

	to = from + s.remove
	if to > length {
		err = Wrong(s.path, "the splice ends at %d, and the length is %d. Read again", to, length)
	}

	return from, to, err
}

// editProblem converts the error of an edit into a problem.
func editProblem(path string, err error) error {
	if err == nil {
		return nil
	}
	return Wrong(path, "%v", err)
}

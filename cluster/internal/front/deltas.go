package front

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file serves editors: clients that have their own replica of a text or a list, and choose the ids of what they insert. The
// server keeps no state for an editor, and only translates deltas between JSON and their encoding. So a write may be repeated at
// any silo, or at the web worker that runs a browser's edge node. A watch sends the whole state, or what the editor's sketch (an
// invertible Bloom lookup table of what it has: see text.go) lacks, and then each delta. doc.go describes the format.
//
// An id consists of a writer and a counter. A seed is the secret that lets an editor use the ids of one writer. In a delta,
// "places" are the positions of ids in the tree that orders the elements, and a crdt.Shape is the structure of a text or a list. A
// position of a reader (wire.Tail) is the id of a replica's list of recent deltas (Trail), and an offset in that list (Number).

// deltasMethod is the method of an editor's watch.
const deltasMethod = "deltas"

// sketchPrefix starts the "after" field of an editor that supports sketches. The sketch follows in Base64, unless the editor has
// nothing yet.
const sketchPrefix = "sketch:"

// smallStateBytes is the size up to which sending a whole state is cheaper than asking for a sketch.
const smallStateBytes = 2 << 10

// deltaFeed is the source that an editor reads or watches.
type deltaFeed struct {
	*variable
	after  string // the position of a read, or the sketch of a watch
	toJSON func(delta []byte) (string, error)
}

func (s sequence[L, F]) deltas(v *variable, after string) source {
	codec := s.adapter.codec(v)
	return &deltaFeed{v, after, func(b []byte) (string, error) {
		delta, err := codec.Decode(b)
		if err != nil {
			return "", err
		}
		return shapeJSON(delta.Shape(), func(content string) string { return s.adapter.render(v, content) }), nil
	}}
}

// puller is implemented by the engine of a device.
type puller interface {
	Pull(wire.ID, *wire.Tail) ([]byte, error)
}

// read returns the deltas after a position, without waiting. The web worker reads between two writes, so that browser tabs learn
// the order of the writes.
func (f *deltaFeed) read(context.Context) ([]byte, error) {
	node, ok := f.Engine.(puller)
	if !ok {
		return nil, Wrong("method", "a silo sends deltas only in a watch")
	}

	var answer copies.Answer
	answer.At.Trail, answer.At.Number, _ = numberPair(f.after) // Any other text asks for the whole state.
	answer.State, answer.Err = node.Pull(f.id, &answer.At)

	return f.update(answer)
}

func (f *deltaFeed) watch(ctx context.Context, emit Emit) error {
	encoded, canSketch := strings.CutPrefix(f.after, sketchPrefix)
	if _, isText := f.shape.(sequence[*crdt.Text, textAdapter]); !isText || !canSketch {
		encoded, canSketch = "", false // The JSON of a list's elements depends on the build, so no hash can stand for it.
	}

	editorSketch, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(editorSketch) > 0 && (len(editorSketch) == saltBytes || len(editorSketch)%(sketchRows*cellBytes) != saltBytes) {
		return Wrong("after", "this is not a sketch. Leave it out to get the whole state")
	}

	read := f.Engine.Read

	// The first read (Ask) returns the whole state, and later reads (Await) wait for new deltas (Novelties). A later read also
	// returns a state if the replica does not know the position. Any state is sent whole if it is small or the editor does not
	// support sketches. The first state is also sent whole to an editor that has nothing, and is otherwise compared with the
	// sketch. A later large state ends the watch.
	for answer, first := copies.Ask(ctx, read, f.id, new(wire.Tail), 0), true; ; answer, first = copies.Await(ctx,
		read, f.id, wire.Tail{Trail: answer.At.Trail, Number: answer.At.Number}), false {
		var json []byte // nil: the editor has to send a new sketch
		switch {
		case answer.Err != nil || !canSketch || len(answer.State) <= smallStateBytes || first && len(editorSketch) == 0:
			json, err = f.update(answer)
		case first:
			json, err = f.difference(answer, editorSketch)
		}

		if err != nil {
			return err
		}
		if json == nil {
			return emit(Update{JSON: []byte(`{"again":true}`)})
		}
		if err := emit(Update{JSON: json}); err != nil {
			return err
		}
	}
}

// difference returns an update with the parts of a text that the editor's sketch lacks, or nil if the sketch is too small to
// determine them.
func (f *deltaFeed) difference(answer copies.Answer, editorSketch []byte) ([]byte, error) {
	release, err := f.chargeMemory(memoryPerEncodedByte*len(answer.State) + len(editorSketch))
	if err != nil {
		return nil, err
	}
	defer release()

	text, err := crdt.DecodeText(answer.State)
	if err != nil {
		return nil, err
	}

	missing, sum, ok := sketch(editorSketch).missingItems(text.Shape())
	if !ok {
		return nil, nil
	}

	delta := shapeJSON(missing, func(content string) string { return textAdapter{}.render(f.variable, content) })
	return Object{}.Text("at", positionOf(answer)).Text("sum", decimal(sum)).Raw("deltas", array([]string{delta})).End(), nil
}

func positionOf(answer copies.Answer) string {
	return decimal(answer.At.Trail) + "." + decimal(answer.At.Number)
}

// update returns the JSON for the result of a read. With a whole state it adds a new seed, under which the editor may write.
func (f *deltaFeed) update(answer copies.Answer) ([]byte, error) {
	if answer.Err != nil {
		return nil, answer.Err
	}

	release, err := f.chargeMemory(memoryPerEncodedByte * len(answer.State))
	if err != nil {
		return nil, err
	}
	defer release()

	o := Object{}.Text("at", positionOf(answer))
	encoded := answer.At.Novelties
	if answer.State != nil {
		o = withSeed(o, "")
		encoded = append(encoded, answer.State)
		if f.Friend != "" {
			o = o.Raw("shared", withSeed(Object{}, f.Friend).End())
		}
	}

	deltas := make([]string, len(encoded))
	for i, b := range encoded {
		deltas[i], err = f.toJSON(b)
		if err != nil {
			return nil, err
		}
	}

	return o.Raw("deltas", array(deltas)).End(), nil
}

// withSeed adds a new seed and its writer to o. The writer is a hash of the seed, so only an editor that knows the seed can insert
// as that writer. Friends (devices of other principals) see the seed of the edits that they receive. So if principal is set, the
// seed is prefixed with a hash of the principal, which makes it the seed's owner. Only the owner's devices may use the seed: see
// crdt.Signature.
func withSeed(o Object, principal string) Object {
	var random [8]byte
	wire.ReadRandom(random[:])
	// A Pen generates the ids of a seed. Its first id reveals the writer.
	first, signature := crdt.NewPen(principal, binary.BigEndian.Uint64(random[:])|1, 0).Take(1)
	seed := decimal(signature.Seed)
	if signature.Owner != 0 {
		seed = decimal(signature.Owner) + "." + seed
	}

	return o.Text("seed", seed).Text("writer", decimal(uint64(first.Actor)))
}

// signature reads the seed of a write. The ledger and friends check its owner.
func (w *write) signature() crdt.Signature {
	text, _ := transcode.Text(w.take("seed")) // A value that is not a string fails below, as an invalid number.
	if !strings.Contains(text, ".") {
		text = "0." + text
	}

	owner, seed, ok := numberPair(text)
	switch _, isDevice := w.Engine.(puller); {
	case !ok || seed == 0:
		w.fail(Wrong("seed", "give the seed that a watch of the deltas has sent"))
	case owner != 0 && !isDevice:
		w.fail(Wrong("seed", "only the edge node can save this edit, and it has failed. Make the edit again"))
	}

	return crdt.Signature{Owner: owner, Seed: seed}
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

func idText(writer crdt.Actor, counter uint64) string {
	return decimal(uint64(writer)) + "." + decimal(counter)
}

func numberPair(text string) (a, b uint64, ok bool) {
	first, second, _ := strings.Cut(text, ".")
	a, errA := strconv.ParseUint(first, 10, 64)
	b, errB := strconv.ParseUint(second, 10, 64)
	return a, b, errA == nil && errB == nil
}

func shapeJSON(s crdt.Shape[string], render func(content string) string) string {
	id := func(d crdt.Dot) string { return `"` + idText(d.Actor, d.Counter) + `"` }
	run := func(r crdt.Run) string {
		return id(crdt.Dot{Actor: r.Actor, Counter: r.From}) + "," + decimal(r.To-r.From+1)
	}
	var places, contents, moves, deleted []string
	for _, p := range s.Places {
		places = append(places, "["+run(p.Run)+","+id(p.Parent)+","+strconv.FormatBool(p.Left)+"]")
	}

	for _, c := range s.Contents {
		if !c.Moved.IsZero() {
			moves = append(moves, "["+id(c.ID)+","+id(c.Moved)+"]")
		} else if json := render(c.Value); json != "" {
			contents = append(contents, "["+id(c.ID)+","+json+"]")
		}
	}

	for _, r := range s.Deleted {
		deleted = append(deleted, "["+run(r)+"]")
	}

	o := Object{}.Raw("places", array(places)).Raw("contents", array(contents))
	return string(o.Raw("moves", array(moves)).Raw("deleted", array(deleted)).End())
}

// signedDelta returns the operation of an editor's write. It reads no state.
func (s sequence[L, F]) signedDelta(w *write) []byte {
	var shape crdt.Shape[string]
	w.withPart("delta", &transcode.Type{Of: w.types}, w.take("delta"), func(part *write) { shape = part.deltaShape(s.adapter.parse) })
	signature := w.signature()

	if w.check() != nil {
		return nil
	}

	delta, err := s.adapter.build(shape)
	w.fail(editProblem("delta", err))
	if err != nil || delta.IsEmpty() {
		return nil
	}

	op := s.adapter.codec(w.variable).Append(nil, delta.Signed(signature))
	w.appendCanonical(string(op))
	return op
}

func (w *write) deltaShape(parse func(w *write, path string, json []byte) string) (s crdt.Shape[string]) {
	w.tuples("places", 4, func(path string, t [][]byte) {
		left := string(t[3]) == "true"
		if !left && string(t[3]) != "false" {
			w.fail(Wrong(path, "the side is true or false"))
		}
		s.Places = append(s.Places, crdt.Placement{Run: w.run(path, t[0], t[1]), Parent: w.dot(path, t[2]), Left: left})
	})

	w.tuples("contents", 2, func(path string, t [][]byte) {
		s.Contents = append(s.Contents, crdt.Content[string]{ID: w.dot(path, t[0]), Value: parse(w, path, t[1])})
	})

	w.tuples("moves", 2, func(path string, t [][]byte) {
		element := w.dot(path, t[1])
		if element.IsZero() {
			w.fail(Wrong(path, "a move names an element"))
		}
		s.Contents = append(s.Contents, crdt.Content[string]{ID: w.dot(path, t[0]), Moved: element})
	})

	w.tuples("deleted", 2, func(path string, t [][]byte) { s.Deleted = append(s.Deleted, w.run(path, t[0], t[1])) })
	return s
}

// tuples calls visit for each array in a member. Each array must have size elements.
func (w *write) tuples(name string, size int, visit func(path string, tuple [][]byte)) {
	w.each(name, func(path string, json []byte) {
		var tuple [][]byte
		err := transcode.Elements(json, func(value []byte) error {
			tuple = append(tuple[:min(len(tuple), size)], value)
			return nil
		})
		if err != nil || len(tuple) != size {
			w.fail(Wrong(path, "expected an array of %d values", size))
			return
		}

		visit(path, tuple)
	})
}

func (w *write) dot(path string, json []byte) crdt.Dot {
	text, _ := transcode.Text(json) // A value that is not a string fails below, as an invalid pair.
	writer, counter, ok := numberPair(text)
	if !ok {
		w.fail(Wrong(path, `an id is a writer and a counter, such as "7.12"`))
	}

	return crdt.Dot{Actor: crdt.Actor(writer), Counter: counter}
}

func (w *write) run(path string, first, length []byte) crdt.Run {
	d := w.dot(path, first)
	n, err := transcode.Integer(length)
	if err != nil || n < 1 {
		w.fail(Wrong(path, "a length is a positive number"))
	}

	return crdt.Run{Actor: d.Actor, From: d.Counter, To: d.Counter + uint64(n) - 1}
}

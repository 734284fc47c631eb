package front

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file implements the sequenceAdapter (sequence.go) of texts, and the sketch through which a reconnecting editor (a client
// with its own replica of the text) receives only what it lacks. A sketch is an invertible Bloom lookup table. Its items are
// strings that each describe a run of consecutive ids: their places (locations in the tree that orders the characters), their
// characters, or their deletion. The server XORs the hash of each of its own items into the editor's sketch. The items that both
// sides have cancel out, and peel recovers the rest.

// textAdapter renders a text as a string. Positions are UTF-16 units.
type textAdapter struct{}

func (textAdapter) codec(*variable) crdt.Codec[*crdt.Text] { return crdt.CodecOf(crdt.DecodeText) }

func (textAdapter) build(s crdt.Shape[string]) (*crdt.Text, error) { return crdt.TextOf(s) }

func (textAdapter) value(_ *variable, t *crdt.Text) []byte {
	return transcode.AppendText(nil, t.Value())
}

func (textAdapter) inserted(_ *variable, t *crdt.Text) []byte {
	return transcode.AppendText(nil, t.Inserted())
}

func (textAdapter) render(_ *variable, content string) string {
	return string(transcode.AppendText(nil, content))
}

func (textAdapter) parse(w *write, path string, json []byte) (text string) {
	if json != nil && string(json) != null {
		var err error
		text, err = transcode.Text(json)
		w.fail(editProblem(path, err))
	}

	w.appendCanonical(text)
	if !utf8.ValidString(text) {
		w.fail(Wrong(path, "the text has half of a surrogate pair. Send whole characters"))
	}

	return text
}

func (textAdapter) joinAndDiff(_ *variable, state, delta *crdt.Text) (splices []string) {
	state.JoinTrace(delta, func(c crdt.TextChange) {
		splices = append(splices, spliceJSON(c.PosUTF16, c.DeleteUTF16, transcode.AppendText(nil, c.Insert)))
	})
	return splices
}

func (f textAdapter) edits(w *write) (all []edit[*crdt.Text]) {
	if json := w.take("set"); json != nil && string(json) != null {
		all = append(all, replaceTextEdit(f.parse(w, "set", json)))
	}

	w.objects("splices", func(path string, part *write) {
		span := part.span(path)
		insert := f.parse(part, "insert", part.take("insert"))
		all = append(all, func(t *crdt.Text, dotGenerator *crdt.Minter) (*crdt.Text, error) {
			from, to, rangeErr := span.resolve(t.LenUTF16())
			from, fromErr := t.FromUTF16(from)
			to, toErr := t.FromUTF16(to)
			if err := cmp.Or(rangeErr, editProblem(path, cmp.Or(fromErr, toErr))); err != nil {
				return nil, err
			}

			delta, err := t.Splice(dotGenerator, from, to-from, insert)
			return delta, editProblem(path, err)
		})
	})

	return all
}

// replaceTextEdit returns the edit that sets the whole text. It keeps the common prefix and suffix of the old and the new text.
func replaceTextEdit(text string) edit[*crdt.Text] {
	return func(t *crdt.Text, dotGenerator *crdt.Minter) (*crdt.Text, error) {
		old := []rune(t.Value())
		updated := []rune(text)
		at := 0
		for at < min(len(old), len(updated)) && old[at] == updated[at] {
			at++
		}

		for at < min(len(old), len(updated)) && old[len(old)-1] == updated[len(updated)-1] {
			old = old[:len(old)-1]
			updated = updated[:len(updated)-1]
		}

		delta, err := t.Splice(dotGenerator, at, len(old)-at, string(updated[at:]))
		return delta, editProblem("set", err)
	}
}

// sketch summarizes what an editor has of a text, in a size that depends only on how much the editor expects to lack. It is an
// invertible Bloom lookup table (Eppstein and others, "What's the Difference?", 2011), and consists of a salt and rows of cells.
// Each item of the text has a hash, which is stored in one cell of each row. doc.go describes the format, and
// cluster/web/src/editing/sketch.ts implements the other side.
type sketch []byte

const (
	saltBytes, cellBytes, sketchRows = 4, 12, 3
	// maxItemLength limits the characters of a sketch item, and so how much a silo resends because of one edit.
	maxItemLength = 64
)

// missingItems returns the items of a text that are not in the sketch, and the XOR of all the text's hashes. It overwrites the
// sketch, and fails if the sketch has too few cells.
func (s sketch) missingItems(text crdt.Shape[string]) (missing crdt.Shape[string], sum uint64, ok bool) {
	text.Contents = splitRuns(text.Contents)
	var hashes []uint64
	add := func(sketchItem string) {
		hash := s.hash(sketchItem)
		hashes = append(hashes, hash)
		sum = sum ^ hash
		s.toggle(hash)
	}

	run := func(r crdt.Run) string { return idText(r.Actor, r.From) + "," + decimal(r.To-r.From+1) }
	for _, p := range text.Places {
		add("p" + run(p.Run) + "," + idText(p.Parent.Actor, p.Parent.Counter) + "," + strconv.FormatBool(p.Left))
	}

	for _, c := range text.Contents {
		add("c" + idText(c.ID.Actor, c.ID.Counter) + "," + c.Value)
	}

	for _, r := range text.Deleted {
		add("d" + run(r))
	}

	differing, ok := s.peel()
	isShared := func() (shared bool) { // reports on the next item at each call
		shared = !differing[hashes[0]]
		hashes = hashes[1:]
		return shared
	}

	missing.Places = filterOut(text.Places, isShared)
	missing.Contents = filterOut(text.Contents, isShared)
	missing.Deleted = filterOut(text.Deleted, isShared)

	return missing, sum, ok
}

// filterOut returns the elements for which drop returns false. It calls drop once for each element, in order.
func filterOut[E any](all []E, drop func() bool) (rest []E) {
	for _, e := range all {
		if !drop() {
			rest = append(rest, e)
		}
	}

	return rest
}

// splitRuns splits runs of characters before each counter that is a multiple of maxItemLength.
func splitRuns(contents []crdt.Content[string]) (sketchItems []crdt.Content[string]) {
	for _, c := range contents {
		from := 0
		next := c.ID
		for at := range c.Value {
			if at > 0 && next.Counter%maxItemLength == 0 {
				sketchItems = append(sketchItems, crdt.Content[string]{ID: c.ID, Value: c.Value[from:at]})
				from = at
				c.ID = next
			}

			next.Counter++
		}

		sketchItems = append(sketchItems, crdt.Content[string]{ID: c.ID, Value: c.Value[from:]})
	}

	return sketchItems
}

func (s sketch) hash(sketchItem string) uint64 {
	high := binary.BigEndian.Uint32(s)
	low := high
	for _, c := range sketchItem {
		high = fmix32(high ^ uint32(c))
		low = fmix32(low + high)
	}

	return uint64(high)<<32 | uint64(low)
}

// fmix32 is the finalizer of MurmurHash3.
func fmix32(n uint32) uint32 {
	n = (n ^ n>>16) * 0x85ebca6b
	n = (n ^ n>>13) * 0xc2b2ae35
	return n ^ n>>16
}

// derivedHash returns the n-th number that is derived from a hash. The first sketchRows numbers choose the hash's cells, and the
// next is its checksum.
func derivedHash(hash uint64, n int) uint32 {
	return fmix32(uint32(hash>>32) ^ fmix32(uint32(hash)+uint32(n)))
}

// toggle adds a hash to the sketch, or removes it. It returns the offsets of the hash's cells.
func (s sketch) toggle(hash uint64) (cells [sketchRows]int) {
	width := len(s) / (sketchRows * cellBytes)
	for row := range cells {
		cells[row] = saltBytes + cellBytes*(row*width+int(derivedHash(hash, row)%uint32(width)))
		cell := s[cells[row]:]
		binary.BigEndian.PutUint64(cell, binary.BigEndian.Uint64(cell)^hash)
		binary.BigEndian.PutUint32(cell[8:], binary.BigEndian.Uint32(cell[8:])^derivedHash(hash, sketchRows))
	}

	return cells
}

// peel removes the hashes that are alone in a cell, and reports whether that emptied the sketch. It removes each hash only once,
// and no more hashes than there are cells, so it terminates even for a forged sketch.
func (s sketch) peel() (found map[uint64]bool, ok bool) {
	var pending []int
	for at := saltBytes; at < len(s); at += cellBytes {
		pending = append(pending, at)
	}

	for found = map[uint64]bool{}; len(pending) > 0 && len(found) < len(s)/cellBytes; pending = pending[1:] {
		cell := s[pending[0]:]
		if hash := binary.BigEndian.Uint64(cell); hash != 0 && !found[hash] && binary.BigEndian.Uint32(cell[8:]) == derivedHash(hash, sketchRows) {
			found[hash] = true
			cells := s.toggle(hash)
			pending = append(pending, cells[:]...)
		}
	}

	return found, !slices.ContainsFunc(s[saltBytes:], func(b byte) bool { return b != 0 })
}

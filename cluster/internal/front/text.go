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

// This file has the sequenceForm (sequence.go) of texts, and the sketch by which an editor that reconnects gets only what it
// lacks. The server toggles the hash of each of its own facts in the editor's sketch. What both have cancels out, and peel
// recovers the rest.

// textForm shows a text as a string. Positions are UTF-16 units.
type textForm struct{}

func (textForm) codec(*variable) crdt.Codec[*crdt.Text] { return crdt.CodecOf(crdt.DecodeText) }

func (textForm) build(s crdt.Shape[string]) (*crdt.Text, error) { return crdt.TextOf(s) }

func (textForm) value(_ *variable, t *crdt.Text) []byte { return transcode.AppendText(nil, t.Value()) }

func (textForm) inserted(_ *variable, t *crdt.Text) []byte {
	return transcode.AppendText(nil, t.Inserted())
}

func (textForm) show(_ *variable, content string) string {
	return string(transcode.AppendText(nil, content))
}

func (textForm) parse(w *write, path string, json []byte) (text string) {
	if json != nil && string(json) != null {
		var err error
		text, err = transcode.Text(json)
		w.fail(editProblem(path, err))
	}

	w.note(text)
	if !utf8.ValidString(text) {
		w.fail(Wrong(path, "the text has half of a surrogate pair. Send whole characters"))
	}

	return text
}

func (textForm) trace(_ *variable, state, delta *crdt.Text) (splices []string) {
	state.JoinTrace(delta, func(c crdt.TextChange) {
		splices = append(splices, spliceJSON(c.PosUTF16, c.DeleteUTF16, transcode.AppendText(nil, c.Insert)))
	})
	return splices
}

func (f textForm) edits(w *write) (all []edit[*crdt.Text]) {
	if json := w.take("set"); json != nil && string(json) != null {
		all = append(all, replacing(f.parse(w, "set", json)))
	}

	w.objects("splices", func(path string, part *write) {
		span := part.span(path)
		insert := f.parse(part, "insert", part.take("insert"))
		all = append(all, func(t *crdt.Text, as *crdt.Minter) (*crdt.Text, error) {
			from, to, outside := span.within(t.LenUTF16())
			from, badFrom := t.FromUTF16(from)
			to, badTo := t.FromUTF16(to)
			if err := cmp.Or(outside, editProblem(path, cmp.Or(badFrom, badTo))); err != nil {
				return nil, err
			}

			delta, err := t.Splice(as, from, to-from, insert)
			return delta, editProblem(path, err)
		})
	})

	return all
}

// replacing returns the edit that sets the whole text. It keeps the beginning and the end that the old and the new text have
// in common.
func replacing(text string) edit[*crdt.Text] {
	return func(t *crdt.Text, as *crdt.Minter) (*crdt.Text, error) {
		old := []rune(t.Value())
		now := []rune(text)
		at := 0
		for at < min(len(old), len(now)) && old[at] == now[at] {
			at++
		}

		for at < min(len(old), len(now)) && old[len(old)-1] == now[len(now)-1] {
			old = old[:len(old)-1]
			now = now[:len(now)-1]
		}

		delta, err := t.Splice(as, at, len(old)-at, string(now[at:]))
		return delta, editProblem("set", err)
	}
}

// sketch is what an editor has of a text, in a size that depends only on how much it expects to lack: an invertible Bloom lookup
// table (Eppstein and others, "What's the Difference?", 2011). It is a salt, and rows of cells. Each fact about the text has a
// hash, which is in one cell of each row. doc.go has the format, and cluster/web/src/editing/sketch.ts the other side.
type sketch []byte

const (
	saltBytes, cellBytes, sketchRows = 4, 12, 3
	// factLength bounds the characters of a fact, and so what one edit makes a silo send again.
	factLength = 64
)

// lacks returns the facts of a text that are not in the sketch, and the XOR of all its hashes. It uses the sketch up, and fails
// if that has too few cells.
func (s sketch) lacks(text crdt.Shape[string]) (lacking crdt.Shape[string], sum uint64, ok bool) {
	text.Contents = cutFacts(text.Contents)
	var hashes []uint64
	add := func(fact string) {
		hash := s.hash(fact)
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
	isShared := func() (shared bool) { // of the next fact
		shared = !differing[hashes[0]]
		hashes = hashes[1:]
		return shared
	}

	lacking.Places = without(text.Places, isShared)
	lacking.Contents = without(text.Contents, isShared)
	lacking.Deleted = without(text.Deleted, isShared)

	return lacking, sum, ok
}

// without asks once for each element, in their order.
func without[E any](all []E, drop func() bool) (rest []E) {
	for _, e := range all {
		if !drop() {
			rest = append(rest, e)
		}
	}

	return rest
}

// cutFacts cuts characters before each counter that is a multiple of factLength.
func cutFacts(contents []crdt.Content[string]) (facts []crdt.Content[string]) {
	for _, c := range contents {
		from := 0
		next := c.ID
		for at := range c.Value {
			if at > 0 && next.Counter%factLength == 0 {
				facts = append(facts, crdt.Content[string]{ID: c.ID, Value: c.Value[from:at]})
				from = at
				c.ID = next
			}

			next.Counter++
		}

		facts = append(facts, crdt.Content[string]{ID: c.ID, Value: c.Value[from:]})
	}

	return facts
}

func (s sketch) hash(fact string) uint64 {
	high := binary.BigEndian.Uint32(s)
	low := high
	for _, c := range fact {
		high = stir(high ^ uint32(c))
		low = stir(low + high)
	}

	return uint64(high)<<32 | uint64(low)
}

// stir is the finalizer of MurmurHash3.
func stir(n uint32) uint32 {
	n = (n ^ n>>16) * 0x85ebca6b
	n = (n ^ n>>13) * 0xc2b2ae35
	return n ^ n>>16
}

// spread returns the n-th number that follows from a hash. The first ones choose its cells, and the next is its check.
func spread(hash uint64, n int) uint32 { return stir(uint32(hash>>32) ^ stir(uint32(hash)+uint32(n))) }

// toggle adds a hash, or takes it out. It returns where its cells begin.
func (s sketch) toggle(hash uint64) (cells [sketchRows]int) {
	width := len(s) / (sketchRows * cellBytes)
	for row := range cells {
		cells[row] = saltBytes + cellBytes*(row*width+int(spread(hash, row)%uint32(width)))
		cell := s[cells[row]:]
		binary.BigEndian.PutUint64(cell, binary.BigEndian.Uint64(cell)^hash)
		binary.BigEndian.PutUint32(cell[8:], binary.BigEndian.Uint32(cell[8:])^spread(hash, sketchRows))
	}

	return cells
}

// peel takes out the hashes that are alone in a cell, and says whether that were all. It takes each only once, and no more
// than there are cells. So it also ends for a sketch that is made up.
func (s sketch) peel() (found map[uint64]bool, ok bool) {
	var open []int
	for at := saltBytes; at < len(s); at += cellBytes {
		open = append(open, at)
	}

	for found = map[uint64]bool{}; len(open) > 0 && len(found) < len(s)/cellBytes; open = open[1:] {
		cell := s[open[0]:]
		if hash := binary.BigEndian.Uint64(cell); hash != 0 && !found[hash] && binary.BigEndian.Uint32(cell[8:]) == spread(hash, sketchRows) {
			found[hash] = true
			cells := s.toggle(hash)
			open = append(open, cells[:]...)
		}
	}

	return found, !slices.ContainsFunc(s[saltBytes:], func(b byte) bool { return b != 0 })
}

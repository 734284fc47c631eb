package variable

import (
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
)

// A TextEditor sends an edit in chunks if it is too large for one message, as the Undo of a large deletion may be. The edit
// comes as a crdt.Shape: Places are the positions that it inserts, Contents their characters, and Deleted the ids that it
// deletes. A crdt.Run is a range of consecutive ids. TextEditor.enqueue calls this code with the editor's mu held.

// enqueueChunks queues one edit as several changes, which replicas admit one after another. Insertions come first, so that
// no text is missing if the rest is never sent.
//
// A device sends the deletions before it knows whether the silos accept the insertions. If an insertion is refused, the deletions
// must be refused too. So each change that inserts gets a marker: an extra position that is attached to the insertion and deleted
// at once. Each deletion names all markers, and so depends on all insertions. The markers have consecutive ids, so one crdt.Run
// names them all.
func (e *TextEditor) enqueueChunks(idAllocator *crdt.Pen, edit crdt.Shape[string]) {
	_, signature := idAllocator.Take(0) // uses up no id
	add := func(s crdt.Shape[string]) *batch {
		chunk, _ := crdt.TextOf(s) // a part of a valid crdt.Shape is valid
		chunk = chunk.Signed(signature)
		e.addToBatch(idAllocator, chunk, len(chunk.Append(nil)))
		return e.unsent[len(e.unsent)-1]
	}

	var inserted []crdt.Dot // one inserted id per change
	var last *batch

	// The characters of a chunk take at most half a message. add may put several chunks into one batch, which is one change.
	for _, chunk := range splitInsertions(edit, max(1, e.maxChangeBytes/2/utf8.UTFMax)) {
		if b := add(chunk); b != last {
			inserted = append(inserted, chunk.Contents[0].ID)
			last = b
		}
	}

	var markers []crdt.Run
	if len(inserted) > 0 && len(edit.Deleted) > 0 {
		first, _ := idAllocator.Take(len(inserted))
		markers = []crdt.Run{{Actor: first.Actor, From: first.Counter, To: first.Counter + uint64(len(inserted)) - 1}}

		for i, id := range inserted {
			marker := crdt.Run{Actor: first.Actor, From: first.Counter + uint64(i), To: first.Counter + uint64(i)}
			add(crdt.Shape[string]{Places: []crdt.Placement{{Run: marker, Parent: id}}, Deleted: []crdt.Run{marker}})
		}
	}

	for _, run := range edit.Deleted {
		add(crdt.Shape[string]{Deleted: append([]crdt.Run{run}, markers...)})
	}
}

// splitInsertions splits the insertions of one edit into chunks of at most n code points. crdt.Pieces is not suitable, because it
// would send positions without their characters.
func splitInsertions(edit crdt.Shape[string], n int) (chunks []crdt.Shape[string]) {
	var chars []rune // the characters of all positions, because an edit never deletes its own insertions
	for _, c := range edit.Contents {
		chars = append(chars, []rune(c.Value)...)
	}

	for _, rest := range edit.Places {
		for rest.From <= rest.To {
			p := rest
			count := min(uint64(n), rest.To-rest.From+1)
			p.To = p.From + count - 1
			content := crdt.Content[string]{ID: crdt.Dot{Actor: p.Actor, Counter: p.From}, Value: string(chars[:count])}
			chunks = append(chunks, crdt.Shape[string]{Places: []crdt.Placement{p}, Contents: []crdt.Content[string]{content}})
			chars = chars[count:]

			// The rest is attached to the right of this chunk's last character.
			rest.From, rest.Parent, rest.Left = p.To+1, crdt.Dot{Actor: p.Actor, Counter: p.To}, false
		}
	}

	return chunks
}

package variable

import (
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
)

// A TextEditor sends an edit in pieces if it is too large for one message, as the Undo of a large deletion may be. The edit
// comes as a crdt.Shape: Places are the positions that it inserts, Contents their characters, and Deleted the ids that it
// deletes. A crdt.Run is a range of consecutive ids. TextEditor.enqueue calls this code with the editor's mu held.

// enqueuePieces queues one edit as several changes, which replicas admit one after another. Insertions come first, so that
// no text is missing if the rest is never sent.
//
// A device sends the deletions before it knows whether the silos accept the insertions. If an insertion is refused, the
// deletions must be refused too. So each change that inserts gets a mark: an extra position that is attached to the
// insertion and deleted at once. Each deletion names all marks, and so depends on all insertions. The marks have consecutive
// ids, so one crdt.Run names them all.
func (e *TextEditor) enqueuePieces(pen *crdt.Pen, edit crdt.Shape[string]) {
	_, signature := pen.Take(0) // uses up no id
	add := func(s crdt.Shape[string]) *batch {
		piece, _ := crdt.TextOf(s) // a part of a valid shape is valid
		piece = piece.Signed(signature)
		e.addToBatch(pen, piece, len(piece.Append(nil)))
		return e.unsent[len(e.unsent)-1]
	}

	var inserted []crdt.Dot // one id of each change
	var last *batch

	// The characters of a piece take at most half a message. add may put several pieces into one batch, which is one change.
	for _, piece := range insertions(edit, max(1, e.limit/2/utf8.UTFMax)) {
		if b := add(piece); b != last {
			inserted = append(inserted, piece.Contents[0].ID)
			last = b
		}
	}

	var marks []crdt.Run
	if len(inserted) > 0 && len(edit.Deleted) > 0 {
		first, _ := pen.Take(len(inserted))
		marks = []crdt.Run{{Actor: first.Actor, From: first.Counter, To: first.Counter + uint64(len(inserted)) - 1}}

		for i, id := range inserted {
			mark := crdt.Run{Actor: first.Actor, From: first.Counter + uint64(i), To: first.Counter + uint64(i)}
			add(crdt.Shape[string]{Places: []crdt.Placement{{Run: mark, Parent: id}}, Deleted: []crdt.Run{mark}})
		}
	}

	for _, run := range edit.Deleted {
		add(crdt.Shape[string]{Deleted: append([]crdt.Run{run}, marks...)})
	}
}

// insertions cuts what one edit inserts into pieces of at most n code points. crdt.Pieces would send places without their characters.
func insertions(edit crdt.Shape[string], n int) (pieces []crdt.Shape[string]) {
	var letters []rune // of all places, because one edit deletes none of its own
	for _, c := range edit.Contents {
		letters = append(letters, []rune(c.Value)...)
	}

	for _, rest := range edit.Places {
		for rest.From <= rest.To {
			p := rest
			some := min(uint64(n), rest.To-rest.From+1)
			p.To = p.From + some - 1
			content := crdt.Content[string]{ID: crdt.Dot{Actor: p.Actor, Counter: p.From}, Value: string(letters[:some])}
			pieces = append(pieces, crdt.Shape[string]{Places: []crdt.Placement{p}, Contents: []crdt.Content[string]{content}})
			letters = letters[some:]

			// The rest is attached to the right of this piece's last character.
			rest.From, rest.Parent, rest.Left = p.To+1, crdt.Dot{Actor: p.Actor, Counter: p.To}, false
		}
	}

	return pieces
}

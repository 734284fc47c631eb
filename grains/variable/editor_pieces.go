package variable

import "github.com/martinelli-go/martinelli/crdt"

// inPieces cuts the delta of one edit into changes of at most n code points, which replicas admit one after another. crdt.Pieces
// would send places without their characters. Insertions come first, so that nothing is missing if the rest is never sent.
func inPieces(delta *crdt.Text, signature crdt.Signature, n int) (pieces []*crdt.Text) {
	add := func(s crdt.Shape[string]) {
		piece, _ := crdt.TextOf(s) // a part of a valid shape is valid
		pieces = append(pieces, piece.Signed(signature))
	}
	shape := delta.Shape()
	var letters []rune // of all places, because one edit deletes none of its own
	for _, c := range shape.Contents {
		letters = append(letters, []rune(c.Value)...)
	}
	for _, rest := range shape.Places {
		for rest.From <= rest.To {
			p, some := rest, min(uint64(n), rest.To-rest.From+1)
			p.To = p.From + some - 1
			content := crdt.Content[string]{ID: crdt.Dot{Actor: p.Actor, Counter: p.From}, Value: string(letters[:some])}
			add(crdt.Shape[string]{Places: []crdt.Placement{p}, Contents: []crdt.Content[string]{content}})
			letters = letters[some:]
			rest.From, rest.Parent, rest.Left = p.To+1, crdt.Dot{Actor: p.Actor, Counter: p.To}, false
		}
	}
	for _, run := range shape.Deleted {
		add(crdt.Shape[string]{Deleted: []crdt.Run{run}})
	}
	return pieces
}

package crdt

// Shape is the structure of a text or a list, or of a delta of one. It is for replicas in other languages; applications do not
// need it. Message Sequence of crdt.proto defines the order that it represents.
type Shape[V any] struct {
	Places   []Placement
	Contents []Content[V]
	Deleted  []Run
}

// Placement attaches ids to the tree that orders them. The first is a child of Parent, and each following id is the right child of
// the id before it.
type Placement struct {
	Run
	// Parent is zero for the root, which has no left children.
	Parent Dot
	Left   bool
}

// Content holds either consecutive characters of a text, starting at ID, or the content of one id in a list.
type Content[V any] struct {
	ID    Dot
	Value V
	// Moved is the element that has moved to this id, which then has no Value. It is zero otherwise.
	Moved Dot
}

func shapeWith[V any, E element[E]](s *sequence[E], contents []Content[V]) Shape[V] {
	shape := Shape[V]{Contents: contents, Deleted: s.dead.ids().runs}
	for p := range s.placements.all {
		shape.Places = append(shape.Places, Placement{p.Run, p.v.parent, p.v.left})
	}
	return shape
}

// Shape returns the structure, sorted by ids.
func (t *Text) Shape() Shape[string] {
	var contents []Content[string]
	for _, r := range charsIn(t).live.ids().runs {
		contents = append(contents, Content[string]{ID: r.head(), Value: string(charsIn(t).read(nil, r))})
	}
	return shapeWith(charsIn(t), contents)
}

// Shape returns the structure, sorted by ids. It lacks the contents that this build cannot decode.
func (l *List[T]) Shape() Shape[T] {
	encoded := l.core().shape()
	shape := Shape[T]{Places: encoded.Places, Deleted: encoded.Deleted}
	for _, c := range encoded.Contents {
		content := Content[T]{ID: c.ID, Moved: c.Moved}
		if c.Moved.IsZero() {
			content.Value = listValue(l.codec, c.Value)
		}
		shape.Contents = append(shape.Contents, content)
	}

	return shape
}

// TextOf reverses [Text.Shape]. The lists may have any order. The error is a *BadEdit.
func TextOf(shape Shape[string]) (*Text, error) {
	s, err := sequenceOf(shape, func(c Content[string]) ([]char, error) {
		if c.Moved != (Dot{}) {
			return nil, badEdit("a Text cannot move characters: delete and insert them")
		}
		return charsOf(c.Value)
	})

	return textOf(s), err
}

// ListOf reverses [List.Shape], as TextOf does.
func ListOf[T any](shape Shape[T], codec Codec[T]) (*List[T], error) {
	for _, c := range shape.Contents {
		if c.Moved != (Dot{}) {
			return nil, cannotMove()
		}
	}

	l, err := MovableListOf(shape, codec)
	return l.asList(), err
}

// MovableListOf reverses [MovableList.Shape], as TextOf does.
func MovableListOf[T any](shape Shape[T], codec Codec[T]) (*MovableList[T], error) {
	l := NewList(codec)
	s, err := sequenceOf(shape, func(c Content[T]) ([]listItem, error) {
		switch {
		case c.Moved == Dot{}:
			encoded, err := listEncodings(codec, c.Value)
			return valueItems(encoded), err
		case !c.Moved.run().validIDs():
			return nil, badShape("move", c.ID)
		}

		return []listItem{{element: c.Moved}}, nil
	})

	return movableOf(l.withItems(itemsOf(s))), err
}

func badShape(what string, d Dot) error {
	return badEdit("the %s of %v is not valid: name each id once, with a writer and a counter from 1 to 2^53-1", what, d)
}

func sequenceOf[V any, E element[E]](shape Shape[V], elementsOf func(Content[V]) ([]E, error)) (*sequence[E], error) {
	s := &sequence[E]{}
	for _, p := range shape.Places {
		a := anchor{p.Parent, p.Left}
		if !p.validIDs() || !a.valid() || s.placements.firstOverlap(p.Run) != nil {
			return nil, badShape("place", p.head())
		}
		s.addPlacement(p.Run, a)
	}

	for _, c := range shape.Contents {
		elements, err := elementsOf(c)
		if err != nil {
			return nil, err
		}
		if r := runOf(c.ID, len(elements)); !r.validIDs() || s.live.firstOverlap(r) != nil {
			return nil, badShape("content", c.ID)
		}

		s.storeElements(c.ID, elements)
	}

	for _, r := range shape.Deleted {
		if !r.validIDs() {
			return nil, badShape("deletion", r.head())
		}
		s.markDead(r)
	}

	return s, nil
}

package world

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// This file is the model of a map whose records merge by field. It knows no timestamps of the product. It works out from the history
// which writes certainly come after which, and accepts any order of the others. A Set writes its id into all fields of a card, and an
// update its own id, or zero, into some.

// board is such a map, with its writes.
type board struct {
	w      *world
	family variable.Family[string, *variable.MapHandle[int64, app.Card]]
	key    string
	edits  list[*edit]
}

// cards is the value of a board.
type cards = map[int64]app.Card

type editKind string

const (
	setCard    editKind = "set-card"
	updateCard editKind = "update-card"
	removeCard editKind = "remove-card"
)

// edit is one write of a card.
type edit struct {
	*operation
	kind  editKind
	card  int64
	route route
	began time.Time
	// ended is nil until it has returned. change is nil until an update has read its card, and is that of the last attempt.
	ended  atomic.Pointer[time.Time]
	change atomic.Pointer[cardChange]
}

// route is the way that an edit takes.
type route string

const (
	atOne         route = "with level One"
	atMajority    route = "with level Majority"
	inTransaction route = "in a transaction"
	onDevice      route = "on a device"
)

// cardChange is what the function of an update was given, and what it has left.
type cardChange struct{ before, after app.Card }

// cardFields is the number of fields that updates write.
const cardFields = 3

func fieldsOf(c *app.Card) [cardFields]*int64 { return [...]*int64{&c.Title, &c.Due, &c.Owner} }

func (b *board) String() string { return b.family.Name + "/" + b.key }

func (b *board) at(p variable.Place) *variable.MapHandle[int64, app.Card] {
	return b.family.At(p, b.key)
}

func (b *board) read(ctx context.Context, p variable.Place) (cards, error) {
	all, err := b.at(p).All(ctx)
	if err != nil {
		return nil, err
	}
	return maps.Collect(all), nil
}

// begin records a random edit. Few cards are in use at a time, so that edits meet. They change over time, so that many cards reach
// a final value.
func (b *board) begin(r route) *edit {
	const editsPerCard, cardsInUse = 10, 3
	card := int64(len(b.edits.all())/editsPerCard + rand.IntN(cardsInUse))
	kind := pick(setCard, removeCard, setCard, updateCard, updateCard, updateCard, updateCard, updateCard, updateCard, updateCard)
	if !slices.ContainsFunc(b.edits.all(), func(e *edit) bool { return e.card == card }) {
		kind = setCard
	}

	return b.beginEdit(kind, card, r)
}

func (b *board) beginEdit(kind editKind, card int64, r route) *edit {
	e := &edit{operation: b.w.begin("%s %d of %v %s", kind, card, b, r), kind: kind, card: card, route: r, began: time.Now()}
	b.edits.add(e)
	return e
}

// beginBatch records the edits of a transaction or a group. It may update a card that it has just set or updated.
func (b *board) beginBatch(r route) []*edit {
	first := b.begin(r)
	if first.kind == removeCard || oneIn(2) {
		return []*edit{first}
	}
	return []*edit{first, b.beginEdit(updateCard, first.card, r)}
}

// apply makes the edits one after another.
func (b *board) apply(ctx context.Context, p variable.Place, edits ...*edit) (err error) {
	for _, e := range edits {
		switch e.kind {
		case setCard:
			err = b.at(p).Set(ctx, e.card, app.Card{Made: e.id, Title: e.id, Due: e.id, Owner: e.id})
		case removeCard:
			err = b.at(p).Remove(ctx, e.card)
		case updateCard:
			err = b.at(p).Update(ctx, e.card, func(c *app.Card) { b.modify(e, c) })
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// modify changes one or two fields.
func (b *board) modify(e *edit, c *app.Card) {
	before := *c
	for _, i := range rand.Perm(cardFields)[:pick(1, 1, 2)] {
		if field := fieldsOf(c)[i]; *field != 0 && oneIn(6) {
			*field = 0
		} else {
			*field = e.id
		}
	}

	e.change.Store(&cardChange{before, *c})
	b.w.note("#%d changes %v to %v", e.id, before, *c)
}

// finish records the common answer of some edits.
func (b *board) finish(place string, err error, edits ...*edit) {
	for _, e := range edits {
		e.ended.Store(new(time.Now()))
		b.w.finish(e.operation, place, err)
	}
}

// clockError is how far apart two writes must be for their order to follow from the time. A device estimates the silos' clock.
const clockError = 100 * time.Millisecond

// precedes reports whether e was acknowledged well before the other edit began.
func (e *edit) precedes(other *edit) bool {
	return e.outcome() == succeeded && other.began.Sub(*e.ended.Load()) > clockError
}

// writes returns what an update has written into a field, and what it has read there.
func (e *edit) writes(field int) (value, replaced int64, ok bool) {
	c := e.change.Load()
	if c == nil {
		return 0, 0, false
	}

	value, replaced = *fieldsOf(&c.after)[field], *fieldsOf(&c.before)[field]
	return value, replaced, value != replaced
}

// hasRead reports whether an update has read the card that a Set has made.
func (e *edit) hasRead(set *edit) bool {
	c := e.change.Load()
	return c != nil && c.before.Made == set.id
}

// mayBelongTo reports whether an update may show in the card of a Set. That of a transaction applies to the card at its commit.
func (e *edit) mayBelongTo(set *edit) bool {
	return e.hasRead(set) || e.route == inTransaction && !e.precedes(set)
}

// required reports whether a read must reflect an edit. It is only asked about edits that have succeeded.
type required func(*edit) bool

func nothingRequired(*edit) bool { return false }

// durableBefore requires all edits that were acknowledged before a tick, unless a lost disk may have taken them along.
func (w *world) durableBefore(tick int64) required {
	return func(e *edit) bool { return e.succeededBefore(tick) && (e.route != atOne || !w.mayBeLost(e.operation)) }
}

// compare checks what a read has returned against the history.
func (b *board) compare(got cards, mustShow required) error {
	possible, certain := map[int64][]*edit{}, map[int64][]*edit{} // by card
	for _, e := range b.edits.all() {
		if e.outcome() != failed {
			possible[e.card] = append(possible[e.card], e)
		}
		if e.outcome() == succeeded && mustShow(e) {
			certain[e.card] = append(certain[e.card], e)
		}
	}

	for id, card := range got {
		if err := checkCard(card, possible[id], certain[id]); err != nil {
			return fmt.Errorf("card %d of %v is %+v: %w", id, b, card, err)
		}
	}

	for id := range certain {
		if _, shown := got[id]; !shown {
			if err := checkAbsence(possible[id], certain[id]); err != nil {
				return fmt.Errorf("%v lacks card %d: %w", b, id, err)
			}
		}
	}

	return nil
}

func first(edits []*edit, wanted func(*edit) bool) *edit {
	if i := slices.IndexFunc(edits, wanted); i >= 0 {
		return edits[i]
	}
	return nil
}

// checkAbsence checks that some removal may have come after all Sets that the read must reflect.
func checkAbsence(possible, certain []*edit) error {
	set := first(certain, func(e *edit) bool { return e.kind == setCard })
	mayWin := func(removal *edit) bool {
		return removal.kind == removeCard && first(certain, func(e *edit) bool { return e.kind == setCard && removal.precedes(e) }) == nil
	}
	if set != nil && first(possible, mayWin) == nil {
		return fmt.Errorf("no removal can have come after all Sets, such as %v", set)
	}

	return nil
}

// checkCard checks that the card's Set may be the last Set or removal, and that each field may have the last update of that Set.
func checkCard(card app.Card, possible, certain []*edit) error {
	set := first(possible, func(e *edit) bool { return e.kind == setCard && e.id == card.Made })
	if set == nil {
		return errors.New("no Set has made it")
	}
	if later := first(certain, func(e *edit) bool { return e.kind != updateCard && set.precedes(e) }); later != nil {
		return fmt.Errorf("its Set came before %v", later)
	}

	for field, value := range fieldsOf(&card) {
		if err := checkField(field, *value, set, possible, certain); err != nil {
			return fmt.Errorf("field %d: %w", field, err)
		}
	}

	return nil
}

func checkField(field int, value int64, set *edit, possible, certain []*edit) error {
	// overwriter returns an update of the field that has certainly come after a write.
	overwriter := func(write *edit) *edit {
		return first(certain, func(e *edit) bool {
			_, replaced, writes := e.writes(field)
			return writes && e.hasRead(set) && (write == set || replaced == write.id || write.precedes(e))
		})
	}

	err := errors.New("no update of its Set has written that value")
	for _, write := range possible {
		written, _, writes := write.writes(field)
		if write == set && value == set.id || writes && written == value && write.mayBelongTo(set) {
			later := overwriter(write)
			if later == nil {
				return nil
			}
			err = fmt.Errorf("it lacks %v", later)
		}
	}

	return err
}

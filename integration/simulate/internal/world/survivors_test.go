package world

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// afterDiskLoss returns a world that has lost a disk at tick 100.
func afterDiskLoss() *world {
	w := &world{}
	w.diskLostAt.Store(100)

	return w
}

func addElement(c *collection, id int64, level variable.Level, how outcome) *element {
	e := &element{added: ended(id, id, how), level: level}
	c.elements.add(e)

	return e
}

// addEdit records a successful edit of card 0, which begins well after those with smaller ids.
func addEdit(b *board, id int64, kind editKind, r route) *edit {
	e := &edit{operation: ended(id, id, succeeded), kind: kind, route: r, began: time.Unix(2*id, 0)}
	e.ended.Store(new(e.began.Add(time.Second)))
	b.edits.add(e)

	return e
}

func newCard(id int64) app.Card { return app.Card{Made: id, Title: id, Due: id, Owner: id} }

func TestAWatchMayDifferOnlyInWritesThatMayBeLost(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		id        int64
		level     variable.Level
		outcome   outcome
		survived  bool
		removal   *operation
		mayDiffer bool
	}{
		"at One":                         {id: 1, level: variable.One, outcome: succeeded, mayDiffer: true},
		"at One, and shown by others":    {id: 1, level: variable.One, outcome: succeeded, survived: true},
		"at One, after the loss":         {id: 101, level: variable.One, outcome: succeeded},
		"refused":                        {id: 1, level: variable.One, outcome: failed},
		"at Majority":                    {id: 1, level: variable.Majority, outcome: succeeded},
		"at Majority, not acknowledged":  {id: 1, level: variable.Majority, outcome: unknown, mayDiffer: true},
		"removed at One":                 {1, variable.One, succeeded, true, ended(2, 2, succeeded), true},
		"removed at One, after the loss": {1, variable.One, succeeded, true, ended(101, 101, succeeded), false},
		"removed at Majority":            {1, variable.Majority, succeeded, false, ended(2, 2, succeeded), false},
		"perhaps removed at Majority":    {1, variable.Majority, succeeded, false, ended(2, 2, unknown), true},
	} {
		c := &collection{w: afterDiskLoss()}
		e := addElement(c, test.id, test.level, test.outcome)
		e.added.survived.Store(test.survived)
		e.removed.Store(test.removal)

		ids := []int64{test.id}
		require.NoError(t, c.compareWatch(ids, ids), name)
		require.Equal(t, test.mayDiffer, c.compareWatch(ids, nil) == nil, name)
		require.Equal(t, test.mayDiffer, c.compareWatch(nil, ids) == nil, name)
	}
}

func TestALiveQueryMayDifferOnlyInRowsThatMayBeLost(t *testing.T) {
	t.Parallel()

	c := &collection{w: afterDiskLoss()}
	addElement(c, 1, variable.Majority, succeeded)
	addElement(c, 2, variable.Majority, succeeded)
	addElement(c, 3, variable.One, succeeded)
	addElement(c, 4, variable.Majority, succeeded)
	final := []int64{1, 2, 4}

	require.NoError(t, c.compareNewest([]int64{2, 4}, 2, 3, final))
	require.NoError(t, c.compareNewest([]int64{3, 4}, 2, 4, final), "the lost row takes the place of another")
	require.NoError(t, c.compareNewest([]int64{1, 2, 3, 4}, 5, 4, final))

	require.Error(t, c.compareNewest([]int64{2, 3}, 2, 3, final), "it lacks the newest row")
	require.Error(t, c.compareNewest([]int64{1, 4}, 2, 3, final), "it skips a row")
	require.Error(t, c.compareNewest([]int64{2, 3, 4}, 5, 3, final), "it lacks a row, and has room for it")
	require.Error(t, c.compareNewest([]int64{1, 2, 4}, 2, 3, final), "the page is too long")
	require.Error(t, c.compareNewest([]int64{2, 4}, 2, 2, final), "the total is too small")
	require.Error(t, c.compareNewest([]int64{2, 4}, 2, 5, final), "the total is too large")

	c.w.diskLostAt.Store(0)
	require.NoError(t, c.compareNewest([]int64{2, 4}, 2, 3, final))
	require.NoError(t, c.compareNewest(nil, 2, 0, nil))
	require.Error(t, c.compareNewest([]int64{3, 4}, 2, 3, final))
	require.Error(t, c.compareNewest([]int64{2, 4}, 2, 4, final))
}

func TestACardShowsOnlyWholeEditsThatLeaveTheirID(t *testing.T) {
	t.Parallel()

	b := &board{w: afterDiskLoss()}
	set := addEdit(b, 1, setCard, atOne)
	require.True(t, set.isShownBy(newCard(1)))
	require.False(t, set.isShownBy(app.Card{}))

	update := addEdit(b, 2, updateCard, atOne)
	require.False(t, update.isShownBy(newCard(1)), "it has not read its card yet")

	updated := app.Card{Made: 1, Title: 2, Due: 2, Owner: 1}
	update.change.Store(&cardChange{newCard(1), updated})
	require.True(t, update.isShownBy(updated))
	require.False(t, update.isShownBy(app.Card{Made: 1, Title: 2, Due: 1, Owner: 1}), "the replica may have a part of it")

	cleared := app.Card{Made: 1, Title: 0, Due: 1, Owner: 1}
	update.change.Store(&cardChange{newCard(1), cleared})
	require.False(t, update.isShownBy(cleared), "another update may have cleared the field")

	require.False(t, addEdit(b, 3, removeCard, atOne).isShownBy(app.Card{}))
}

func TestEditsOfCardsThatOthersHaveShownMustStay(t *testing.T) {
	t.Parallel()

	b := &board{w: afterDiskLoss()}
	durable := b.w.durableBefore(never)
	updated := app.Card{Made: 1, Title: 2, Due: 1, Owner: 1}
	set := addEdit(b, 1, setCard, atOne)
	update := addEdit(b, 2, updateCard, atOne)
	update.change.Store(&cardChange{newCard(1), updated})
	require.NoError(t, b.compare(nil, durable))

	set.survived.Store(true)
	require.Error(t, b.compare(nil, durable))
	require.NoError(t, b.compare(cards{0: newCard(1)}, durable))

	update.survived.Store(true)
	require.Error(t, b.compare(cards{0: newCard(1)}, durable))
	require.NoError(t, b.compare(cards{0: updated}, durable))
}

func TestAWatchMayDifferOnlyInCardsWithEditsThatMayBeLost(t *testing.T) {
	t.Parallel()

	b := &board{w: afterDiskLoss()}
	addEdit(b, 1, setCard, atMajority)
	addEdit(b, 2, setCard, atMajority)
	concurrent := addEdit(b, 3, setCard, atOne)
	concurrent.began = time.Unix(4, 0)
	final := cards{0: newCard(2)}

	require.NoError(t, b.compareWatch(cards{0: newCard(3)}, final))
	require.Error(t, b.compareWatch(cards{0: newCard(1)}, final), "the history rules that card out")

	concurrent.survived.Store(true)
	require.NoError(t, b.compareWatch(final, final))
	require.Error(t, b.compareWatch(cards{0: newCard(3)}, final), "either Set may win, but the same one everywhere")
}

func TestSuppliesAndTakesThatOthersHaveShownMustStay(t *testing.T) {
	t.Parallel()

	w := afterDiskLoss()
	supplies := []*operation{ended(1, 1, succeeded), ended(2, 2, succeeded)}
	takes := []*operation{ended(3, 3, failed), ended(4, 4, succeeded), ended(5, 5, succeeded), ended(6, 6, succeeded)}
	requireBounds := func(wantLeast, wantMost int64) {
		t.Helper()
		least, most := w.stockBounds(supplies, takes, never)
		require.Equal(t, []int64{wantLeast, wantMost}, []int64{least, most})
	}
	requireBounds(-3, 8)

	shown := crdt.NewBoundedCounter()
	shown.Inc(1, stockBatch)
	_, err := shown.Transfer(1, 2, 3)
	require.NoError(t, err)
	_, err = shown.Dec(2, 2)
	require.NoError(t, err)

	noteSurvivingStock(supplies, takes, shown)
	requireBounds(1, 6)
}

func TestATakeDoesNotProveThatItsSupplyHasSurvived(t *testing.T) {
	t.Parallel()

	origin := crdt.NewBoundedCounter()
	origin.Inc(1, stockBatch)
	take, err := origin.Dec(1, stockBatch)
	require.NoError(t, err)

	supply := ended(1, 1, succeeded)
	noteSurvivingStock([]*operation{supply}, nil, take)
	require.False(t, supply.survived.Load())
}

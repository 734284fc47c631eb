package board_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/board"
)

// id is the board of the tests.
const id = "fair"

// office is three silos with one board, whose owner is ada and whose editor is bob.
type office struct {
	*graintest.Cluster
	t        *testing.T
	bank     bank
	ada, bob *graintest.Device
	revoked  atomic.Bool // a board has ended somebody's sessions
}

func inOffice(t *testing.T, test func(ctx context.Context, t *testing.T, o *office)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &office{t: t, bank: bank{taken: map[string]int64{}}}
		config := threeSilos(&o.bank)
		config.Incoming = []grains.Interceptor{o.noteRevocation}
		o.Cluster = graintest.StartWith(t, config)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()

		o.ada = o.device("ada")
		require.NoError(t, o.boardAs(o.ada).Found(ctx, "Wine fair"))
		require.NoError(t, o.ada.Hold(ctx, wholeBoard(o.ada)...))
		o.bob = o.join(ctx, "bob", board.Editor)
		test(ctx, t, o)
	})
}

func threeSilos(payments board.Payments) graintest.Config {
	grant := func(ctx context.Context, s silo.Sharing) (bool, error) {
		return board.MayEdit(ctx, s.Principal, s.Variable.Key())
	}
	return graintest.Config{Silos: 3, Grains: board.Grains(payments), Rules: board.Rules(), Friends: &silo.Friends{Grant: grant}}
}

func (o *office) noteRevocation(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
	if c.Method == "EndSessions" {
		o.revoked.Store(true)
	}
	return next(ctx)
}

func (o *office) device(user string) *graintest.Device {
	return o.DeviceWith(user, edge.Config{Grains: board.Shared(), Friends: friends.Enable(friends.Config{})})
}

func (o *office) join(ctx context.Context, user string, role board.Role) *graintest.Device {
	o.t.Helper()
	require.NoError(o.t, o.boardAs(o.ada).Offer(ctx, user, role))
	d := o.device(user)
	require.NoError(o.t, o.boardAs(d).Accept(ctx))
	require.NoError(o.t, d.Hold(ctx, wholeBoard(d)...))
	return d
}

func (o *office) as(d *graintest.Device) grains.Caller { return must(d.Online(o.t.Context()))(o.t) }

func (o *office) boardAs(d *graintest.Device) board.Board { return board.GetBoard(o.as(d), id) }

// flush pushes the changes of the given devices, and lets replicas, views and other devices catch up.
func (o *office) flush(ctx context.Context, devices ...*graintest.Device) {
	o.t.Helper()
	for _, d := range devices {
		require.NoError(o.t, d.Flush(ctx))
	}
	time.Sleep(3 * time.Second)
}

// wholeBoard is what a device holds or shares of the board.
func wholeBoard(d *graintest.Device) []edge.Holdable {
	return []edge.Holdable{
		board.Layout.At(d, id), board.Titles.At(d, id), board.Assignees.At(d, id), board.Due.At(d, id), board.Done.At(d, id),
		board.Comments.At(d, id), edge.Prefix(d.Node, board.Descriptions, id+"/"),
	}
}

// addCard puts a card at the top of the first column. Its title is its id.
func addCard(ctx context.Context, d *graintest.Device, card, assignee string) error {
	return d.Group(ctx, func(ctx context.Context) error {
		return errors.Join(
			board.Layout.At(d, id).Insert(ctx, 0, board.Item{ID: card}),
			board.Titles.At(d, id).Set(ctx, card, card),
			board.Assignees.At(d, id).Set(ctx, card, assignee),
		)
	})
}

func layout(t *testing.T, p variable.Place) (ids []string) {
	t.Helper()
	for _, item := range all(t, board.Layout.At(p, id).All) {
		ids = append(ids, item.ID)
	}
	return ids
}

func all[E any](t *testing.T, read func(context.Context) (iter.Seq[E], error)) []E {
	t.Helper()
	return slices.Collect(must(read(t.Context()))(t))
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		require.NoError(t, err)
		return value
	}
}

// bank takes the money at once, and answers two seconds later. It declines the token "empty", and loses all answers to "mute".
type bank struct {
	mu    sync.Mutex
	taken map[string]int64
}

func (b *bank) Charge(ctx context.Context, key, token string, cents int64) error {
	if token == "empty" {
		return board.ErrDeclined
	}

	b.mu.Lock()
	if _, known := b.taken[key]; !known {
		b.taken[key] = cents
	}
	b.mu.Unlock()

	if token == "mute" {
		return errors.New("the answer was lost")
	}

	select {
	case <-time.After(2 * time.Second):
	case <-ctx.Done():
	}

	return ctx.Err()
}

func (b *bank) Refund(_ context.Context, key string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.taken[key] = 0
	return nil
}

func (b *bank) total() (cents int64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, c := range b.taken {
		cents += c
	}

	return cents
}

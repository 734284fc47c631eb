package devices

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const smallMessage = 8 << 10

func TestTextEditorsOutliveLargeEdits(t *testing.T) {
	inNewsroom(t, graintest.Config{MaxMessage: smallMessage}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		page := strings.Repeat("a🍷é.", smallMessage/8-8)
		for _, p := range []variable.Place{r, r.Silo(1), ada} {
			e := must(Essay.On(p).Edit(ctx))
			r.do(e.Splice(0, 0, "kept"))
			require.ErrorIs(t, e.Splice(0, 4, strings.Repeat("x", smallMessage)), grains.ErrTooLarge)
			require.Equal(t, "kept", e.Value())

			must(e.Undo())
			require.Empty(t, e.Value(), "the paste was no step")

			for range 8 {
				r.do(e.Splice(0, 0, page))
			}

			r.do(e.Splice(0, len([]rune(e.Value())), "x"))
			must(e.Undo())
			r.do(e.Flush(ctx), ada.Flush(ctx))
			r.reads(strings.Repeat(page, 8), r, ada)
			r.do(e.Splice(0, len([]rune(e.Value())), ""), e.Close())
			r.reads("", r, ada)
		}
	})
}

// The undo restores two passages, and deletes "new". The silos refuse a part of one passage.
func TestTextOfADividedUndoIsNotDeletedAlone(t *testing.T) {
	long := strings.Repeat("x", smallMessage*3/4)
	for name, c := range map[string]struct {
		first, second string
		offline       bool
	}{
		"first part, offline": {"!" + long, long, true},
		"first part, online":  {"!" + long, long, false},
		"last part, offline":  {long, long + "!", true},
		"last part, online":   {long, long + "!", false},
	} {
		t.Run(name, func(t *testing.T) {
			inNewsroom(t, graintest.Config{MaxMessage: smallMessage}, func(t *testing.T, ctx context.Context, r *newsroom) {
				ada := r.writer("ada")
				e := must(Essay.On(ada).Edit(ctx))
				r.free.Store(true)
				r.do(e.Splice(0, 0, c.second), e.Splice(0, 0, c.first))
				r.do(e.Splice(0, len(e.Value()), "new"), e.Flush(ctx), ada.Flush(ctx))
				r.free.Store(false)

				if c.offline {
					ada.Disconnect()
				}

				must(e.Undo())
				r.do(e.Flush(ctx))
				r.push(ctx, ada)
				kept := must(Essay.On(r).Value(ctx))
				require.Equal(t, "new", strings.ReplaceAll(kept, "x", ""))
				require.Contains(t, givenBack(ctx, ada.Node), "!")

				must(e.Pull())
				require.Equal(t, kept, e.Value())

				r.free.Store(true)
				r.do(ada.Redo(ctx, ada.Refused()...), ada.Flush(ctx), e.Close())
				r.reads(c.first+c.second, r, ada)
			})
		})
	}
}

// slowPlace holds writes back until open is closed.
type slowPlace struct {
	wire.Engine
	open chan struct{}
}

func (s slowPlace) MaxChange() int { return wire.MaxChangeOf(s.Engine) }

func (s slowPlace) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	<-s.open
	return s.Engine.Mutate(ctx, id, op)
}

func TestTextEditsPileUpWithinTheLimit(t *testing.T) {
	inNewsroom(t, graintest.Config{MaxMessage: smallMessage}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		ada.Disconnect()
		slow := slowPlace{wire.Of(ada), make(chan struct{})}
		e := must(Essay.On(wire.NewPlace(slow)).Edit(ctx))
		for i := range 200 {
			r.do(e.Splice(i, 0, strings.Repeat("wine ", 40)))
		}

		close(slow.open)
		r.do(e.Close())
		r.push(ctx, ada)
		r.reads(e.Value(), r, ada)
	})
}

func TestTextEditorsStopAtADeletion(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		r.do(Memos.At(r, "a").Append(ctx, "secret"), ada.Hold(ctx, Memos.At(ada, "a")))
		editors := []*variable.TextEditor{must(Memos.At(r, "a").Edit(ctx)), must(Memos.At(ada, "a").Edit(ctx))}
		r.do(Memos.Delete(ctx, r.Silo(0), "a"))
		time.Sleep(20 * time.Second)

		for i, e := range editors {
			require.ErrorIs(t, e.Splice(0, 0, "x"), wire.ErrDeleted, "editor %d", i)
			r.do(e.Close())
		}
	})
}

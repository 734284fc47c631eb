package session

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// purse is a Budget that remembers its peak.
type purse struct {
	mu                sync.Mutex
	most, taken, peak int
}

func (p *purse) Take(bytes int) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.taken+bytes > p.most {
		return fmt.Errorf("the purse is empty: %w", wire.ErrOverloaded)
	}

	p.taken += bytes
	p.peak = max(p.peak, p.taken)
	return nil
}

func (p *purse) Give(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken -= bytes
}

func (p *purse) look() (taken, peak int) {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken, p.peak
}

// plugged is a connection that reads nothing until open is closed.
type plugged struct {
	Conn
	open chan struct{}
}

func (p plugged) Read(ctx context.Context) ([]byte, error) {
	select {
	case <-p.open:
	case <-ctx.Done():
	}
	return p.Conn.Read(ctx)
}

const testRoom, testPage = 1 << 20, testRoom / reservationsPerLimit

// pages makes an answer of so many pages, as a read of a variable does.
func pages(n int) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, _ []byte) ([]byte, error) {
		for range n {
			if err := Reserve(ctx, testPage); err != nil {
				return nil, err
			}

			<-time.After(time.Millisecond)
			if err := Keep(ctx, testPage); err != nil {
				return nil, err
			}
		}

		return make([]byte, n*testPage), nil
	}
}

func TestAnswersAreMadeOnlyAsFastAsTheyAreRead(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ requests, pages int }{"many": {200, 1}, "larger than the room": {8, 20}} {
		t.Run(name, func(t *testing.T) {
			p := &purse{most: 1 << 30}
			bubble(t, Config{MaxMessage: testRoom, Budget: p}, func(t *testing.T, a, b *Session) {
				open := make(chan struct{})
				a.conn = plugged{a.conn, open}
				b.Handle(service, pages(c.pages))
				start(a, b)

				var all sync.WaitGroup
				for range c.requests {
					all.Go(func() {
						answer, err := a.Request(t.Context(), service, Calls, nil)
						assert.NoError(t, err)
						assert.Equal(t, c.pages*testPage, len(answer))
					})
				}

				pass(2 * time.Second)
				close(open)
				all.Wait()
				taken, peak := p.look()
				require.Zero(t, taken)
				require.LessOrEqual(t, peak, testRoom+queueBytes+c.pages*testPage+c.requests*smallAnswer)
				require.Zero(t, b.answers.building+b.answers.unsent+len(b.answers.waiting))
			})
		})
	}
}

func TestHandlersThatWaitGiveTheirRoomBack(t *testing.T) {
	bubble(t, Config{MaxMessage: testRoom}, func(t *testing.T, a, b *Session) {
		var running atomic.Int32
		b.Handle(service, func(ctx context.Context, _ []byte) ([]byte, error) {
			if err := Reserve(ctx, testRoom); err != nil {
				return nil, err
			}

			running.Add(1)
			<-ctx.Done()
			return nil, nil
		})

		start(a, b)
		for range 100 {
			go func() { _, _ = a.Request(t.Context(), service, Calls, nil) }()
		}

		pass(reservationTimeout / 2)
		require.EqualValues(t, reservationsPerLimit+1, running.Load())
		pass(time.Second)
		require.EqualValues(t, 100, running.Load())
	})
}

func TestTheBudgetRefuses(t *testing.T) {
	p := &purse{most: 100 << 10}
	bubble(t, Config{Budget: p}, func(t *testing.T, a, b *Session) {
		b.Handle(service, func(_ context.Context, m []byte) ([]byte, error) { return make([]byte, 100*len(m)), nil })
		b.HandleNotify(service, func([]byte) error { return nil })
		start(a, b)
		ask := func(size int) error {
			_, err := a.Request(t.Context(), service, Calls, make([]byte, size))
			return err
		}
		require.NoError(t, ask(1000))
		require.ErrorIs(t, ask(1<<20), wire.ErrOverloaded, "a request, while it arrives")
		err := ask(2000)
		require.ErrorIs(t, err, wire.ErrUnknown, "an answer")
		require.NotErrorIs(t, err, wire.ErrNotExecuted)
		require.ErrorContains(t, err, "the purse is empty")

		release, err := b.Hold(p.most - smallAnswer - 1)
		require.NoError(t, err)
		require.ErrorIs(t, ask(2), wire.ErrOverloaded, "a small request")
		require.NoError(t, ask(1), "a small answer is never refused")
		release()

		require.NoError(t, a.Notify(t.Context(), service, Bulk, make([]byte, 1<<20)))
		taken, _ := p.look()
		require.Zero(t, taken)
		require.ErrorContains(t, context.Cause(a.Context()), "the purse is empty")
	})
}

func TestASessionThatEndsGivesAllBack(t *testing.T) {
	p := &purse{most: 1 << 30}
	bubble(t, Config{MaxMessage: testRoom, Budget: p}, func(t *testing.T, a, b *Session) {
		a.conn = plugged{a.conn, nil}
		b.Handle(service, pages(2))
		start(a, b)

		for range 100 {
			go func() { _, _ = a.Request(t.Context(), service, Calls, []byte("a request")) }()
		}

		pass(time.Second)
		begun := appendChunk(nil, header{kind: kindNotify, class: Bulk, size: testRoom}, make([]byte, 1000))
		require.NoError(t, a.conn.Write(t.Context(), begun))
		taken, _ := p.look()
		require.Greater(t, taken, testRoom/2)

		b.Close(nil)
		pass(2 * closeTimeout)
		taken, _ = p.look()
		require.Zero(t, taken)
	})
}

func TestSmallAnswersAndRefusalsThatAreNotReadCount(t *testing.T) {
	p := &purse{most: 1 << 20}
	bubble(t, Config{Budget: p}, func(t *testing.T, a, b *Session) {
		a.conn = plugged{a.conn, nil}
		b.Handle(service, func(context.Context, []byte) ([]byte, error) { return make([]byte, smallAnswer), nil })
		start(a, b)

		for i := 0; i < 1000 && b.Context().Err() == nil; i++ {
			go func() { _, _ = a.Request(t.Context(), service, Calls, nil) }()
			synctest.Wait()
		}

		require.ErrorContains(t, context.Cause(b.Context()), "answers are not read")
		taken, peak := p.look()
		require.Zero(t, taken)
		require.Greater(t, peak, p.most-refusalBytes)
	})
}

package session

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const service = ServiceSync

func echo(_ context.Context, b []byte) ([]byte, error) { return b, nil }

// bubble runs a test with two sessions that have not started. Config is that of the second.
func bubble(t *testing.T, config Config, test func(t *testing.T, a, b *Session)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x, y := Pipe()
		a, b := New(x, Config{}), New(y, config)
		defer x.Close()
		defer a.Close(nil)
		defer b.Close(nil)

		test(t, a, b)
	})
}

func start(all ...*Session) {
	for _, s := range all {
		s.Start()
	}
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestRequestsOfAllSizesBothWays(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		a.Handle(service, echo)
		b.Handle(service, echo)
		start(a, b)

		var all sync.WaitGroup
		for i, size := range []int{0, 1, MaxFrame - maxHeader, MaxFrame, MaxFrame + 1, 5 * MaxFrame, 1 << 20, 3} {
			for _, from := range []*Session{a, b} {
				all.Go(func() {
					sent := bytes.Repeat([]byte{byte(i), 7, 9}, size)[:size]
					got, err := from.Request(t.Context(), service, Class(i%numClasses), sent)
					if err != nil || !bytes.Equal(sent, got) {
						t.Errorf("%d bytes came back as %d: %v", size, len(got), err)
					}
				})
			}
		}

		all.Wait()
		synctest.Wait()
		sent, _ := a.Bytes()
		_, received := b.Bytes()
		require.Equal(t, sent, received)
		require.Zero(t, a.servingBytes+b.servingBytes+len(a.serving)+len(a.waiting), "something is kept of finished requests")
	})
}

func TestHigherClassOvertakesAndOrderIsKept(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		var got []int
		b.HandleNotify(service, func(m []byte) error {
			got = append(got, len(m))
			return nil
		})

		a.Start()
		require.NoError(t, a.Notify(t.Context(), service, Bulk, make([]byte, 1<<20)))
		synctest.Wait() // It is under way, and the pipe is full.

		for size := 1; size <= 3; size++ {
			require.NoError(t, a.Notify(t.Context(), service, Calls, make([]byte, size)))
		}

		b.Start()
		synctest.Wait()
		require.Equal(t, []int{1, 2, 3, 1 << 20}, got)
	})
}

func TestNotifyWaitsWhileItsQueueIsFull(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		require.NoError(t, a.Notify(t.Context(), service, Bulk, make([]byte, queueBytes)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		require.NoError(t, a.Notify(ctx, service, Changes, nil))
		require.ErrorIs(t, a.Notify(ctx, service, Bulk, nil), wire.ErrNotExecuted)
		time.AfterFunc(time.Second, func() { start(a, b) })
		require.NoError(t, a.Notify(t.Context(), service, Bulk, nil))
	})
}

func TestErrorsAndPanicsOfHandlers(t *testing.T) {
	var panics atomic.Int32
	bubble(t, Config{Panicked: func(Service, any, []byte) { panics.Add(1) }}, func(t *testing.T, a, b *Session) {
		b.Handle(service, func(_ context.Context, m []byte) ([]byte, error) {
			switch string(m) {
			case "panic":
				panic("as asked")
			case "exit":
				runtime.Goexit()
			}

			return nil, fmt.Errorf("no: %w", wire.ErrDenied)
		})

		b.HandleNotify(service, func([]byte) error { return errors.New("a bad change") })
		start(a, b)

		for how, want := range map[string]error{"panic": wire.ErrUnknown, "exit": wire.ErrUnknown, "deny": wire.ErrDenied} {
			_, err := a.Request(t.Context(), service, Calls, []byte(how))
			require.ErrorIs(t, err, want)
		}

		require.EqualValues(t, 2, panics.Load())
		_, err := a.Request(t.Context(), ServiceSignal, Calls, nil)
		require.ErrorIs(t, err, wire.ErrUnsupported)
		require.ErrorIs(t, err, wire.ErrNotExecuted)

		require.NoError(t, a.Notify(t.Context(), service, Calls, nil))
		<-a.Context().Done()
		require.ErrorContains(t, context.Cause(a.Context()), "a bad change")
	})
}

func TestCancellationAndDeadlineTravel(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		handled := make(chan context.Context, 1)
		b.Handle(service, func(ctx context.Context, _ []byte) ([]byte, error) {
			handled <- ctx
			<-ctx.Done()
			return nil, nil
		})

		start(a, b)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		time.AfterFunc(time.Second, cancel)
		_, err := a.Request(ctx, service, Calls, nil)
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.ErrorIs(t, err, context.Canceled)

		synctest.Wait()
		there := <-handled
		require.ErrorIs(t, there.Err(), context.Canceled)

		want, _ := ctx.Deadline()
		got, _ := there.Deadline()
		require.WithinDuration(t, want, got, 2*time.Millisecond)
	})
}

func TestFateOfRequests(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		var ran atomic.Int32
		b.Handle(service, func(ctx context.Context, _ []byte) ([]byte, error) {
			ran.Add(1)
			<-ctx.Done()
			return nil, nil
		})

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		_, err := a.Request(ctx, service, Calls, nil)
		require.ErrorIs(t, err, wire.ErrNotExecuted)
		start(a, b)
		synctest.Wait()
		require.Zero(t, ran.Load(), "a request ran that was said not to")

		time.AfterFunc(time.Second, func() { b.Close(&Refused{Denied, "expired"}) })
		_, err = a.Request(t.Context(), service, Calls, nil)
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.NotErrorIs(t, err, wire.ErrNotExecuted)
		require.Equal(t, &Refused{Denied, "expired"}, context.Cause(a.Context()))

		_, err = a.Request(t.Context(), service, Calls, nil)
		require.ErrorIs(t, err, ErrOffline)
	})
}

func TestLimits(t *testing.T) {
	bubble(t, Config{MaxMessage: 1000, MaxRequests: 3}, func(t *testing.T, a, b *Session) {
		a.Handle(service, echo)
		b.Handle(service, func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, nil
		})

		start(a, b)
		ask := func(s *Session, size int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := s.Request(ctx, service, Calls, make([]byte, size))
			return err
		}

		err := ask(a, 100_000)
		require.ErrorIs(t, err, wire.ErrTooLarge)
		require.ErrorIs(t, err, wire.ErrNotExecuted)

		err = ask(b, 1001)
		require.ErrorIs(t, err, wire.ErrTooLarge)
		require.ErrorIs(t, err, wire.ErrUnknown)

		for _, sizes := range [][]int{{0, 0, 0}, {1000, 1000}} {
			for _, size := range sizes {
				go func() { _ = ask(a, size) }()
			}

			synctest.Wait()
			require.ErrorIs(t, ask(a, 1), wire.ErrOverloaded, "beside %v", sizes)
			pass(2 * time.Second)
		}

		require.NoError(t, a.Notify(t.Context(), service, Calls, make([]byte, 1001)))
		synctest.Wait()
		require.ErrorIs(t, context.Cause(b.Context()), wire.ErrTooLarge)
	})
}

// deaf is a connection that loses what is written to it once it is cut.
type deaf struct {
	Conn
	cut *atomic.Bool
}

func (d deaf) Write(ctx context.Context, b []byte) error {
	if d.cut.Load() {
		return nil
	}
	return d.Conn.Write(ctx, b)
}

func TestSilentCutEndsTheSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var cut atomic.Bool
		x, y := Pipe()

		// The second has the timers of a hidden tab.
		a := New(deaf{x, &cut}, Config{})
		b := New(deaf{y, &cut}, Config{Silence: checksPerSilence * time.Minute})
		start(a, b)
		pass(time.Hour)
		require.NoError(t, a.Context().Err())
		require.NoError(t, b.Context().Err())

		cut.Store(true)
		pass(10 * time.Second)
		require.ErrorIs(t, context.Cause(a.Context()), ErrSilent)
	})
}

func TestSlowHandlerIsNoSilence(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, a, b *Session) {
		b.HandleNotify(service, func([]byte) error {
			<-time.After(25 * time.Second)
			return nil
		})

		start(a, b)
		require.NoError(t, a.Notify(t.Context(), service, Changes, nil))
		pass(time.Minute)
		require.NoError(t, b.Context().Err())
	})
}

func TestSideThatReadsNothingLosesItsSession(t *testing.T) {
	for name, flood := range map[string]bool{"stuck": false, "refusals": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, a, b *Session) {
				b.Start()
				begun := time.Now()

				for id := uint64(1); b.Context().Err() == nil && id < 2*maxRefusals; id++ {
					_ = a.conn.Write(t.Context(), appendChunk(nil, header{kind: kindRequest, id: id}, nil))
					if !flood {
						pass(time.Second)
					} else if id < 100 {
						synctest.Wait() // Each refusal takes a frame, until the pipe is full.
					}
				}

				require.Error(t, b.Context().Err())
				require.Less(t, time.Since(begun), 2*time.Minute)
			})
		})
	}
}

func TestMalformedFramesEndTheSession(t *testing.T) {
	request := appendChunk(nil, header{kind: kindRequest, service: service, id: 1}, nil)
	open := appendChunk(nil, header{kind: kindNotify, size: 2}, []byte{1})
	for name, frame := range map[string][]byte{
		"unknown kind":     {byte(numKinds) << 2, 0, 0, 0, 0, 0},
		"cut off":          open[:len(open)-1],
		"more of nothing":  appendChunk(nil, header{}, []byte{1}),
		"two open at once": bytes.Repeat(open, 2),
		"too long":         appendChunk(nil, header{kind: kindNotify, size: 1}, []byte{1, 2}),
		"one id twice":     bytes.Repeat(request, 2),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, a, b *Session) {
				b.Handle(service, func(ctx context.Context, _ []byte) ([]byte, error) {
					<-ctx.Done()
					return nil, nil
				})

				b.Start()
				require.NoError(t, a.conn.Write(t.Context(), frame))
				synctest.Wait()
				require.ErrorIs(t, context.Cause(b.Context()), ErrProtocol)
			})
		})
	}
}

func TestGreeting(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	welcome := Welcome{"c", "alice", -5, 1 << 20, "past"}
	x, y := Pipe()
	require.NoError(t, Admit(ctx, y, welcome))
	got, err := Greet(ctx, x, Hello{"secret", "seen"})
	require.NoError(t, err)
	require.Equal(t, welcome, got)
	hello, err := AwaitHello(ctx, y)
	require.NoError(t, err)
	require.Equal(t, "secret", hello.Token)

	require.NoError(t, x.Write(ctx, greeting{oldest: newestVersion + 1, newest: newestVersion + 2}.encode()))
	_, err = AwaitHello(ctx, y)
	refused, _ := errors.AsType[*Refused](err)
	require.Equal(t, Incompatible, refused.Reason)
	go Refuse(ctx, y, refused)
	_, err = Greet(ctx, x, Hello{})
	require.Equal(t, refused, err)
	require.NoError(t, x.Close())

	_, err = decodeHandshake([]byte("<html>"))
	require.ErrorIs(t, err, ErrProtocol)
}

func FuzzFrames(f *testing.F) {
	f.Add(appendChunk(nil, header{kind: kindRequest, class: Calls, id: 1, timeout: 5, size: 3}, []byte{1}),
		appendChunk(nil, header{class: Calls}, []byte{2, 3}))
	f.Add(appendChunk(nil, header{kind: kindNotify, size: 1 << 60}, []byte{1}), appendChunk(nil, header{kind: kindClose}, []byte("bye")))
	f.Add(greeting{oldest: 1, newest: 1, Hello: Hello{Token: "t"}}.encode(), []byte{})

	f.Fuzz(func(t *testing.T, first, second []byte) {
		_, _ = decodeHandshake(first)
		a := assembler{limit: 64}
		deliver := func(h header, data []byte) error {
			if h.kind < kindCancel && (h.size <= a.limit) != (uint64(len(data)) == h.size) {
				t.Fatalf("%+v came with %d bytes", h, len(data))
			}
			return nil
		}

		for _, frame := range [][]byte{first, second} {
			if err := a.readFrame(frame, deliver); err != nil {
				require.ErrorIs(t, err, ErrProtocol)
				return
			}

			for _, m := range a.open {
				require.LessOrEqual(t, uint64(len(m.data)), a.limit)
			}
		}
	})
}

func FuzzMemoryOfFrames(f *testing.F) {
	frames := func(b []byte) {
		a := assembler{limit: 1 << 20}
		for frame := range slices.Chunk(b, MaxFrame) {
			if a.readFrame(frame, func(header, []byte) error { return nil }) != nil {
				return
			}
		}
	}

	long := appendChunk(nil, header{kind: kindRequest, size: 1 << 20}, []byte{1, 2})
	long = append(long, bytes.Repeat(appendChunk(nil, header{}, []byte{1, 2}), 4000)...)
	decodetest.Fuzz(f, []decodetest.Decoder{
		{Name: "frames", Decode: frames, Seeds: [][]byte{
			appendChunk(nil, header{kind: kindNotify, size: 1 << 20}, []byte{1}), long,
			bytes.Repeat(appendChunk(nil, header{kind: kindNotify, size: 2}, []byte{1, 2}), 10_000),
		}},
		{Name: "a greeting", Decode: func(b []byte) { _, _ = decodeHandshake(append([]byte(magic), b...)) }, Seeds: [][]byte{
			greeting{oldest: 1, newest: 1, Hello: Hello{Token: "t", Seen: "s"}}.encode()[len(magic):],
			greeting{Welcome: Welcome{Cluster: "c", Principal: "p", Now: 1, MaxMessage: 1, Past: "p"}}.encode()[len(magic):],
			greeting{refused: Refused{Full, "d"}, over: &wire.OverQuota{Quota: "q", Wait: 1}}.encode()[len(magic):],
		}},
	})
}

func TestASessionThatEndsRightAfterItsWelcomeSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := Pipe()
		refusal := &Refused{Reason: Full, Detail: "no seat"}
		go func() {
			s := New(far, Config{})
			_ = s.Admit(t.Context(), far, Welcome{Cluster: "c", MaxMessage: 1 << 20}) // or the read fails
			s.Close(refusal)
			s.Start()
		}()

		_, err := near.Read(t.Context())
		require.NoError(t, err)
		s := New(near, Config{})
		s.Start()
		<-s.Context().Done()
		require.ErrorContains(t, context.Cause(s.Context()), refusal.Detail)
	})
}

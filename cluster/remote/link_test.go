package remote

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// server admits sessions in memory.
type server struct {
	down    atomic.Bool
	refuse  atomic.Pointer[Refused]
	dials   atomic.Int32
	last    atomic.Pointer[session.Session]
	prepare func(*session.Session)
}

func (s *server) dial(_ context.Context, url string) (session.Conn, error) {
	s.dials.Add(1)
	if s.down.Load() || url == "wss://dead" {
		return nil, errors.New("no route")
	}

	near, far := session.Pipe()
	go func() {
		ctx := context.Background()
		_, _ = session.AwaitHello(ctx, far)
		if why := s.refuse.Load(); why != nil {
			session.Refuse(ctx, far, why)
			return
		}

		there := session.New(far, session.Config{})
		s.last.Store(there)
		if s.prepare != nil {
			s.prepare(there)
		}

		_ = session.Admit(ctx, far, session.Welcome{Cluster: "c"})
		there.Start()
	}()

	return near, nil
}

func keep(t *testing.T, s *server, c Config) *Link {
	c.URLs = "wss://dead, wss://alive"
	c.Dial = s.dial
	l, err := Keep(c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })

	return l
}

func TestReconnects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var attached, changes atomic.Int32
		s := new(server)
		l := keep(t, s, Config{Changed: func() { changes.Add(1) }, Attach: func(*session.Session, session.Welcome) (func(), error) {
			if attached.Add(1) != 1 {
				t.Error("Attach came before the last detach")
			}
			return func() { attached.Add(-1) }, nil
		}})
		require.NoError(t, l.Try(t.Context()))

		for outage, within := range map[time.Duration]time.Duration{
			time.Second:     500 * time.Millisecond,
			4 * time.Minute: 500 * time.Millisecond,
			5 * time.Hour:   15 * time.Second,
		} {
			<-time.After(time.Minute)
			s.down.Store(true)
			s.last.Load().Close(nil)
			changes.Store(0)
			<-time.After(outage)
			require.ErrorIs(t, l.Try(t.Context()), ErrOffline)
			require.LessOrEqual(t, changes.Load(), int32(2), "Changed is called for every attempt")

			s.down.Store(false)
			back := time.Now()
			require.NoError(t, l.Await(t.Context()))
			require.LessOrEqual(t, time.Since(back), within)
		}

		require.NoError(t, l.Close())
		require.Zero(t, attached.Load())
		require.ErrorIs(t, l.Await(t.Context()), ErrOffline)
	})
}

func TestRefusedAndOffline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		why := &Refused{Reason: session.Denied, Detail: "who?"}
		s.refuse.Store(why)
		l := keep(t, s, Config{})
		began := time.Now()
		require.Equal(t, why, l.Try(t.Context()), "a refusal says more than a dead silo")
		_, err := l.Engine().Outcome(t.Context(), wire.BlockID{Client: 1, Seq: 1})
		require.ErrorIs(t, err, wire.ErrDenied)
		require.Zero(t, time.Since(began))
		<-time.After(10 * time.Minute)
		require.Less(t, s.dials.Load(), int32(250))

		s.down.Store(true)
		err = l.Engine().Atomic(t.Context(), wire.Closure{})
		require.ErrorIs(t, err, ErrOffline)
		require.ErrorIs(t, err, wire.ErrAborted)
		require.NotErrorIs(t, err, context.DeadlineExceeded)

		s.down.Store(false)
		s.refuse.Store(nil)
		began = time.Now()
		require.NoError(t, l.Try(t.Context()))
		require.Zero(t, time.Since(began))
	})
}

func TestAttemptThatHangsEndsWhenTheNetworkIsBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		hung := false
		l, err := Keep(Config{URLs: "wss://alive", Dial: func(ctx context.Context, url string) (session.Conn, error) {
			hung = !hung
			if hung {
				<-ctx.Done()
				return nil, ctx.Err()
			}

			return s.dial(ctx, url)
		}})
		require.NoError(t, err)
		defer l.Close()

		synctest.Wait()
		back := time.Now()
		l.handleNetworkOnline()
		require.NoError(t, l.Await(t.Context()))
		require.Zero(t, time.Since(back))
	})
}

func TestErrorOfAttachIsTheState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wrong := errors.New("another cluster")
		l := keep(t, new(server), Config{Attach: func(*session.Session, session.Welcome) (func(), error) { return nil, wrong }})
		require.ErrorIs(t, l.Try(t.Context()), wrong)

		online, why := l.State()
		require.False(t, online)
		require.ErrorIs(t, why, ErrOffline)
	})
}

func TestAttemptThatComesLateDoesNotRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := keep(t, &server{prepare: func(s *session.Session) {
			s.Handle(session.ServiceLedger, func(context.Context, []byte) ([]byte, error) { return (&protocol.Reply{Number: 7}).Append(nil), nil })
			s.Handle(session.ServiceAtomic, func(ctx context.Context, b []byte) ([]byte, error) {
				r, err := protocol.DecodeRequest(b)
				for _, r.Block = range []uint64{2, 1} {
					_, err = s.Request(ctx, session.ServiceRun, session.Calls, r.Append(nil))
				}
				return nil, err
			})
		}}, Config{})

		attempts := 0
		require.NoError(t, l.Engine().Atomic(t.Context(), wire.Closure{Run: func(context.Context) error {
			attempts++
			return nil
		}}))

		require.Equal(t, 1, attempts)
	})
}

func TestURLs(t *testing.T) {
	t.Parallel()

	for url, good := range map[string]bool{
		"wss://shop.example/edge": true, "ws://localhost:80/e": true, "ws://127.0.0.1:8": true, "ws://[::1]:8/e": true, "ws://[::1]": true,
		"": false, "/edge": inBrowser, "https://shop.example": false, "wss://": false, "wss://a,": false, "wss://me:secret@shop.example": false,
		"ws://shop.example": false, "ws://127.0.0.1.example": false, "ws://127.a.b.example": false, "ws://localhost:1@shop.example": false,
	} {
		_, err := Config{URLs: url}.urls()
		require.Equal(t, good, err == nil, "%q: %v", url, err)
	}

	_, err := Config{URLs: "ws://shop.example", TrustNetwork: true}.urls()
	require.NoError(t, err)
}

// poke is a call with arguments of a size.
type poke struct {
	wire.Invocation
	size   int
	oneWay bool
}

var someGrain = wire.NewID("test.Desk", "a")

func (poke) Method() wire.Handler         { return &wire.Method[int, int]{Number: 1, Name: "Poke"} }
func (p poke) Traits() wire.Traits        { return wire.Traits{OneWay: p.oneWay} }
func (p poke) AppendArgs(b []byte) []byte { return append(b, make([]byte, p.size)...) }

func TestOneWayCallsAreBounded(t *testing.T) {
	t.Parallel()
	for size, room := range map[int]uint64{0: 10_000, 32 << 20: 2} {
		synctest.Test(t, func(t *testing.T) {
			var s server
			s.down.Store(true)
			l := keep(t, &s, Config{})
			send := func() error { return l.Engine().Call(t.Context(), someGrain, poke{size: size, oneWay: true}) }
			for range room {
				require.NoError(t, send())
			}

			require.ErrorIs(t, send(), wire.ErrOverloaded)
			require.NoError(t, l.Close())
			require.ErrorIs(t, send(), ErrOffline)

			synctest.Wait()
			require.Equal(t, wire.OneWayCounts{Undelivered: room, Refused: 1}, l.OneWay())
		})
	}
}

// A silo without memory for a call refuses it with an error that is no *wire.CallError.
func TestARetryThatFindsNoRoomStaysUnknown(t *testing.T) {
	t.Parallel()

	l := keep(t, &server{prepare: func(s *session.Session) {
		s.Handle(session.ServiceCalls, func(context.Context, []byte) ([]byte, error) {
			return (&protocol.Reply{Error: wire.ErrOverloaded}).Append(nil), nil
		})
	}}, Config{Patience: time.Minute})

	id := wire.BlockID{Client: 3, Seq: 7}
	err := l.Engine().Call(wire.WithRetry(t.Context(), id), someGrain, poke{})
	require.NotErrorIs(t, err, wire.ErrNotExecuted)
	require.True(t, wire.AsksAbout(err, id))
}

// idempotentPoke is a poke of a method with that directive.
type idempotentPoke struct{ poke }

func (idempotentPoke) Traits() wire.Traits       { return wire.Traits{Idempotent: true} }
func (idempotentPoke) DecodeResult([]byte) error { return nil }

// Only its id keeps the transaction of a repeated call from committing twice.
func TestAnIdempotentCallIsRepeatedOnlyWithAnID(t *testing.T) {
	t.Parallel()

	call := func(ledger protocol.Reply) (_ int32, err error) {
		var attempts atomic.Int32
		synctest.Test(t, func(t *testing.T) {
			l := keep(t, &server{prepare: func(s *session.Session) {
				s.Handle(session.ServiceLedger, func(context.Context, []byte) ([]byte, error) { return ledger.Append(nil), nil })
				s.Handle(session.ServiceCalls, func(context.Context, []byte) ([]byte, error) {
					if attempts.Add(1) == 1 {
						s.Close(nil) // The reply is lost.
					}
					return new(protocol.Reply).Append(nil), nil
				})
			}}, Config{})

			err = l.Engine().Call(t.Context(), someGrain, idempotentPoke{})
		})

		return attempts.Load(), err
	}

	attempts, err := call(protocol.Reply{Error: wire.ErrNoLease})
	require.ErrorIs(t, err, wire.ErrUnknown)
	require.EqualValues(t, 1, attempts)

	attempts, err = call(protocol.Reply{Number: 7})
	require.NoError(t, err)
	require.EqualValues(t, 2, attempts)
}

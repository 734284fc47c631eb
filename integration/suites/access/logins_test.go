package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAHandlerChoosesItsPrincipals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := graintest.Start(t, 1, Grains()).Silo(0)
		const refused = "refused"
		for _, c := range []struct {
			config      silo.EdgeConfig
			token, want string
		}{
			{silo.EdgeConfig{}, "", ""},
			{silo.EdgeConfig{RefuseAnonymous: true}, "", refused},
			{silo.EdgeConfig{RefuseAnonymous: true}, "shop", "shop"},
			{silo.EdgeConfig{Prefix: "user:"}, "", refused},
			{silo.EdgeConfig{Prefix: "user:"}, "shop", "user:shop"},
			{silo.EdgeConfig{Reserved: []string{"shop"}}, "shop", refused},
			{silo.EdgeConfig{Reserved: []string{"shop"}}, "alice", "alice"},
		} {
			conn := new(logins).handler(s, c.config).Pipe()
			w, err := session.Greet(t.Context(), conn, session.Hello{Token: c.token})
			_ = conn.Close()

			if err != nil {
				require.ErrorIs(t, err, grains.ErrDenied)
				w.Principal = refused
			}

			assert.Equal(t, c.want, w.Principal, "%q with %+v", c.token, c.config)
		}

		prefixed := bare(t, new(logins).handler(s, silo.EdgeConfig{Prefix: "user:", Every: time.Second}).Pipe(), "alice")
		prefixed.Handle(session.ServiceToken, func(context.Context, []byte) ([]byte, error) { return []byte("alice"), nil })
		time.Sleep(3 * time.Second)
		assert.NoError(t, context.Cause(prefixed.Context()), "when it is asked again")
	})
}

// board starts silos whose hook lets all read, but for those in expelled. It hangs for them while slow is set.
func board(t *testing.T) (c *graintest.Cluster, expelled *sync.Map, slow *atomic.Bool) {
	expelled = new(sync.Map)
	slow = new(atomic.Bool)
	return graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), AuthorizeRead: func(ctx context.Context, r grains.Reading) error {
		if _, out := expelled.Load(r.Principal); !out {
			return nil
		}

		if slow.Load() {
			<-ctx.Done()
		}

		return errNo
	}}), expelled, slow
}

func TestAnExpelledMemberGetsNothingMore(t *testing.T) {
	for name, expel := range map[string]func(context.Context, *silo.Silo) error{
		"Recheck": func(ctx context.Context, s *silo.Silo) error { return s.Recheck(ctx, Items.At(s, "board").ID()) },
		"Revoke":  func(ctx context.Context, s *silo.Silo) error { return s.Revoke(ctx, "bob") },
	} {
		for _, hangs := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", slow hook: ", hangs), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, expelled, slow := board(t)
					ctx := t.Context()
					var bobs, alices []*graintest.Device // one of each at each silo
					for range 3 {
						bobs = append(bobs, c.Device("bob"))
					}

					for range 3 {
						alices = append(alices, c.Device("alice"))
					}

					for _, d := range append(bobs, alices...) {
						require.NoError(t, d.Hold(ctx, Items.At(d, "board")))
					}

					expelled.Store("bob", true)
					slow.Store(hangs)
					began := time.Now()
					require.NoError(t, expel(ctx, c.Silo(1)))
					require.NoError(t, Items.At(c, "board").Add(ctx, "secret"))
					time.Sleep(time.Second - time.Since(began))

					for _, d := range bobs {
						has, err := Items.At(d, "board").Contains(ctx, "secret")
						assert.False(t, has)
						if !hangs {
							assert.ErrorIs(t, err, grains.ErrDenied)
						}
					}

					for _, d := range alices {
						assert.True(t, must(Items.At(d, "board").Contains(ctx, "secret")))
					}
				})
			})
		}
	}
}

func TestARecheckOvertakesAFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		c := graintest.StartWith(t, graintest.Config{Grains: Grains(), AuthorizeRead: func(context.Context, grains.Reading) error {
			if asked.Add(1) > 1 {
				return errNo
			}
			time.Sleep(time.Second) // It has read the old members.
			return nil
		}})

		s := c.Silo(0)
		ctx := t.Context()
		d := c.Device("bob")
		time.AfterFunc(time.Second/2, func() { assert.NoError(t, s.Recheck(ctx, Items.At(s, "board").ID())) })
		assert.ErrorIs(t, d.Hold(ctx, Items.At(d, "board")), grains.ErrDenied)
		assert.ErrorIs(t, s.Recheck(ctx, wire.NewID("doors.Till", "board")), grains.ErrNoSuchKind)
	})
}

func TestARevocationOvertakesALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := graintest.Start(t, 1, Grains()).Silo(0)
		ctx := t.Context()
		h := s.Edges(func(*http.Request) (string, error) {
			time.Sleep(time.Second) // It has found the login valid.
			return "bob", nil
		}).(*gateway.Handler)

		time.AfterFunc(time.Second/2, func() { assert.NoError(t, s.Revoke(ctx, "bob")) })
		conn := h.Pipe()
		defer conn.Close()

		_, err := session.Greet(ctx, conn, session.Hello{})
		assert.ErrorIs(t, err, grains.ErrNotExecuted)
		bare(t, h.Pipe(), "") // The next is checked after it.
	})
}

func TestRevokeSaysWhichSiloHasNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		c.Pause(2)
		defer c.Resume(2)

		soon, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()

		err := c.Silo(0).Revoke(soon, "bob")
		assert.ErrorIs(t, err, grains.ErrUnknown)
		assert.ErrorContains(t, err, c.Silo(2).Addr())
		assert.NoError(t, c.Silo(0).Revoke(t.Context(), "bob"), "once that silo counts as dead")
	})
}

func TestAnOutageOfLoginsEndsNoTicket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		h := graintest.Start(t, 1, Grains()).Silo(0).Edges(func(*http.Request) (string, error) {
			if down.Load() {
				return "", fmt.Errorf("the database is down: %w", grains.ErrNotExecuted)
			}
			return "alice", nil
		}, silo.EdgeConfig{Every: time.Second}).(*gateway.Handler)

		ticket := func(s *session.Session) []byte {
			return must(s.Request(t.Context(), session.ServiceTicket, session.Control, nil))
		}
		s := bare(t, h.Pipe(), "")
		before := ticket(s)
		down.Store(true)
		time.Sleep(2 * time.Second)
		require.Error(t, s.Context().Err())
		assert.NotErrorIs(t, context.Cause(s.Context()), grains.ErrDenied)

		down.Store(false)
		assert.Equal(t, before, ticket(bare(t, h.Pipe(), "")))
	})
}

func TestTicketsEndOnAllSilos(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		var l logins
		ticket := func(at int, token string, config silo.EdgeConfig) (*session.Session, *peering.Ticket) {
			s := bare(t, l.handler(c.Silo(at), config).Pipe(), token)
			s.Handle(session.ServiceToken, func(context.Context, []byte) ([]byte, error) { return []byte(token), nil })
			return s, must(peering.DecodeTicket(must(s.Request(ctx, session.ServiceTicket, session.Control, nil)))) // as earlier releases ask
		}
		_, first := ticket(0, "alice/phone", silo.EdgeConfig{Every: time.Second})
		laptop, same := ticket(1, "alice/laptop", silo.EdgeConfig{})
		other, bobs := ticket(1, "bob", silo.EdgeConfig{})
		require.Equal(t, first, same)

		l.ended.Store("alice/phone", true)
		time.Sleep(2 * time.Second)
		assert.Error(t, laptop.Context().Err(), "such a device asks again only in a new session")
		_, second := ticket(2, "alice/laptop", silo.EdgeConfig{})
		require.NoError(t, c.Silo(0).Revoke(ctx, "alice"))
		_, third := ticket(1, "alice/laptop", silo.EdgeConfig{})
		secrets := map[[32]byte]bool{}
		for _, one := range []*peering.Ticket{first, second, third} {
			for _, secret := range append(one.Seeds[:], one.Group) {
				secrets[secret] = true
			}
		}
		assert.Len(t, secrets, 3*(peering.TicketDays+1))

		assert.NoError(t, other.Context().Err())
		_, same = ticket(2, "bob", silo.EdgeConfig{})
		assert.Equal(t, bobs, same)
	})
}

// cable is the way of a device to its handler.
type cable struct {
	mu    sync.Mutex
	off   bool
	conns []session.Conn
}

func (c *cable) to(h *gateway.Handler) session.DialFunc {
	return func(context.Context, string) (session.Conn, error) {
		c.mu.Lock()
		defer c.mu.Unlock()

		if c.off {
			return nil, errors.New("the cable is out")
		}

		c.conns = append(c.conns, h.Pipe())
		return c.conns[len(c.conns)-1], nil
	}
}

func (c *cable) pull(out bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.off = out
	for _, conn := range c.conns {
		_ = conn.Close()
	}

	c.conns = nil
}

// A phone is lost. The laptop, at which it and a tablet are peers, drops it and keeps the tablet.
func TestALostDeviceIsNoPeerAnyMore(t *testing.T) {
	for name, lose := range map[string]func(t *testing.T, s *silo.Silo, phone *cable){
		"refused in its session":  func(*testing.T, *silo.Silo, *cable) {},
		"refused when it returns": func(_ *testing.T, _ *silo.Silo, phone *cable) { phone.pull(false) },
		"revoked while it is away": func(t *testing.T, s *silo.Silo, phone *cable) {
			phone.pull(true)
			require.NoError(t, s.Revoke(t.Context(), "alice"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			ctx := t.Context()
			s := must(silo.Start(ctx, silo.Config{Grains: Grains(), Logger: quiet}))
			t.Cleanup(func() { _ = s.Stop(ctx) })
			var l logins
			var config silo.EdgeConfig
			if name == "refused in its session" {
				config.Every = 100 * time.Millisecond
			}

			h := l.handler(s, config)
			addr := porttest.Addr(t)
			var ofPhone cable
			laptop := open(t, h, "alice/laptop", edge.Config{Listen: addr})
			phone := open(t, h, "alice/phone", edge.Config{Peers: []string{addr}, Dial: ofPhone.to(h)})
			tablet := open(t, h, "alice/tablet", edge.Config{Peers: []string{addr}})
			for _, d := range []*edge.Node{laptop, phone, tablet} {
				require.NoError(t, d.Hold(ctx, Items.At(d, "alice")))
			}

			require.Eventually(t, func() bool { return laptop.Status().Peers == 2 }, patience, tick)

			l.ended.Store("alice/phone", true)
			lose(t, s, &ofPhone)
			require.Eventually(t, func() bool {
				return phone.Status().Peers == 0 && laptop.Status().Peers == 1 && tablet.Status().Peers == 1
			}, patience, tick)

			require.NoError(t, Items.At(phone, "alice").Add(ctx, "from the phone"))
			require.NoError(t, Items.At(tablet, "alice").Add(ctx, "from the tablet"))
			require.Eventually(t, func() bool { return must(Items.At(laptop, "alice").Contains(ctx, "from the tablet")) }, patience, tick)
			require.Never(t, func() bool { return phone.Status().Peers > 0 }, 300*time.Millisecond, tick)
			assert.False(t, must(Items.At(laptop, "alice").Contains(ctx, "from the phone")))
			assert.False(t, must(Items.At(phone, "alice").Contains(ctx, "from the tablet")))
			assert.Eventually(t, func() bool { return tablet.Status().Peers == 1 }, patience, tick)
		})
	}
}

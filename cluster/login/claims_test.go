package login

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/cluster/login/internal/desks"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

const claimsOfAda = " Ada ada@example.org [admin sales]"

func TestClaimsGoWithCallsAndAreNotStoredWithWork(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		ctx := s.Context()
		token := s.token(ada)
		client := s.client(holding(token), silo.EdgeConfig{})
		principal := s.principal(0, token)
		with, without := principal+claimsOfAda, principal+"   []"
		for n := range 6 { // some grains share a silo, and others do not
			key := fmt.Sprint(n)
			desk := desks.GetDesk(client, key)
			require.NoError(s, errors.Join(
				desk.Note(ctx, "call"), desk.Poke(ctx, "poke"), desk.Work(ctx, "work"), desks.GetDesk(client, key+" before").Pass(ctx, key),
				txn.Atomic(ctx, client, func(ctx context.Context) error { return desk.Note(ctx, "block") }),
				desks.News.At(client, key).Publish(ctx, "event"), desks.Errand.At(client, key).Start(ctx, key)))

			time.Sleep(3 * time.Second)
			require.Equal(s, map[string]string{
				"call": with, "poke": with, "block": with, "passed call": with, "passed poke": with,
				"work": without, "passed work": without, "event": without, "saga": without,
			}, must(desk.Notes(ctx)))
		}

		_, caller := s.caller(s.apis[1], s.token(logintest.User{Name: "Ada", Email: "boss@example.org", Unverified: true}))
		require.Equal(s, principal+" Ada  []", caller)
	})
}

func TestNoClientSetsClaims(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		token := s.token(bob)
		client := s.client(holding(token), silo.EdgeConfig{})
		principal := s.principal(0, token)
		for c, origin := range map[grains.Caller]grains.Origin{
			s.Cluster: {Client: true, Direct: true},
			client:    {Principal: principal, Client: true, Session: true, Direct: true},
		} {
			forged := wire.WithValues(s.Context(), wire.ValuesOf(s.Context()).From(origin).WithClaims(&grains.Claims{Roles: []string{"admin"}}))
			require.NotContains(s, must(desks.GetDesk(c, "front").Caller(forged)), "admin")

			ctx := s.Context()
			key := keyOf(issuer, "Bob")
			_, errSignIn := accounts.GetSubject(c, key).SignIn(ctx, accounts.Token{Roles: []string{"admin"}, Issued: 1 << 40})
			_, errFind := accounts.GetSubject(c, key).Find(ctx, accounts.Token{})
			_, errRecord := accounts.GetUser(c, principal).Record(ctx)
			errNote := txn.Atomic(ctx, c, func(ctx context.Context) error {
				return accounts.GetUser(c, principal).Note(ctx, key, accounts.Token{})
			})
			for _, err := range []error{errSignIn, errFind, errRecord, errNote, accounts.GetSubject(c, key).Forget(ctx, principal)} {
				require.ErrorContains(s, err, "only silos call")
			}
		}
	})
}

// onlyAdmins lets all read Tally, and only administrators write it and call desks.
func onlyAdmins() []rules.Rule {
	admin := rules.Role[string]("admin")
	return []rules.Rule{
		rules.Read(desks.Tally, rules.Anybody), rules.Write(desks.Tally, admin), rules.CallAll(desks.GetDesk, admin), rules.Admin(rules.ByPort),
	}
}

func TestEachRequestIsJudgedByItsOwnClaims(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3, Rules: onlyAdmins()}, func(s *site) {
		admin := s.token(ada)
		demoted := s.token(logintest.User{Name: "Ada"})
		for _, api := range slices.Concat(s.apis, s.apis) {
			for token, want := range map[string][2]int{admin: {200, 204}, demoted: {403, 403}} {
				call, _ := s.caller(api, token)
				write, _ := s.ask(api, token, "POST", "/variables/tally/a", `{"increment":1}`)
				require.Equal(s, want, [2]int{call, write})
			}
		}
	})
}

func TestHooksSeeClaimsUpToTheCommit(t *testing.T) {
	hook := func(ctx context.Context, _ grains.Call) error {
		if grains.ClaimsOf(ctx).Email != ada.Email {
			return errors.New("only for Ada")
		}
		return nil
	}

	simulate(t, graintest.Config{Authorize: hook}, func(s *site) {
		add := func(u logintest.User) error {
			client := s.client(holding(s.token(u)), silo.EdgeConfig{})
			return txn.Atomic(s.Context(), client, func(ctx context.Context) error { return desks.Tally.At(client, "a").Add(ctx, 1) })
		}
		require.NoError(s, add(ada))
		require.ErrorIs(s, add(bob), grains.ErrDenied)
	})
}

func TestASessionGetsNewClaimsAtItsCheck(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		const every = 10 * time.Second
		plain := logintest.User{Name: "Ada"}
		w := holding(s.token(plain))
		desk := desks.GetDesk(s.client(w, silo.EdgeConfig{Every: every}), "front")
		principal := s.principal(0, *w.Load())
		for _, step := range []struct {
			user logintest.User
			want string
		}{{ada, claimsOfAda}, {plain, " Ada  []"}} {
			w.Store(new(s.token(step.user)))
			time.Sleep(2 * every)
			require.Equal(s, principal+step.want, must(desk.Caller(s.Context())))
		}

		ws, _ := s.socket(s.Silo(0).API(s.logins[0].Who, silo.APIConfig{Serve: []string{"*"}, Every: every}), s.token(plain))
		renew := func(u logintest.User) {
			require.JSONEq(s, `{"op":"token"}`, ws.next())
			ws.send(`{"op":"token","token":"` + s.token(u) + `"}`)
			time.Sleep(time.Second / 2)
		}

		renew(ada)
		ws.send(`{"id":1,"op":"call","name":"desks.Desk","key":"front","method":"Caller"}`)
		require.Contains(s, ws.next(), claimsOfAda)

		renew(plain)
		require.Regexp(s, `"bye".*Unavailable.*claims of the login have changed`, ws.next(), "everything that it had open is authorized again")
	})
}

func TestClaimsOfAnotherLogin(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		var renamed atomic.Bool
		authenticate := silo.WithClaims(func(r *http.Request) (string, grains.Claims, error) {
			return "ada", grains.Claims{Name: fmt.Sprint(renamed.Load()), Roles: []string{r.Header.Get("Role")}}, nil
		})
		api := s.Silo(0).API(func(r *http.Request) (string, error) {
			principal, err := authenticate(r)
			if as := r.Header.Get("Act-As"); as != "" {
				principal = as
			}
			return principal, err
		}, silo.APIConfig{Serve: []string{"*"}, Prefix: "user:", Every: time.Second})

		call := func(headers ...string) string {
			_, body := s.ask(api, "", "POST", "/grains/desks.Desk/front/Caller", "{}", headers...)
			return body
		}
		require.Contains(s, call("Role", "admin"), `"user:ada false  [admin]"`)
		require.Contains(s, call("Role", "admin", "Act-As", "bob"), `"user:bob   []"`)
		require.Contains(s, call("Role", string(make([]byte, wire.MaxClaimBytes))), "Unauthenticated")

		time.AfterFunc(5*time.Second, func() { renamed.Store(true) })
		_, events := s.ask(api, "", "GET", "/variables/tally/a", "", "Accept", "text/event-stream")
		require.Contains(s, events, "claims of the login have changed", "other requests share its visitor")
	})
}

// picnic is an author who is offline, and a friend who is online.
type picnic struct {
	*site
	author, carrier *device
}

func newPicnic(s *site, author, carrier logintest.User) picnic {
	p := picnic{s, s.device(author), s.device(carrier)}
	for _, d := range []*device{p.author, p.carrier} {
		require.NoError(s, d.Share(s.Context(), desks.Tally.At(d, "picnic")))
	}

	p.author.restart(false)
	return p
}

// carry has the author add an amount, and meet the friend. It returns what the silos have then.
func (p picnic) carry(amount uint64) uint64 {
	part := must(p.author.Pipe(p.carrier.Node))
	defer part()
	require.NoError(p, desks.Tally.At(p.author, "picnic").Add(p.Context(), amount))
	time.Sleep(5 * time.Second)
	return p.total()
}

func (s *site) total() uint64 { return must(desks.Tally.At(s.Silo(0), "picnic").Value(s.Context())) }

func withFriends() graintest.Config {
	return graintest.Config{Rules: onlyAdmins(), Friends: &silo.Friends{GrantTime: 30 * 24 * time.Hour}}
}

func TestAFriendHandsInUnderTheAuthorsClaimsForSevenDays(t *testing.T) {
	simulate(t, withFriends(), func(s *site) {
		p := newPicnic(s, ada, bob)
		require.EqualValues(s, 1, p.carry(1))

		pass := func(d time.Duration) {
			require.NoError(s, errors.Join(p.author.Close(), p.carrier.Close())) // Days with open devices take long.
			s.Advance(d)
			p.author.restart(false)
			p.carrier.restart(true)
			must(p.carrier.Online(s.Context()))
		}

		pass(maxClaimsAge - time.Hour)
		require.EqualValues(s, 11, p.carry(10))
		pass(2 * time.Hour)
		require.EqualValues(s, 11, p.carry(100))

		p.author.restart(true)
		require.NoError(s, p.author.Flush(s.Context()))
		time.Sleep(time.Second)
		require.EqualValues(s, 111, s.total(), "the change has waited")
	})
}

func TestTheLastVerifiedClaimsOfTheAuthorCount(t *testing.T) {
	simulate(t, withFriends(), func(s *site) {
		old := s.token(ada)
		p := newPicnic(s, ada, logintest.User{Name: "Bob", Roles: []string{"admin"}})
		s.principal(0, s.token(logintest.User{Name: "Ada"})) // on another device
		time.Sleep(cacheTTL)
		s.principal(0, old)
		require.Zero(s, p.carry(1))
	})
}

func TestWithoutStoredClaimsAChangeWaitsForItsAuthor(t *testing.T) {
	notBanned := func(_ context.Context, r rules.Request[string]) (bool, error) {
		return r.Claims().Name != "mallory", nil
	}
	simulate(t, graintest.Config{
		Friends: &silo.Friends{}, Rules: []rules.Rule{rules.Read(desks.Tally, rules.Anybody), rules.Write(desks.Tally, notBanned)},
		ClaimsOf: func(principal string) grains.Claims { return grains.Claims{Name: principal} },
	}, func(s *site) {
		ctx := s.Context()
		config := edge.Config{Friends: friends.Enable(friends.Config{})}
		author := s.DeviceWith("ada", config)
		carrier := s.DeviceWith("bob", config)
		banned := s.Device("mallory")

		for _, d := range []*graintest.Device{author, carrier} {
			require.NoError(s, d.Share(ctx, desks.Tally.At(d, "picnic")))
		}

		author.Disconnect()
		defer must(author.Pipe(carrier.Node))()

		require.NoError(s, errors.Join(desks.Tally.At(author, "picnic").Add(ctx, 1), desks.Tally.At(banned, "picnic").Add(ctx, 10)))
		time.Sleep(5 * time.Second)
		require.Zero(s, s.total())

		author.Connect()
		time.Sleep(5 * time.Second)
		require.EqualValues(s, 1, s.total())
	})
}

func TestAChangeWaitsAlsoIfItsCarrierHasNoClaims(t *testing.T) {
	simulate(t, graintest.Config{Friends: &silo.Friends{}}, func(s *site) {
		ctx := s.Context()
		config := edge.Config{Friends: friends.Enable(friends.Config{})}
		author := s.DeviceWith("ada", config)
		carrier := s.DeviceWith("bob", config)
		for _, d := range []*graintest.Device{author, carrier} {
			require.NoError(s, d.Share(ctx, desks.Tally.At(d, "picnic")))
		}

		author.Disconnect()
		defer must(author.Pipe(carrier.Node))()

		carry := func(amount uint64) uint64 {
			require.NoError(s, desks.Tally.At(author, "picnic").Add(ctx, amount))
			time.Sleep(5 * time.Second)
			return s.total()
		}
		require.EqualValues(s, 1, carry(1), "no login has had claims")

		authenticate := silo.WithClaims(func(*http.Request) (string, grains.Claims, error) { return "ada", grains.Claims{Name: "Ada"}, nil })
		status, _ := s.caller(s.Silo(0).API(authenticate, silo.APIConfig{Serve: []string{"*"}}), "")
		require.Equal(s, http.StatusOK, status)
		require.EqualValues(s, 1, carry(10))
	})
}

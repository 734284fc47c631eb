package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/cluster/login/internal/desks"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func (s *site) erase(principal string) {
	data := must(s.Operator().Data(s.Context()))
	require.True(s, must(data.Erase(s.Context(), []cluster.EraseKey{{Kind: "login.User", Key: principal}}, cluster.EraseOptions{})).Erased)
}

func (s *site) record(principal string) accounts.Record {
	return must(accounts.GetUser(s.Silo(0), principal).Record(s.Context()))
}

func TestAPersonHasOnePrincipal(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3, Ledgers: 2}, func(s *site) {
		token := s.token(ada)
		found := make([]string, 3)
		var first sync.WaitGroup
		for i := range found {
			first.Go(func() { found[i] = s.principal(i, token) })
		}
		first.Wait()
		require.True(s, accounts.IsPrincipal(found[0]), found[0])
		require.Equal(s, []string{found[0], found[0], found[0]}, found)
		require.Equal(s, found[0], s.principal(1, s.token(logintest.User{Name: "Countess", Subject: "Ada"})))
		require.NotEqual(s, found[0], s.principal(1, s.token(logintest.User{Name: "Ada", Subject: "another"})))

		const elsewhere = "https://other.example"
		other := must(logintest.New(logintest.Config{Issuer: elsewhere}))
		s.logins[0] = must(New(s.Silo(0), Config{Issuer: elsewhere, Audience: audience, Client: other.Client()}))
		require.NotEqual(s, found[0], s.principal(0, other.Token(audience, ada)))
	})
}

func TestLoginsRarelyCallAGrainOrWrite(t *testing.T) {
	var calls atomic.Int64
	count := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		if c.Method == "Find" {
			calls.Add(1)
		}
		return next(ctx)
	}
	simulate(t, graintest.Config{Incoming: []grains.Interceptor{count}}, func(s *site) {
		older := s.token(logintest.User{Name: "Ada"})
		newer := s.token(ada)
		principal := s.principal(0, newer)
		first := s.record(principal)
		for range 100 {
			s.principal(0, older)
			s.principal(0, newer)
		}
		require.EqualValues(s, 1, calls.Load())

		time.Sleep(10 * time.Second) // The silo has written what follows its start.
		before := s.position()
		for range 20 {
			s.principal(0, s.token(ada))
		}
		require.Equal(s, before, s.position(), "entries of the ledger for 20 tokens with the same claims")
		require.Equal(s, first, s.record(principal))

		s.Advance(time.Hour)
		s.principal(0, s.token(ada))
		require.Greater(s, s.record(principal).Verified, first.Verified)
		s.Advance(maxStaleAge + 2*time.Hour)
		s.logins[0].principals.mu.Lock()
		defer s.logins[0].principals.mu.Unlock()
		require.Empty(s, s.logins[0].principals.cache)
	})
}

func TestATokenWithoutANameKeepsOnlyTheName(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		nameless := logintest.User{Subject: "Ada"}
		callerAt := func(at int, token string) string {
			_, caller := s.caller(s.apis[at], token)
			return caller
		}
		first := s.token(ada)
		principal := s.principal(0, first)

		for at := range 3 {
			require.Equal(s, principal+" Ada  []", callerAt(at, s.token(nameless)))
		}
		stored := s.record(principal)
		require.Equal(s, "Ada", stored.Last.Name)
		require.Empty(s, stored.Last.Roles)
		s.principal(0, s.token(nameless))
		require.Equal(s, stored, s.record(principal), "a missing name costs no write")

		s.principal(1, s.token(logintest.User{Name: "Countess", Subject: "Ada"}))
		renewed := s.token(nameless)
		require.Equal(s, principal+" Countess  []", callerAt(0, renewed), "after a change of name at another silo")
		time.Sleep(cacheTTL)
		s.principal(0, first)
		require.Equal(s, principal+" Countess  []", callerAt(0, renewed), "after an older token")

		s.Partition(0)
		_, user := s.ask(s.logins[0], s.token(nameless), "GET", "/login/user", "")
		require.Contains(s, user, "Countess", "without a majority")
		s.Heal()
		s.Settle()

		s.erase(principal)
		require.NotContains(s, callerAt(0, s.token(nameless)), "Countess", "after an erasure")
	})
}

func TestAPageLearnsTheTimeOfAnErasure(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		erasureOf := func(u logintest.User) int64 {
			status, body := s.ask(s.logins[0], s.token(u), "GET", "/login/erasure", "")
			require.Equal(s, http.StatusOK, status, body)
			var erasure struct{ At int64 }
			require.NoError(s, json.Unmarshal([]byte(body), &erasure))
			return erasure.At
		}
		principal := s.principal(0, s.token(ada))
		require.Zero(s, erasureOf(ada))

		before := time.Now().Unix()
		s.erase(principal)
		s.principal(0, s.token(ada))
		require.GreaterOrEqual(s, erasureOf(ada), before)
		require.Zero(s, erasureOf(bob))

		status, _ := s.ask(s.logins[0], "no token", "GET", "/login/erasure", "")
		require.Equal(s, http.StatusUnauthorized, status)
	})
}

func TestAnErasedPersonReturnsAsANewPrincipal(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		token, others := s.token(ada), s.token(bob)
		erased := s.principal(0, token)
		kept := s.principal(0, others)
		s.principal(1, token)
		ws, _ := s.socket(s.apis[2], token)
		ended := make(chan string, 1)
		go func() { ended <- ws.next() }()
		s.erase(erased)
		require.Contains(s, <-ended, "revoked")
		require.Zero(s, s.record(erased))

		_, err := source{s.logins[0]}.LastClaims(s.Context(), erased)
		require.Error(s, err, "a friend pushes nothing for it")

		token = s.token(ada)
		again := s.principal(0, token)
		require.NotEqual(s, erased, again)

		s.erase(erased) // A repetition spares the new one.
		require.NoError(s, accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada")).Forget(s.Context(), erased))

		for i := range 3 {
			require.Equal(s, []string{again, kept}, []string{s.principal(i, token), s.principal(i, others)})
		}

		time.Sleep(cacheTTL)
		require.Equal(s, again, s.principal(0, token))
	})
}

func TestALoginFromBeforeAnErasureStoresNothing(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		const kept = 30 * 24 * time.Hour
		early := logintest.User{Name: "Ada", SignedIn: time.Now()}
		token := s.token(ada)
		subject := accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada"))
		s.erase(s.principal(0, token))
		require.Equal(s, everywhere("refused"), s.outcomes(token))

		before := s.position()
		require.Equal(s, everywhere("refused"), s.outcomes(s.token(early)), "a renewed token")
		require.Equal(s, before, s.position())

		_, err := subject.SignIn(s.Context(), accounts.Token{SignedIn: early.SignedIn.Unix()})
		require.ErrorIs(s, err, accounts.ErrErased, "an erasure between Find and SignIn")
		require.NoError(s, s.logins[0].principals.failing.Err())

		s.Advance(kept - time.Hour)
		require.Equal(s, http.StatusUnauthorized, s.status(s.token(early)))
		s.Advance(2 * time.Hour)
		require.Equal(s, http.StatusOK, s.status(s.token(early)), "the time of the erasure is deleted")
	})
}

func TestASiloThatHasMissedAnErasureForgetsThePrincipal(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		token := s.token(ada)
		require.NoError(s, accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada")).Forget(s.Context(), s.principal(0, token)))
		time.Sleep(cacheTTL)
		require.Equal(s, http.StatusUnauthorized, s.status(token))
		require.Empty(s, s.logins[0].principals.cache, "it would count while the grain does not answer")
	})
}

// The other silos end a login only on the silos that they count as alive.
func TestASiloThatRejoinsAsksForItsCachedPrincipals(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		erased := s.token(ada)
		kept := s.token(logintest.User{Name: "Grace"})
		principal := s.principal(0, erased)
		keptPrincipal := s.principal(0, kept)

		s.Partition(0)
		time.Sleep(10 * time.Second)
		require.NoError(s, accounts.GetSubject(s.Silo(1), keyOf(issuer, "Ada")).Forget(s.Context(), principal))
		s.Heal()
		s.Settle()
		require.Equal(s, http.StatusUnauthorized, s.status(erased))

		s.Partition(0)
		time.Sleep(10 * time.Second)
		require.Equal(s, keptPrincipal, s.principal(0, kept), "the cache still counts while the grain does not answer")
		s.Heal()
	})
}

func TestALookupThatFailsDoesNotRenewAnExpiredPrincipal(t *testing.T) {
	var refuses atomic.Bool
	refuse := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		if c.Method == "Find" && refuses.Load() {
			return errors.New("not now")
		}
		return next(ctx)
	}

	simulate(t, graintest.Config{Incoming: []grains.Interceptor{refuse}}, func(s *site) {
		token := s.token(ada)
		principal := s.principal(0, token)
		require.NoError(s, accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada")).Forget(s.Context(), principal))
		s.logins[0].principals.expire()

		refuses.Store(true)
		require.Equal(s, principal, s.principal(0, token))

		refuses.Store(false)
		require.Equal(s, http.StatusUnauthorized, s.status(token))
	})
}

func TestAfterAnErasureNoSiloHasThePrincipalCached(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		erased := s.principal(0, s.token(ada))
		s.principal(0, s.token(logintest.User{Name: "Grace"}))
		cache := s.logins[0].principals
		key := keyOf(issuer, "Ada")
		entry := cache.cache[key]

		// The entry is put back, as if the silo had been cut off when the login ended.
		missed := false
		missRevocation := func(step string) {
			if strings.Contains(step, "replaces its files") {
				cache.mu.Lock()
				defer cache.mu.Unlock()

				cache.store(key, entry)
				missed = true
			}
		}

		keys := []cluster.EraseKey{{Kind: "login.User", Key: erased}}
		must(must(s.Operator().Data(s.Context())).Erase(s.Context(), keys, cluster.EraseOptions{Progress: missRevocation}))
		require.True(s, missed)
		require.NotContains(s, cache.cache, key)
		require.Len(s, cache.cache, 1)
	})
}

func TestAnErasureNamesASiloWithoutTheGrainsOfLogins(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		principal := s.principal(0, s.token(ada))
		s.Upgrade(2, desks.Grains())

		for range 2 {
			done, err := must(s.Operator().Data(s.Context())).Erase(s.Context(),
				[]cluster.EraseKey{{Kind: "login.User", Key: principal}}, cluster.EraseOptions{})
			require.ErrorIs(s, err, cluster.ErrNotErased)
			require.Len(s, done.Remains, 1)
			require.Regexp(s, s.Silo(2).Addr()+" does not host login.User.*login.Subject", done.Remains[0])
		}

		s.Upgrade(2, slices.Concat(desks.Grains(), Grains()))
		s.erase(principal)
	})
}

func TestAnAnswerFromBeforeAnErasureIsNotRemembered(t *testing.T) {
	slow := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		err := next(ctx)
		if c.Method == "Find" {
			time.Sleep(time.Second / 2)
		}
		return err
	}

	simulate(t, graintest.Config{Outgoing: []grains.Interceptor{slow}}, func(s *site) {
		erased, token := s.principal(0, s.token(ada)), s.token(ada)
		var unlinking sync.WaitGroup
		unlinking.Go(func() {
			time.Sleep(time.Second / 4)
			if err := accounts.Unlink(s.Context(), s.Silo(0), erased); err != nil {
				s.Error(err)
			}
		})

		require.Equal(s, erased, s.principal(0, token))
		unlinking.Wait()
		require.Equal(s, http.StatusUnauthorized, s.status(token))
	})
}

func TestWithoutAMajorityRecentUsersLogIn(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		principal := s.principal(0, s.token(ada))
		s.Partition(0)
		time.Sleep(cacheTTL)
		require.Equal(s, principal, s.principal(0, s.token(ada)))

		status, _ := s.ask(s.logins[0], s.token(bob), "GET", "/login/user", "")
		require.Equal(s, http.StatusServiceUnavailable, status)
		var f wire.Findings
		source{s.logins[0]}.Examine(&f)
		require.Equal(s, "principals cannot be looked up", f.Troubles[0].What)

		s.Heal()
		s.Settle()
	})
}

func TestTheMemoryForPrincipalsIsBounded(t *testing.T) {
	t.Parallel()

	p := newPrincipals(nil)
	for i := range maxCached + 10 {
		p.store(fmt.Sprint(i), cacheEntry{})
	}

	require.Len(t, p.cache, maxCached)
}

func TestAPrincipalWhoseErasureWasNotSharedIsNeverAdoptedAgain(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		erased := s.principal(0, s.token(ada))
		require.NoError(s, accounts.Drop(s.Context(), s.Silo(0), erased, wire.Dropping{Unshared: true}))
		require.Zero(s, s.record(erased))

		s.Advance(31 * 24 * time.Hour)
		subject := accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada"))
		again := must(subject.Adopt(s.Context(), accounts.Token{SignedIn: time.Now().Unix()}, accounts.Offer{Principal: erased}))
		require.True(s, accounts.IsPrincipal(again))
		require.NotEqual(s, erased, again)
	})
}

// The deletion of a principal can reach a region before the time of its erasure.
func TestAnErasureWithoutItsTimeLeavesOnePrincipalInAllRegions(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		erased := s.principal(0, s.token(ada))
		offer := accounts.Offer{Principal: "user:" + strings.Repeat("a", 26), Erased: time.Now().Unix()}
		time.Sleep(10 * time.Second)
		require.NoError(s, accounts.Drop(s.Context(), s.Silo(0), erased, wire.Dropping{}))
		time.Sleep(10 * time.Second)
		subject := accounts.GetSubject(s.Silo(0), keyOf(issuer, "Ada"))
		require.Equal(s, offer.Principal, must(subject.Adopt(s.Context(), accounts.Token{SignedIn: time.Now().Unix()}, offer)))
	})
}

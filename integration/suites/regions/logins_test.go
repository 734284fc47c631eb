package regions

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
)

const issuer = "https://login.example"

// people is an identity provider, and a Login at each silo that has been asked.
type people struct {
	*world
	provider *logintest.Provider
	logins   sync.Map // by *silo.Silo
}

func withPeople(t *testing.T, names string, test func(t *testing.T, w *people)) {
	simulated(t, names, func(t *testing.T, w *world) {
		test(t, &people{world: w, provider: must(logintest.New(logintest.Config{Issuer: issuer}))})
	})
}

func withLogins(c *silo.Config) { c.Grains = slices.Concat(c.Grains, login.Grains()) }

func unlinked(c *silo.Config) { c.Region = nil }

// link restarts the silos of an unlinked cluster as a region.
func (w *people) link(r *region) {
	settings := &silo.Region{Name: r.name, Addresses: map[string]string{}, Secrets: []string{secret}, Transport: line{w.world, r.name}}
	for _, other := range w.names {
		settings.Addresses[other] = "https://" + other
	}

	for i := range r.silos {
		r.kill(i)
		r.configs[i].Region = settings
		require.NoError(w.t, r.startSilo(i))
	}
}

// signIn returns the token of a new login at the provider.
func (w *people) signIn(name string, roles ...string) string {
	time.Sleep(time.Second)
	return w.provider.Token("app", logintest.User{Name: name, Roles: roles, SignedIn: time.Now(), Expires: time.Now().Add(1000 * time.Hour)})
}

func (w *people) loginAt(s *silo.Silo) *login.Login {
	if l, ok := w.logins.Load(s); ok {
		return l.(*login.Login)
	}

	l := must(login.New(s, login.Config{Issuer: issuer, Audience: "app", Client: w.provider.Client()}))
	w.logins.Store(s, l)
	return l
}

func bearing(token, path string) *http.Request {
	request := httptest.NewRequestWithContext(context.Background(), http.MethodGet, path, nil)
	request.Header.Set("Authorization", "Bearer "+token)
	return request
}

// principals returns what all silos of some regions make of a token, without repetitions.
func (w *people) principals(token string, all ...*region) (found []string) {
	for _, r := range all {
		for _, s := range r.silos {
			principal, err := w.loginAt(s).Who(bearing(token, "/"))
			if err != nil && strings.Contains(err.Error(), "has been erased") {
				principal = "erased"
				err = nil
			}

			require.NoError(w.t, err)
			if !slices.Contains(found, principal) {
				found = append(found, principal)
			}
		}
	}

	return found
}

// principal requires that all silos of some regions agree.
func (w *people) principal(token string, all ...*region) string {
	w.t.Helper()
	found := w.principals(token, all...)
	require.Len(w.t, found, 1)
	return found[0]
}

func (w *people) settle() { time.Sleep(30 * time.Second) }

func (r *region) eraseLogins(principals ...string) (cluster.Erasure, error) {
	var keys []cluster.EraseKey
	for _, principal := range principals {
		keys = append(keys, cluster.EraseKey{Kind: "login.User", Key: principal})
	}
	return must(r.operator.Data(r.w.ctx)).Erase(r.w.ctx, keys, cluster.EraseOptions{})
}

func TestAPersonHasOnePrincipalInAllRegions(t *testing.T) {
	withPeople(t, "eu us asia", func(t *testing.T, w *people) {
		cutAll := func() {
			w.cut("eu", "us")
			w.cut("us", "asia")
			w.cut("eu", "asia")
		}
		cutAll()
		eu := w.start("eu", 3, withLogins)
		us := w.start("us", 1, withLogins)
		asia := w.start("asia", 1, withLogins)
		w.settle()
		ada := w.principal(w.signIn("Ada"), eu, us, asia) // before any contact

		w.heal()
		w.cut("eu", "asia") // They meet in pairs.
		w.settle()
		bob := w.principal(w.signIn("Bob"), eu, us, asia)
		require.NotEqual(t, ada, bob)

		cutAll()
		require.NoError(t, us.restart(0, func(c *silo.Config) { c.Region.Secrets = []string{"!" + secret, secret} }))
		w.principal(w.signIn("Carl"), eu, us, asia) // The key does not change with the secret.
		w.heal()
		w.settle()
		require.Equal(t, ada, w.principal(w.signIn("Ada"), eu, us, asia))
		eu.awaitHealth()
	})
}

func TestRolesCountInTheSecondRegion(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		guarded := func(c *silo.Config) {
			c.Rules = []rules.Rule{rules.Read(Comments, rules.Role[string]("editor")), rules.Admin(rules.ByPort)}
		}
		eu := w.start("eu", 1, withLogins, guarded)
		us := w.start("us", 1, withLogins, guarded)
		w.settle()

		api := us.silos[0].API(w.loginAt(us.silos[0]).Who, silo.APIConfig{Serve: []string{"comments"}})
		status := func(token string) int {
			w.principal(token, eu)
			answer := httptest.NewRecorder()
			api.ServeHTTP(answer, bearing(token, "/variables/comments/board"))
			return answer.Code
		}
		require.Equal(t, http.StatusOK, status(w.signIn("Ada", "editor")))
		require.Equal(t, http.StatusForbidden, status(w.signIn("Ada")))
	})
}

func TestClustersThatAreLinkedLaterKeepTheirPrincipals(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 3, withLogins, unlinked, func(c *silo.Config) { c.Ledgers = 2 })
		us := w.start("us", 1, withLogins, unlinked)
		before := map[string]string{}
		for i := range 40 {
			name := fmt.Sprint("user ", i)
			before[name] = w.principal(w.signIn(name), []*region{eu, us}[i%2])
		}

		both := w.principals(w.signIn("Ada"), eu, us)
		require.Len(t, both, 2, "unlinked clusters have random principals")
		w.link(eu)
		w.link(us)
		w.settle()

		for i := range 40 {
			name := fmt.Sprint("user ", i)
			require.Equal(t, before[name], w.principal(w.signIn(name), []*region{us, eu}[i%2]), "at first in the other region")
		}

		token := w.signIn("Ada")
		require.Equal(t, both, w.principals(token, eu, us))
		eu.awaitWarning("people have different principals")
		us.awaitWarning("people have different principals")

		_, err := eu.eraseLogins(both[0])
		require.ErrorContains(t, err, "also has the principal "+both[1])
		require.Equal(t, both, w.principals(token, eu, us))

		must(eu.eraseLogins(both...))
		require.Equal(t, "erased", w.principal(token, eu, us))
		require.NotContains(t, both, w.principal(w.signIn("Ada"), us, eu))

		eu.awaitHealth()
		us.awaitHealth()
	})
}

func TestAFirstLoginWaitsForThePrincipalsOfAnotherRegion(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked)
		token := w.signIn("Ada")
		ada := w.principal(token, eu)
		w.link(eu)
		us := w.start("us", 1, withLogins)
		require.Equal(t, ada, w.principal(token, us))
	})
}

func TestARegionThatIsCutOffBeforeItHasSharedItsPrincipalsStopsNoFirstLogin(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins)
		us := w.start("us", 1, withLogins)
		w.awaitTotal(0, us)
		w.cut("eu", "us")
		w.settle()
		w.principal(w.signIn("Ada"), eu, us)
	})
}

// Each principal is erased in a region in which the person has never signed in.
func TestAnErasureEndsALoginInAllRegionsAndTheirFiles(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked, inDirectory(t))
		tokens := map[string]string{erasedKey: w.signIn(erasedKey)}
		w.principal(tokens[erasedKey], eu)
		w.link(eu)
		us := w.start("us", 1, withLogins, inDirectory(t))
		w.settle()
		tokens[erasedText] = w.signIn(erasedText)
		w.principal(w.signIn(keptText), eu)

		for name, token := range tokens {
			principal := w.principal(token, eu)
			open := eu.bareSession(principal)
			require.NotEmpty(t, eu.filesWith(name))
			require.True(t, must(us.eraseLogins(principal)).Regions.Global)
			require.Error(t, open.Context().Err())

			for _, r := range []*region{eu, us} {
				require.Empty(t, r.filesWith(name), r.name)
				require.Empty(t, r.filesWith(principal), r.name)
			}

			require.Equal(t, "erased", w.principal(token, eu, us))

			token = w.signIn(name)
			again := w.principal(token, us)
			require.NotEqual(t, principal, again)

			time.Sleep(time.Second)
			must(eu.eraseLogins(principal)) // A repetition spares the new one.
			require.Equal(t, again, w.principal(token, eu, us))
		}

		require.NotEmpty(t, eu.filesWith(keptText))
	})
}

func TestAnErasureDuringACutWinsOverALoginOnTheOtherSide(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins)
		us := w.start("us", 3, withLogins)
		w.settle()
		old := w.signIn("Ada")
		erased := w.principal(old, eu)
		w.cut("eu", "us")
		_, err := eu.eraseLogins(erased)
		require.ErrorContains(t, err, "region us has not confirmed")
		later := w.signIn("Ada")
		again := w.principal(later, eu)
		require.Equal(t, erased, w.principal(old, us))
		open := us.bareSession(erased)

		w.heal()
		w.awaitEnd(open)
		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Equal(t, "erased", w.principal(old, us))
		require.Equal(t, again, w.principal(later, us))

		must(us.eraseLogins(again))
		require.NotContains(t, []string{erased, again, "erased"}, w.principal(w.signIn("Ada"), eu, us))
	})
}

func TestADeletedAccountLeavesEachRegionThatDeletesIt(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		accounts := func(c *silo.Config) { c.Accounts.Kinds = []string{"comments", "copies"} }
		eu := w.start("eu", 1, withLogins, accounts, inDirectory(t))
		us := w.start("us", 1, withLogins, accounts, inDirectory(t))
		w.settle()
		token := w.signIn(erasedKey)
		gone := w.principal(token, eu, us)
		const local = keptText
		require.NoError(t, Comments.At(eu, gone).Add(w.ctx, erasedText))
		require.NoError(t, Copies.At(us, gone).Add(w.ctx, local))
		w.settle()
		require.NotEmpty(t, us.filesWith(erasedText))

		w.cut("eu", "us")
		err := must(eu.operator.Data(w.ctx)).DeleteAccount(w.ctx, gone)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.ErrorContains(t, err, "region us has not confirmed")
		w.heal()
		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Equal(t, "erased", w.principal(token, eu, us))
		for _, r := range []*region{eu, us} {
			require.Empty(t, slices.Concat(r.filesWith(erasedKey), r.filesWith(erasedText)), r.name)
		}
		require.NotEmpty(t, us.filesWith(local))

		// The deletion in the second region spares the account that the person has made meanwhile.
		token = w.signIn(erasedKey)
		again := w.principal(token, us, eu)
		require.NoError(t, must(us.operator.Data(w.ctx)).DeleteAccount(w.ctx, gone))
		require.Empty(t, us.filesWith(local))
		require.Equal(t, again, w.principal(token, eu, us))
		eu.awaitHealth()
		us.awaitHealth()
	})
}

func TestAnErasureBeforeTheFirstContactSaysThatItIsLocal(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins)
		w.settle()
		token := w.signIn("Ada")
		erased := w.principal(token, eu)
		_, err := eu.eraseLogins(erased)
		require.ErrorContains(t, err, "erased only in this region")
		require.Equal(t, "erased", w.principal(token, eu))
		again := w.principal(w.signIn("Ada"), eu)
		require.NotEqual(t, erased, again)

		us := w.start("us", 1, withLogins)
		w.settle()
		require.Equal(t, again, w.principal(w.signIn("Ada"), us))
	})
}

// The principal is random, so nothing leads from it to the person once it is erased.
func TestAnErasureBeforeTheFirstContactRefusesOldTokensInAllRegions(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked)
		token := w.signIn("Ada")
		erased := w.principal(token, eu)

		w.link(eu)
		w.settle()
		_, err := eu.eraseLogins(erased)
		require.ErrorContains(t, err, "erased only in this region")

		us := w.start("us", 1, withLogins)
		w.settle()
		must(eu.eraseLogins(erased))

		require.Equal(t, "erased", w.principal(token, eu, us))
		require.NotContains(t, []string{erased, "erased"}, w.principal(w.signIn("Ada"), us))
	})
}

func TestAnAccountWithASecondPrincipalHoldsUpNoOther(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		accounts := func(c *silo.Config) { c.Accounts = silo.Accounts{Kinds: []string{"comments"}, Every: time.Second} }
		eu := w.start("eu", 1, withLogins, accounts)
		w.settle()

		ada := w.principal(w.signIn("Ada"), eu)
		bob := w.principal(w.signIn("Bob"), eu)
		require.NoError(t, grains.DeleteAccount(w.ctx, eu.silos[0], ada))
		require.NoError(t, grains.DeleteAccount(w.ctx, eu.silos[0], bob))
		again := w.principal(w.signIn("Ada"), eu)

		w.start("us", 1, withLogins, accounts)
		w.settle()

		data := must(eu.operator.Data(w.ctx))
		waiting := must(data.DeletedAccounts(w.ctx))
		require.Len(t, waiting.Accounts, 1)
		require.Contains(t, waiting.Accounts[0].Obstacle, "also has the principal "+again)

		require.NoError(t, grains.DeleteAccount(w.ctx, eu.silos[0], again))
		w.settle()
		require.Zero(t, must(data.DeletedAccounts(w.ctx)).Count)
	})
}

func TestASignInDuringABatchHoldsUpNoOtherAccount(t *testing.T) {
	faults.Need(t)

	simulatedAlone(t, "eu us", func(t *testing.T, world *world) {
		w := &people{world: world, provider: must(logintest.New(logintest.Config{Issuer: issuer}))}
		accounts := func(c *silo.Config) { c.Accounts = silo.Accounts{Kinds: []string{"comments"}, Every: time.Minute} }
		eu := w.start("eu", 1, withLogins, accounts)
		w.settle()

		ada := w.principal(w.signIn("Ada"), eu)
		bob := w.principal(w.signIn("Bob"), eu)
		require.NoError(t, grains.DeleteAccount(w.ctx, eu.silos[0], ada))
		require.NoError(t, grains.DeleteAccount(w.ctx, eu.silos[0], bob))
		w.start("us", 1, withLogins, accounts)

		// Each attempt stops after its check of the aliases, until the test lets it continue.
		checked := make(chan chan struct{})
		defer faults.WatchPoints(nil)
		faults.WatchPoints(func(point string, _ bool) {
			if point == "erasure/aliases-checked" {
				resume := make(chan struct{})
				checked <- resume
				<-resume
			}
		})

		resume := <-checked
		again := w.principal(w.signIn("Ada"), eu)
		w.settle()
		close(resume)

		resume = <-checked
		faults.WatchPoints(nil)
		defer close(resume)

		waiting := must(must(eu.operator.Data(w.ctx)).DeletedAccounts(w.ctx))
		require.Len(t, waiting.Accounts, 1, "the first attempt has erased Bob's account")
		require.Equal(t, ada, waiting.Accounts[0].Principal)
		require.Contains(t, waiting.Accounts[0].Obstacle, again+". Delete that account too")
	})
}

func TestARestoredRegionGetsLaterLoginsAndErasuresBack(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins)
		us := w.start("us", 1, withLogins)
		w.settle()
		token := w.signIn("Ada")
		erased := w.principal(token, eu)
		backup, dir := t.TempDir(), t.TempDir()
		must(eu.operator.Backup(w.ctx, backup, cluster.BackupOptions{}))
		bob := w.principal(w.signIn("Bob"), eu)
		must(eu.eraseLogins(erased))
		eu.destroy()

		must(cluster.RestoreBackup(backup, dir))
		eu = w.start("eu", 1, withLogins, func(c *silo.Config) {
			c.Join = ""
			c.DataDir = dir
			c.Memory = nil
		})

		w.settle()
		require.Empty(t, eu.filesWith(erased))
		require.Equal(t, "erased", w.principal(token, eu, us))
		require.Equal(t, bob, w.principal(w.signIn("Bob"), eu, us))
	})
}

func TestRevokeReachesARegionWhoseDashboardNobodyHasVisited(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		withStaff := func(c *silo.Config) {
			c.Live.Staff = &silo.Staff{Readers: []string{"role:support"}, Domains: []string{"*"}}
		}
		eu := w.start("eu", 1, withLogins, withStaff)
		us := w.start("us", 1, withLogins, withStaff)
		w.settle()
		dashboard := us.silos[0].StaffHandler(w.loginAt(us.silos[0]))
		status := func(token string) int {
			answer := httptest.NewRecorder()
			dashboard.ServeHTTP(answer, bearing(token, "/api/kinds"))
			return answer.Code
		}

		token := w.signIn("Rita", "support")
		require.NoError(t, eu.silos[0].Revoke(w.ctx, w.principal(token, eu)))
		w.settle()

		require.Equal(t, http.StatusUnauthorized, status(token))
		require.Equal(t, http.StatusOK, status(w.signIn("Rita", "support")))
	})
}

func TestAllRegionsReportTheSameTimeOfAnErasure(t *testing.T) {
	withPeople(t, "eu us asia", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins)
		us := w.start("us", 1, withLogins)
		asia := w.start("asia", 1, withLogins)
		w.settle()
		token := w.signIn("Ada")
		erasureIn := func(r *region) string {
			answer := httptest.NewRecorder()
			w.loginAt(r.silos[0]).ServeHTTP(answer, bearing(token, "/login/erasure"))
			require.Equal(t, http.StatusOK, answer.Code)
			return answer.Body.String()
		}
		principal := w.principal(token, eu, us) // She has never been to asia.
		require.JSONEq(t, `{"at":0}`, erasureIn(asia))

		must(eu.eraseLogins(principal))
		w.settle()

		require.NotContains(t, erasureIn(eu), `"at":0`)
		require.Equal(t, erasureIn(eu), erasureIn(us))
		require.Equal(t, erasureIn(eu), erasureIn(asia))
	})
}

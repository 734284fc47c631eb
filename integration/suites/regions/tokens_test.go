package regions

import (
	"context"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
)

const sessionHeader = "Martinelli-Session"

// tokenOf posts a change of the tags, and returns the token of the answer.
func (r *region) tokenOf(i int, change, token string) string {
	answer := r.request(i, http.MethodPost, "/variables/tags", change, sessionHeader, token)
	require.Equal(r.w.t, http.StatusNoContent, answer.Code, answer.Body)
	return answer.Header().Get(sessionHeader)
}

func (r *region) requireRefused(token string, status int, name string) {
	answer := r.request(0, http.MethodGet, "/variables/visits", "", sessionHeader, token)
	require.Equal(r.w.t, status, answer.Code, answer.Body)
	require.Contains(r.w.t, answer.Body.String(), `"name":"`+name+`"`)
	require.Equal(r.w.t, name == "Behind", answer.Header().Get("Retry-After") != "")
}

// One silo gets the ledger's entries late. A grain there would read that silo's replica.
func TestATokenWaitsForAllSilos(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		leader := us.leader()
		late := us.silos[(leader+1)%3]
		us.network.Messages.Tamper(func(_, to string, s actor.Service) (bool, time.Duration) {
			if to == late.Addr() && s != link.ServiceVariables {
				return false, 200 * time.Millisecond
			}
			return false, 0
		})

		token := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		require.Equal(t, http.StatusOK, us.request(leader, http.MethodGet, "/variables/visits", "", sessionHeader, token).Code)
		require.Equal(t, []string{"x"}, sorted(Tags.On(late).All(w.ctx)))

		us.tokenOf(leader, `{"remove": ["x", "y"]}`, eu.tokenOf(0, `{"add": ["y"]}`, token))
		w.eventually("both are removed", func() bool { return len(sorted(Tags.On(eu).All(w.ctx))) == 0 })
		us.network.Messages.Tamper(nil)
		time.Sleep(time.Second) // for the messages that are delayed
	})
}

func TestKeysWaitForASession(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		us.comment("first", 1)
		w.awaitTotal(1, eu)
		w.locked(func() { w.delay = 300 * time.Millisecond })

		for i, p := range []variable.Place{us, us.silos[0], us.page(1)} {
			ctx := variable.WithSession(w.ctx, new(variable.Session))
			wine := strings.Repeat("w", i+1)
			require.NoError(t, Comments.At(eu, wine).Add(ctx, "fine"))

			var keys []string
			for key, err := range Comments.Keys(ctx, p) {
				keys = append(keys, must(key, err))
			}

			require.Contains(t, keys, wine)
		}
	})
}

func TestATokenWhoseWritesAreLost(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		arrived := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		us.tokenOf(0, `{"add": ["y"]}`, arrived)
		w.cut("eu", "us")
		lost := eu.tokenOf(0, `{"add": ["z"]}`, arrived)
		us.requireRefused(lost, http.StatusServiceUnavailable, "Behind")

		require.NoError(t, us.operator.RemoveRegion(w.ctx, "eu"))
		us.requireRefused(lost, http.StatusGone, "SessionLost")
		_, err := Total.On(us).Value(variable.WithSession(w.ctx, must(variable.ResumeSession(lost))))
		require.ErrorIs(t, err, variable.ErrSessionLost)

		hurried, cancel := context.WithTimeout(w.ctx, 50*time.Millisecond)
		defer cancel()
		_, err = Total.On(us.silos[0]).Value(variable.WithSession(hurried, must(variable.ResumeSession(lost))))
		require.ErrorIs(t, err, variable.ErrSessionLost, "with a short deadline")

		us.tokenOf(0, `{"add": ["z"]}`, arrived)
	})
}

// The followers get the ledger's entries late, so they still list the token's region as removed.
func TestATokenIsNotLostOnceItsRegionIsLinkedAgain(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		w.cut("eu", "us")
		token := eu.tokenOf(0, `{"add": ["x"]}`, "new")

		for _, offset := range []int{1, 2} {
			late := (us.leader() + offset) % 3
			read := func() int {
				return us.request(late, http.MethodGet, "/variables/visits", "", sessionHeader, token).Code
			}

			require.NoError(t, us.operator.RemoveRegion(w.ctx, "eu"))
			require.Equal(t, http.StatusGone, read())

			us.network.Messages.Tamper(func(_, to string, s actor.Service) (bool, time.Duration) {
				if to == us.silos[late].Addr() && s != link.ServiceVariables {
					return false, 200 * time.Millisecond
				}
				return false, 0
			})

			require.NoError(t, us.operator.RelinkRegion(w.ctx, "eu"))
			require.Equal(t, http.StatusServiceUnavailable, read())

			us.network.Messages.Tamper(nil)
			time.Sleep(time.Second) // for the messages that are delayed
		}

		w.heal()
		w.eventually("the token works", func() bool {
			return us.request(0, http.MethodGet, "/variables/visits", "", sessionHeader, token).Code == http.StatusOK
		})
	})
}

// The last report from asia says that it has removed eu. But the token has a write that asia has made since.
func TestATokenIsNotLostBecauseOfAnOlderReport(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		us := w.start("us", 1)
		asia := w.start("asia", 1)
		eu.comment("first", 1)
		w.awaitTotal(1, us, asia)

		require.NoError(t, us.operator.RemoveRegion(w.ctx, "eu"))
		require.NoError(t, asia.operator.RemoveRegion(w.ctx, "eu"))
		inEurope := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		read := func(r *region, token string) int {
			return r.request(0, http.MethodGet, "/variables/visits", "", sessionHeader, token).Code
		}
		w.eventually("us has the report from asia", func() bool { return read(us, inEurope) == http.StatusGone })

		w.cut("us", "asia")
		require.NoError(t, asia.operator.RelinkRegion(w.ctx, "eu"))
		w.eventually("asia has the write", func() bool { return read(asia, inEurope) == http.StatusOK })

		inAsia := asia.tokenOf(0, `{"add": ["y"]}`, inEurope)
		us.requireRefused(inAsia, http.StatusServiceUnavailable, "Behind")

		w.heal()
		w.eventually("the token works", func() bool { return read(us, inAsia) == http.StatusOK })
	})
}

func TestEachRequestThatMayHaveWrittenGetsAToken(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		answer := eu.request(0, http.MethodPost, "/grains/regions.Author/ada/TagAndFail", `{"tag": "x"}`, sessionHeader, "new")
		require.Equal(t, http.StatusUnprocessableEntity, answer.Code, answer.Body)

		token := answer.Header().Get(sessionHeader)
		require.NotContains(t, []string{"", "new"}, token)
		require.JSONEq(t, `["x"]`, us.request(0, http.MethodGet, "/variables/tags", "", sessionHeader, token).Body.String())

		// The ledger's leader does not answer the silo that is asked.
		asked := (eu.leader() + 1) % 3
		eu.network.Messages.Tamper(func(from, _ string, s actor.Service) (bool, time.Duration) {
			return from == eu.configs[asked].Advertise && s == link.ServicePropose, 0
		})
		answer = eu.request(asked, http.MethodPost, "/variables/visits", `{"increment": 1}`, sessionHeader, "new")
		require.Equal(t, http.StatusNoContent, answer.Code, answer.Body)

		us.requireRefused(answer.Header().Get(sessionHeader), http.StatusGone, "SessionLost")
	})
}

func TestATokenOfWritesThatARestoreHasLost(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		us := w.start("us", 3)
		asia := w.start("asia", 1)
		eu.comment("first", 1)
		w.awaitTotal(1, us, asia)
		backup := eu.backedUp(cluster.BackupOptions{})
		w.cut("eu", "us")
		w.cut("asia", "us")
		inAsia := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		asia.tokenOf(0, `{"add": ["y"]}`, inAsia)
		w.cut("eu", "asia")
		lost := eu.tokenOf(0, `{"add": ["z"]}`, inAsia)
		eu.destroy()
		w.heal()
		w.cut("eu", "asia")
		w.cut("asia", "us")
		eu = w.start("eu", 1, backup)
		time.Sleep(30 * time.Second)

		for _, token := range []string{inAsia, lost} {
			eu.requireRefused(token, http.StatusServiceUnavailable, "Behind")
			us.requireRefused(token, http.StatusServiceUnavailable, "Behind")
		}

		w.heal()
		time.Sleep(30 * time.Second)

		for _, r := range []*region{eu, us, asia} {
			r.tokenOf(0, `{"add": ["y"]}`, inAsia)
			r.requireRefused(lost, http.StatusGone, "SessionLost")
			_, err := Total.On(r).Value(variable.WithSession(w.ctx, must(variable.ResumeSession(lost))))
			require.ErrorIs(t, err, variable.ErrSessionLost)
		}
	})
}

func TestATokenOfWritesThatACopyOfTheDisksLacks(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, inDirectory(t))
		old := t.TempDir()
		eu.comment("first", 1)
		eu.stop(0)
		require.NoError(t, os.CopyFS(old, os.DirFS(eu.configs[0].DataDir)))
		require.NoError(t, eu.startSilo(0))

		lost := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		require.NoError(t, eu.restart(0, func(c *silo.Config) { c.DataDir = old }))
		eu.requireRefused(lost, http.StatusGone, "SessionLost")
	})
}

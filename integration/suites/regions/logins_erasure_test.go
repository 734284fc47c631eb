package regions

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// beforeCall runs a function before the nth call of a method that the silos make.
func beforeCall(method string, nth int64, run func()) func(*silo.Config) {
	var calls atomic.Int64

	return func(c *silo.Config) {
		c.Outgoing = append(c.Outgoing, func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
			if call.Method == method && calls.Add(1) == nth {
				run()
			}
			return next(ctx)
		})
	}
}

// The erasing region cannot tell whose principal it erases.
func TestTheErasureOfAnUnpublishedPrincipalRefusesOldTokensInAllRegions(t *testing.T) {
	withPeople(t, "eu us asia", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked)
		token := w.signIn("Ada")
		erased := w.principal(token, eu)
		eu.kill(0)

		us := w.start("us", 1, withLogins)
		asia := w.start("asia", 1, withLogins)
		w.settle()
		_, err := us.eraseLogins(erased)
		require.ErrorContains(t, err, "region eu has yet to share")

		w.link(eu)
		w.settle()
		must(us.eraseLogins(erased))

		require.Equal(t, "erased", w.principal(token, eu, us, asia))
		require.NotContains(t, []string{erased, "erased"}, w.principal(w.signIn("Ada"), us, asia))
	})
}

func TestTheErasureOfAnUnpublishedPrincipalIsDueUntilAllRegionsHaveItsTime(t *testing.T) {
	withPeople(t, "eu us asia", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked)
		token := w.signIn("Ada")
		erased := w.principal(token, eu)
		eu.kill(0)

		us := w.start("us", 1, withLogins)
		asia := w.start("asia", 1, withLogins)
		w.settle()
		_, err := us.eraseLogins(erased)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.NotContains(t, us.erasuresDue(), "asia")

		w.cut("asia", "eu")
		w.cut("asia", "us")
		w.link(eu)
		w.settle()
		require.Equal(t, []string{"asia"}, us.erasuresDue())

		w.heal()
		w.eventually("asia has confirmed", func() bool { return len(us.erasuresDue()) == 0 })
		require.Equal(t, "erased", w.principal(token, asia))
	})
}

// The leader has published the times of unshared erasures before this one is stored.
func TestAnErasureDuringTheFirstContactRefusesOldTokensInAllRegions(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		us := w.start("us", 1, withLogins)
		eu := w.start("eu", 1, withLogins, unlinked, beforeCall("Drop", 1, func() {
			w.heal()
			time.Sleep(20 * time.Second)
		}))
		token := w.signIn("Ada")
		erased := w.principal(token, eu)

		w.cut("eu", "us")
		w.link(eu)
		time.Sleep(time.Second)

		var answers []string
		askUS := func(step string) {
			if step == "dropping dead letters and kept replies" { // The next step makes the leader publish the times again.
				time.Sleep(time.Second)
				answers = w.principals(token, us)
			}
		}
		keys := []cluster.EraseKey{{Kind: "login.User", Key: erased}}
		_, err := must(eu.operator.Data(w.ctx)).Erase(w.ctx, keys, cluster.EraseOptions{Progress: askUS})

		require.ErrorContains(t, err, "erased only in this region")
		require.Equal(t, []string{"erased"}, answers)
	})
}

// The login has got its offer before the erasure, and stores it when there was nothing to drop.
func TestAFirstLoginDuringAnErasureLeavesNoClaims(t *testing.T) {
	for _, erasing := range []string{"eu", "us"} {
		t.Run("erased in "+erasing, func(t *testing.T) {
			withPeople(t, "eu us", func(t *testing.T, w *people) {
				offered := make(chan struct{})
				eu := w.start("eu", 1, withLogins, inDirectory(t))
				us := w.start("us", 1, withLogins, inDirectory(t), beforeCall("Adopt", 2, func() {
					close(offered)
					time.Sleep(6 * time.Second)
				}))
				w.settle()
				token := w.signIn(erasedText)
				erased := w.principal(token, eu)

				refusal := make(chan error, 1)
				go func() {
					_, err := w.loginAt(us.silos[0]).Who(bearing(token, "/"))
					refusal <- err
				}()
				<-offered

				must(map[string]*region{"eu": eu, "us": us}[erasing].eraseLogins(erased))

				require.ErrorContains(t, <-refusal, "has been erased")
				require.Empty(t, slices.Concat(eu.filesWith(erasedText), us.filesWith(erasedText)))
			})
		})
	}
}

func TestARepeatedErasureLeavesOnePrincipalInAllRegions(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		eu := w.start("eu", 1, withLogins, unlinked)
		erased := w.principal(w.signIn("Ada"), eu)

		w.link(eu)
		w.settle()
		_, err := eu.eraseLogins(erased)
		require.ErrorContains(t, err, "erased only in this region")

		us := w.start("us", 1, withLogins)
		w.settle()
		must(eu.eraseLogins(erased))

		// The other region comes first, so it cannot learn the principal from the erasing one.
		require.NotContains(t, []string{erased, "erased"}, w.principal(w.signIn("Ada"), us, eu))
	})
}

package site

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/presence"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

func (w *world) enter(c variable.Place, key, name string) *presence.Member[web.Caret] {
	m, err := web.Carets.Enter(w.t.Context(), c, key)
	require.NoError(w.t, err)
	w.t.Cleanup(m.Leave)
	require.NoError(w.t, m.Set(web.Caret{Name: name}))
	return m
}

func namesOf(peers []presence.Peer[web.Caret], err error) string {
	if errors.Is(err, grains.ErrDenied) {
		return "denied"
	} else if err != nil {
		return err.Error()
	}

	var all []string
	for _, p := range peers {
		all = append(all, p.Principal+":"+p.Value.Name)
	}

	slices.Sort(all)
	return strings.Join(all, " ")
}

// sight returns what checks the others of a member, after a while.
func (w *world) sight(m *presence.Member[web.Caret]) func(after time.Duration, want string) {
	var last atomic.Value
	go func() {
		for peers, err := range m.Others(context.Background()) {
			last.Store(namesOf(peers, err))
		}
	}()

	return func(after time.Duration, want string) {
		w.t.Helper()
		time.Sleep(after)
		require.Equal(w.t, want, last.Load())
	}
}

func TestPresenceComesAndGoes(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		device := w.Device("ada")
		ada := w.enter(device, "k", "")
		server := w.enter(w.Silo(1), "k", "silo")
		client := w.enter(w, "k", "client")
		adaSees, clientSees := w.sight(ada), w.sight(client)
		adaSees(time.Second, ":client :silo")
		clientSees(20*time.Second, ":silo ada:")

		next, stop := iter.Pull2(client.Others(t.Context()))
		defer stop()
		slowly := func() string {
			peers, err, _ := next()
			return namesOf(peers, err)
		}
		require.Equal(t, ":silo ada:", slowly())
		for i := range 20 {
			require.NoError(t, ada.Set(web.Caret{Name: fmt.Sprint(i)}))
			clientSees(200*time.Millisecond, fmt.Sprint(":silo ada:", i))
		}
		require.Equal(t, ":silo ada:19", slowly())

		server.Leave()
		require.ErrorIs(t, server.Set(web.Caret{}), presence.ErrLeft)
		clientSees(time.Second, "ada:19")
		device.Disconnect()
		clientSees(16*time.Second, "")
		adaSees(0, "")
		require.Error(t, ada.Err())
		device.Connect()
		clientSees(2*time.Second, "ada:19")
		adaSees(0, ":client")
		require.Equal(t, "ada:19", slowly(), "the room has forgotten who left")
		ada.Hide()
		clientSees(time.Second, "")
		require.NoError(t, ada.Err())
	})
}

func TestPresenceOutlivesEachSilo(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		w.enter(w.Device("ada"), "k", "still")
		client := w.enter(w, "k", "")
		sees := w.sight(client)
		for i := range 3 {
			sees(6*time.Second, "ada:still")
			w.Kill(i)
			w.Settle()
			w.sight(client)(7*time.Second, "ada:still")
			w.Restart(i)
			w.Settle()
		}

		for i := range 3 {
			began := time.Now()
			require.NoError(t, w.Stop(t.Context(), i))
			require.Less(t, time.Since(began), 10*time.Second)

			sees(7*time.Second, "ada:still")
			w.Restart(i)
			w.Settle()
		}
	})
}

func TestPresenceByHTTPAndItsRules(t *testing.T) {
	simulate(t, graintest.Config{}, func(t *testing.T, w *world) {
		u := w.at(0)
		ada := w.enter(w.Device("ada"), "k", "forbidden")

		u.does(`
			POST /grains/carets/k/Show {"member": "m", "number": 2, "value": {"name": "new"}} => 204
			POST /grains/carets/k/Show {"member": "m", "number": 1, "value": {"name": "late"}} => 204
			POST /grains/carets/k/Hide {"member": "gone", "number": 2} => 204
			POST /grains/carets/k/Show {"member": "gone", "number": 1, "value": {"name": "late"}} => 204
			POST /grains/carets/k/Show {"member": "m", "number": 3, "value": {"name": "forbidden"}} => 403 Denied not-run
			POST /grains/carets/k/Show {"member": "m", "number": 3, "value": {"name": "` + strings.Repeat("x", 2046) + `"}} => 413 TooLarge run
			POST /grains/carets/other/Show {"member": "m", "number": 1, "value": {"name": "` + strings.Repeat("x", 2045) + `"}} => 204
			GET /grains/carets/k/Show?args={} => 405 MethodNotAllowed not-run
			POST /grains/carets/vault/Show ["m", 1, {}] => 403 Denied not-run
			POST /grains/carets/vault/Watch ["w", 0] => 403 Denied not-run`)

		u.as("eve").does(`POST /grains/carets/k/Hide {"member": "m", "number": 9} => 204`)
		w.sight(ada)(time.Second, "alice:new")
		require.ErrorIs(t, ada.Err(), grains.ErrDenied)
		require.ErrorIs(t, ada.Set(web.Caret{Name: strings.Repeat("x", 2046)}), grains.ErrTooLarge)
		require.Regexp(t,
			`^200 {"version":\d+,"whole":true,"peers":\[{"id":"\w+","principal":"alice","value":{"anchor":"","head":"","name":"new"}}\],"gone":\[\]}$`,
			u.ask(`POST /grains/carets/k/Watch ["w", 0]`).short)

		w.serve(0, silo.APIConfig{Serve: []string{"lobby"}}).does(`
			POST /grains/lobby/-/Show?key= ["m", 1, {}] => 204
			POST /grains/carets/k/Watch ["w", 0] => 404 NotFound not-run`)
	})
}

func TestPresenceIsClosedWithoutARule(t *testing.T) {
	simulate(t, graintest.Config{Grains: web.Grains(), Rules: []rules.Rule{rules.Read(web.Lobby, rules.Anybody)}}, func(t *testing.T, w *world) {
		w.sight(w.enter(w, "k", ""))(time.Second, "denied")
		w.at(0).does(`POST /grains/lobby/-/Show?key= ["m", 1, {}] => 403 Denied not-run`)
	})
}

func TestPresenceAsksTheHookOfReadsAgainAndAgain(t *testing.T) {
	var closed atomic.Bool
	simulate(t, graintest.Config{Grains: web.Grains(), AuthorizeRead: func(_ context.Context, r grains.Reading) error {
		if closed.Load() && r.Variable.String() == "carets/k" {
			return errors.New("closed")
		}
		return nil
	}}, func(t *testing.T, w *world) {
		sees := w.sight(w.enter(w.Device("ada"), "k", ""))
		sees(time.Second, "")
		closed.Store(true)
		sees(6*time.Second, "denied")
	})
}

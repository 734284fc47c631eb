package dashboard

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file has the events in the life of a cluster for which command life does not use the dashboard.

func TestTheLogHasTheEntryAndTheOutcomeOfAChange(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		const ticket = `{"kind":"tickets","key":"ada","is":"entry","tag":"none","value":{"key":"77","value":{"title":"a secret"}}}`
		r.post("put", ticket)
		r.expect(http.StatusConflict, "put", ticket)
		r.post("put", `{"kind":"labels","key":"","is":"entry","tag":"none","value":{"value":"urgent"}}`)
		r.expect(http.StatusBadRequest, "put", `{"kind":"tickets","key":"ada","is":"entry","tag":"none","value":{"value":"a secret"}}`)
		r.expect(http.StatusUnprocessableEntity, "call", call("ada", "Credit", `{"cents":-1}`))

		for _, line := range []string{
			`action=put kind=tickets key=ada .* entry="\\"77\\"" was=none outcome=done`,
			`action=put kind=tickets key=ada .* entry="\\"77\\"" was=none outcome=conflict`,
			`action=put kind=labels .* entry="\\"urgent\\"" was=none outcome=done`,
			`action=put kind=tickets .* outcome=refused`,
			`action=call .* method=Credit outcome=failed`,
		} {
			require.Regexp(t, line, r.logged())
		}

		require.NotContains(t, r.logged(), "a secret")
	})
}

func TestAMethodThatHangsHoldsUpOnlyItsGrain(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		var calls sync.WaitGroup
		began := time.Now()

		for i := range 6 { // Some are on the dashboard's own silo.
			calls.Go(func() {
				w := r.send("call", call(fmt.Sprint(i), "Rename", fmt.Sprintf(`{"name":%q}`, Stubborn)))
				assert.Equal(t, http.StatusGatewayTimeout, w.Code, w.Body)
			})
		}

		time.Sleep(time.Second)
		r.post("call", call("ada", "Rename", `{"name":"Ada"}`))
		require.Contains(t, r.text("rows?kind=Customer&state=name"), "Ada")
		require.Less(t, time.Since(began), 2*time.Second)

		calls.Wait()
		require.InDelta(t, 30, time.Since(began).Seconds(), 1)
		require.Len(t, regexp.MustCompile(`method=Rename outcome=unknown`).FindAllString(r.logged(), -1), 6)

		for i := range 6 {
			calls.Go(func() {
				w := r.send("put", fmt.Sprintf(`{"kind":"helpdesk.Customer","key":"%d","state":"name","tag":"none","value":"edited"}`, i))
				assert.Contains(t, []int{http.StatusServiceUnavailable, http.StatusGatewayTimeout}, w.Code, w.Body)
			})
		}

		calls.Wait()
		require.InDelta(t, 60, time.Since(began).Seconds(), 2)
		time.Sleep(2 * time.Minute)
		require.NotContains(t, r.text("rows?kind=Customer&state=name"), "edited", "an edit that has timed out is not made later")
	})
}

func TestInputOverTheLimitsIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const maxKey, maxMessage = 100, 64 << 10
		r := start(t, 3, func(_ int, c *silo.Config) {
			c.MaxKey = maxKey
			c.MaxMessage = maxMessage
		})

		changes := map[string]struct{ path, body string }{
			"state":    {"put", `{"kind":"helpdesk.Customer","key":%q,"state":"name","tag":"none","value":%q}`},
			"register": {"put", `{"kind":"mottos","key":%q,"tag":"none","value":%q}`},
			"entry":    {"put", `{"kind":"tickets","key":%q,"is":"entry","tag":"none","value":{"key":"1","value":{"title":%q}}}`},
			"call":     {"call", `{"kind":"helpdesk.Customer","key":%q,"method":"Rename","args":{"name":%q}}`},
			"saga":     {"run", `{"kind":"saga:refund","key":%q,"action":"start","data":{"account":%q}}`},
		}

		for name, c := range changes {
			for i := range 4 { // The keys are on several silos.
				send := func(key, value int) int {
					return r.send(c.path, fmt.Sprintf(c.body, fmt.Sprint(name, i, strings.Repeat("k", key))[:key], strings.Repeat("v", value))).Code
				}
				assert.Equal(t, http.StatusOK, send(maxKey, maxMessage/2), "%s within the limits", name)

				if name != "register" && name != "entry" { // MaxKey is for grains. Variables have a fixed limit.
					assert.Equal(t, http.StatusBadRequest, send(maxKey+1, 1), "%s with a long key", name)
				}

				assert.Equal(t, http.StatusBadRequest, send(1<<17, 1), "%s with a very long key", name)
				assert.Equal(t, http.StatusBadRequest, send(20, 2*maxMessage), "%s with a large value", name)
			}
		}

		require.Contains(t, r.expect(http.StatusBadRequest, "call", call("ada", "Rename", strings.Repeat(" ", 16<<20)+"{}")), "too large")
		require.NotContains(t, r.logged(), strings.Repeat("k", 2000))
	})
}

func TestSilosThatAreDeadOrKeepNoActivity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, 4, func(i int, c *silo.Config) {
			if i == 2 { // It reports no activity.
				c.Live = silo.Live{}
			}
		})
		for i := range 12 {
			require.NoError(t, GetCustomer(r, fmt.Sprint(i)).Rename(r.ctx, "Ada"))
		}
		r.network.Pause("silo-3:7000")

		t.Log("a reader that comes later shares the wait for the silent silo")
		var readers sync.WaitGroup
		began := time.Now()
		for i := range 1000 {
			readers.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				assert.Regexp(t, `"silo-2:7000","reason":"it lacks.*"silo-3:7000","reason":"it does not answer"`, r.send("history", "").Body.String())
			})
		}
		readers.Wait()
		require.Equal(t, 2*time.Second, time.Since(began))

		r.network.Kill("silo-3:7000")
		r.network.Resume("silo-3:7000") // Its queues would outlast the test.
		if w := r.send("rows?kind=Customer&state=name", ""); w.Code != http.StatusServiceUnavailable {
			require.Equal(t, 12, strings.Count(w.Body.String(), `"Ada"`), "a page is whole, or an error")
		}
		time.Sleep(time.Minute)
		rows := get[table](r, "rows?kind=Customer&state=name").Rows
		require.Len(t, rows, 12)
		for _, row := range rows {
			r.post("put", edited(row, `"Grace"`))
			require.Equal(t, "Grace", must(GetCustomer(r, row.Key).Name(r.ctx)))
		}
	})
}

func TestAThousandReadersSeeAChange(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		var readers sync.WaitGroup
		for _, kind := range []string{"labels", "long"} {
			next := "entries?kind=" + kind + "&after=" + get[table](r, "entries?kind="+kind).Position
			for range 500 {
				readers.Go(func() { assert.Contains(t, r.send(next, "").Body.String(), "urgent") })
			}
		}

		time.Sleep(time.Second)
		began := time.Now()
		require.NoError(t, Labels.On(r.silos[1]).Add(r.ctx, "urgent"))
		readers.Wait()
		require.Less(t, time.Since(began), 2*time.Second)
	})
}

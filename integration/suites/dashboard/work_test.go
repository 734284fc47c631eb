package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func call(key, method, args string) string {
	return fmt.Sprintf(`{"kind":"helpdesk.Customer","key":%q,"method":%q,"args":%s}`, key, method, args)
}

func TestCallsReachGrainsOnAllSilos(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		require.Contains(t, r.text("kinds"), `{"name":"Credit","args":{"columns":[{"path":["cents"],"type":"integer"}],"zero":{"cents":0}}}`)
		for i := range 12 {
			key := fmt.Sprint(i)
			require.JSONEq(t, `{"result":7}`, r.post("call", call(key, "Credit", `{"cents":7}`)))
			require.JSONEq(t, `{"result":null}`, r.post("call", call(key, "Rename", `{"name":"Ada"}`)), "no rule applies")
			require.JSONEq(t, `{"result":"Ada"}`, r.post("call", call(key, "Name", `{}`)))
			require.JSONEq(t, `{"result":[1,2]}`, r.post("call", call(key, "Count", `{"upTo":2}`)))
			require.Contains(t, r.post("call", call(key, "Count", `{"upTo":1000000}`)), `,100],"isCut":true`)
			require.Contains(t, r.expect(http.StatusUnprocessableEntity, "call", call(key, "Credit", `{"cents":-1}`)), "must be positive")
			require.Contains(t, r.expect(http.StatusUnprocessableEntity, "call", call(key, "Panic", `{}`)), "on fire")
		}

		require.Contains(t, r.expect(http.StatusBadRequest, "call", call("ada", "Credit", `{"cents":1.5}`)), "cents")
		r.expect(http.StatusBadRequest, "call", call("ada", "Remind", `{}`))
	})
}

func TestAPausedRunIsRepaired(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		order := func(id, action, more string) string {
			return fmt.Sprintf(`{"kind":"saga:refund","key":%q,"action":%q%s}`, id, action, more)
		}

		type run struct {
			Status struct{ Paused bool }
			Steps  []string
			Record struct{ Tag string }
		}

		repair := func(id, data string) string {
			return order(id, "repair", fmt.Sprintf(`,"data":%s,"tag":%q`, data, get[run](r, "run?kind=saga:refund&key="+id).Record.Tag))
		}

		for _, id := range []string{"a", "b", "c", "d"} {
			r.post("run", order(id, "start", `,"data":{"account":""}`))
		}

		require.Contains(t, r.expect(http.StatusBadRequest, "run", order("a", "start", `,"data":{"account":"x"}`)), "exists already")
		time.Sleep(time.Minute)
		require.Equal(t, 4, get[struct{ Total int }](r, "runs?kind=saga:refund&which=stuck").Total)

		paused := get[run](r, "run?kind=saga:refund&key=a")
		require.True(t, paused.Status.Paused)
		require.Equal(t, []string{"pay", "confirmed"}, paused.Steps)

		for _, id := range []string{"a", "b", "c"} {
			require.Contains(t, r.expect(http.StatusBadRequest, "run", repair(id, `{}`)), "account")
			stale := repair(id, `{"account":"stale"}`)
			require.NoError(t, Refund.At(r, id).Repair(r.ctx, Payout{"of a colleague"}))
			r.expect(http.StatusConflict, "run", stale)
			require.NoError(t, Refund.At(r, id).Repair(r.ctx, Payout{}))
			current := repair(id, `{"account":"DE1"}`)
			r.post("run", order(id, "resume", ""))
			time.Sleep(time.Minute) // A failed retry is no conflict.
			r.post("run", current)
			r.post("run", order(id, "signal", `,"signals":{"confirmed":true}`))
			require.Equal(t, Payout{"DE1"}, must(Refund.At(r, id).Wait(r.ctx)))
		}

		r.expect(http.StatusBadRequest, "run", repair("a", `{"account":"late"}`))
		r.post("run", order("d", "cancel", ""))
		_, err := Refund.At(r, "d").Wait(r.ctx)
		require.ErrorAs(t, err, new(*txn.Failure))
	})
}

func TestDelayedCallsAndGrainsThatAreAlwaysActive(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		require.NoError(t, GetCustomer(grains.Delayed(r, "welcome", time.Now().Add(time.Hour)), "ada").Mail(r.ctx))
		require.NoError(t, grains.SetAlwaysActive(r.ctx, GetCustomer(r, "ada")))

		rows := map[string][]cluster.Record{}
		for _, g := range get[[]struct{ Kind, List, Is string }](r, "reminders") {
			rows[g.Is] = get[table](r, "reminders?kind="+g.Kind+"&list="+url.QueryEscape(g.List)).Rows
		}
		require.Len(t, rows["delayed call"], 1)
		require.Contains(t, string(rows["delayed call"][0].Value), `"name":"welcome"`)
		require.Len(t, rows["always active"], 1)

		r.post("cancel-reminder", edited(rows["always active"][0], ""))
		require.Len(t, must(grains.Reminders(r.ctx, GetCustomer(r, "ada"))), 1)
	})
}

func TestRemindersAndDeadLetters(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		for i := range 60 {
			require.NoError(t, SetCustomerRemind(r.ctx, GetCustomer(r, fmt.Sprint(i)), grains.In(time.Hour)))
		}

		type group struct {
			Kind, List, Method string
			Count              int
		}

		g := get[[]group](r, "reminders")[0]
		require.Equal(t, group{"helpdesk.Customer", g.List, "Remind", 60}, g)
		list := "reminders?kind=" + g.Kind + "&list=" + url.QueryEscape(g.List)
		first := get[table](r, list)
		require.Len(t, first.Rows, 50)
		require.Len(t, get[table](r, list+"&after="+url.QueryEscape(first.Next)).Rows, 10)

		r.post("cancel-reminder", edited(first.Rows[0], ""))
		require.Empty(t, must(grains.Reminders(r.ctx, GetCustomer(r, first.Rows[0].Key))))

		r.post("call", call("ada", "Mail", `{}`))
		time.Sleep(time.Minute)
		letter := get[cluster.DeadLetterPage](r, "letters").Letters[0]
		require.Contains(t, letter.Error, "has no name")
		require.NoError(t, GetCustomer(r, "ada").Rename(r.ctx, "Ada"))
		retry := fmt.Sprintf(`{"action":"retry","id":%q}`, letter.ID)
		r.post("letters", retry)
		time.Sleep(time.Minute)
		require.Empty(t, get[cluster.DeadLetterPage](r, "letters").Letters)

		r.expect(http.StatusBadRequest, "letters", retry)
	})
}

package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

func TestASignalIsSentForItsOwnRound(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		r.post("run", `{"kind":"saga:review","key":"a","action":"start","data":{}}`)
		for _, signal := range []string{`"judged":false`, `"judged":false`, `"published":true`, `"judged":true`} {
			time.Sleep(time.Second)
			r.post("run", `{"kind":"saga:review","key":"a","action":"signal","signals":{`+signal+`}}`)
		}

		ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
		defer cancel()

		require.Equal(t, Draft{IsApproved: true}, must(Review.At(r, "a").Wait(ctx)))
	})
}

func TestOneWayCallsAndEndlessIterators(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		for i := range 6 {
			key := fmt.Sprint(i)
			require.JSONEq(t, `{"result":null}`, r.post("call", call(key, "Nickname", `{"name":"Ada"}`)))
			time.Sleep(time.Second)
			require.JSONEq(t, `{"result":["Ada"],"isCut":true}`, r.post("call", call(key, "Names", `{}`)))
		}
	})
}

func TestAMapThatTheBuildLacksIsShownWhole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, 3, func(i int, c *silo.Config) {
			c.Rules = nil
			if i == 0 {
				c.Grains = slices.DeleteFunc(c.Grains, func(k grains.Kind) bool { return k.Name() == "tickets" })
			}
		})
		require.NoError(t, Tickets.At(r.silos[1], "ada").Set(r.ctx, "1", Ticket{Title: "printer"}))

		time.Sleep(time.Second)
		require.Contains(t, r.text("csv?kind=tickets"), "printer")
		require.Contains(t, r.text("rows?kind=tickets"), "printer")
		require.Contains(t, r.text("kinds"), `"lattice":"Map","states"`)
	})
}

func TestGroupsOfAnOrderedView(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		require.NoError(t, Labels.On(r).Add(r.ctx, "bug", "=A1", "question"))
		time.Sleep(5 * time.Second)
		require.Equal(t, 3, get[table](r, "entries?kind=by-length").Total)
		require.Equal(t, 2, get[table](r, "entries?kind=by-length&key=3").Total)
		require.Equal(t, "\ufeffvalue\n'=A1\nbug\n", r.text("csv?kind=by-length&key=3"))
		require.Contains(t, r.text("csv?kind=by-length"), "\n8,question\n")
	})
}

// Other dashboards have had each of these bugs.
func TestOddKeysLargeNumbersAndTimeZones(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		const key = "a/b (c):'d' #e+f%20;"
		r.post("run", fmt.Sprintf(`{"kind":"saga:review","key":%q,"action":"start","data":{}}`, key))
		require.Contains(t, r.text("run?kind=saga:review&key="+url.QueryEscape(key)), `"step":"judged"`)

		r.post("put", fmt.Sprintf(`{"kind":"tickets","key":%q,"is":"entry","tag":"none","value":{"key":"1","value":`+
			`{"title":"","cost":{"cents":"9007199254740993"},"due":"2026-03-29T02:30:00.000000001+02:00","tags":null}}}`, key))
		time.Sleep(time.Second)
		row := get[table](r, "entries?kind=tickets&key="+url.QueryEscape(key)).Rows[0]
		require.Contains(t, string(row.Value), `{"cents":"9007199254740993"},"due":"2026-03-29T00:30:00.000000001Z"`)
		require.Contains(t, r.text("csv?kind=tickets&key="+url.QueryEscape(key)), ",'9007199254740993,2026-03-29T00:30:00.000000001Z,")
		r.post("remove", edited(row, ""))
	})
}

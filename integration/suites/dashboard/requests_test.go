package dashboard

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

type logged struct{ Via, Op, Kind, Key, Method, Principal, Result, Error, Rules string }

func (r *rig) requests(query string) []logged {
	return get[struct{ Requests []logged }](r, "requests?"+query).Requests
}

func TestADenialNamesItsRule(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		ask := apiOf(r.silos[1])
		for i := range 9 { // The rules run at the silo of each grain.
			key := fmt.Sprintf("owner%dx", i)
			require.Equal(t, http.StatusOK, ask(key, "/grains/helpdesk.Customer/"+key+"/Credit", `{"cents":987654}`).Code)
			time.Sleep(time.Second)
			require.Equal(t, http.StatusForbidden, ask("eve", "/grains/helpdesk.Customer/"+key+"/name", `{}`).Code)
			found := r.requests("search=" + key)
			require.Len(t, found, 2)
			require.Equal(t, logged{Via: "HTTP", Op: "call", Kind: "helpdesk.Customer", Key: key, Method: "Credit", Principal: key, Result: "OK"}, found[1])
			require.Equal(t, []string{"HTTP", "eve", "Name", "Denied"}, []string{found[0].Via, found[0].Principal, found[0].Method, found[0].Result})
			require.Regexp(t, `^Refused by rules.Call at dashboard/app.go:\d+\.$`, found[0].Rules)
		}
		require.NotContains(t, r.text("requests"), "987654")
		ask("ada", "/grains/helpdesk.Customer/ada/Rename", `{"name":"Ada"}`)
		require.Equal(t, "No rule exists for calling Rename of helpdesk.Customer.", r.requests("search=rename")[0].Rules)

		id := regexp.MustCompile(`see (\w+) in`).FindStringSubmatch(ask("ada", "/grains/helpdesk.Customer/ada/Panic", `{}`).Body.String())[1]
		require.Contains(t, fmt.Sprint(r.requests("search="+id)), "the printer is on fire")

		for range 1100 {
			ask("bob", "/grains/helpdesk.Customer/bob/Name", `{}`)
		}
		require.Len(t, r.requests(""), 200)
		require.Len(t, r.requests("failed&search=eve"), 9, "successes push no failure out")
	})
}

func TestTheChangesOfDevicesAreLogged(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		dial := func(context.Context, string) (session.Conn, error) { return r.silos[2].EdgePipe("ada"), nil }
		device := must(edge.Open(r.ctx, edge.Config{Sync: "wss://silo/edge", Grains: Shared(), Dial: dial}))
		defer device.Close()

		require.NoError(t, Tickets.At(device, "ada").Set(r.ctx, "1", Ticket{}))
		require.NoError(t, Mottos.At(device, "ada").Set(r.ctx, "hello"))
		must(GetCustomer(must(device.Online(r.ctx)), "ada").Credit(r.ctx, 1))
		time.Sleep(10 * time.Second)

		require.Equal(t, []logged{{
			Via:       "device",
			Op:        "write",
			Kind:      "tickets",
			Key:       "ada",
			Principal: "ada",
			Result:    "OK",
		}}, r.requests("search=device+tickets"))

		require.Equal(t, "No rule exists for writing mottos.", r.requests("search=device+mottos")[0].Rules)
		require.Equal(t, "Credit", r.requests("search=session+customer")[0].Method)
	})
}

func TestAnErasureClearsThePersonFromTheLog(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		for _, s := range r.silos {
			apiOf(s)("grace", "/grains/helpdesk.Customer/grace/Credit", `{"cents":1}`)
			apiOf(s)("eve", "/grains/helpdesk.Customer/grace/Credit", `{"cents":1}`)
		}

		require.Len(t, r.requests("search=grace"), 6)
		operator := must(cluster.Operate(r.ctx, cluster.Config{Silos: "silo-0:7000", Listen: "operator:1", Network: r.network.Messages}, ""))
		defer operator.Close()

		must(must(operator.Data(r.ctx)).Erase(r.ctx, []cluster.EraseKey{{Kind: "Customer", Key: "grace"}}, cluster.EraseOptions{}))
		require.NotContains(t, r.text("requests"), "grace")
	})
}

func TestThePlotsAddUpAllSilos(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, 3, func(i int, c *silo.Config) { c.Live.Requests = i != 2 })
		first, last := apiOf(r.silos[0]), apiOf(r.silos[2])
		for range 60 {
			first("ada", "/grains/helpdesk.Customer/ada/Credit", `{"cents":1}`)
			last("eve", "/grains/helpdesk.Customer/ada/Name", `{}`)
			time.Sleep(time.Second)
		}

		points := get[struct {
			Points []struct{ Commits, Requests, Failures, P99 float64 }
		}](r, "history").Points
		p := points[len(points)-3]
		require.InDeltaSlice(t, []float64{1, 2, 1}, []float64{p.Commits, p.Requests, p.Failures}, 0.3)
		require.Positive(t, p.P99)
		require.Contains(t, r.text("requests"), `"gaps":[{"silo":"silo-2:7000"`)
	})
}

// fewestAllocations returns those of the cheapest of many calls. Others also pay for background work, or for pacing on a busy machine.
func fewestAllocations(t *testing.T, l silo.Live) float64 {
	fewest := math.Inf(1)
	synctest.Test(t, func(t *testing.T) {
		ask := apiOf(start(t, 1, func(_ int, c *silo.Config) { c.Live = l }).Silo)
		for range 200 {
			time.Sleep(100 * time.Millisecond)
			status := 0
			fewest = min(fewest, testing.AllocsPerRun(1, func() { status = ask("ada", "/grains/helpdesk.Customer/ada/Name", `{}`).Code }))
			require.Equal(t, http.StatusOK, status)
		}
	})

	return fewest
}

// It runs alone, because it counts the allocations of the whole process.
func TestWithoutTheLogACallAllocatesNoMore(t *testing.T) {
	without := fewestAllocations(t, silo.Live{})
	t.Log(without, "allocations per call")
	require.Equal(t, without, fewestAllocations(t, silo.Live{Loopback: true, Values: true, Changes: true}))
}

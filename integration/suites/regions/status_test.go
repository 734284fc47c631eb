package regions

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

func (r *region) status() *cluster.Report {
	return must(r.operator.Inspect(r.w.ctx, cluster.Inspection{}))
}

func (r *region) awaitHealth() {
	r.w.t.Helper()
	r.w.eventually(r.name+" is healthy", func() bool {
		s := r.status()
		return s.Healthy() && len(s.Warnings) == 0
	})
}

// awaitWarning waits until a health warning of the region, including its next step, contains text.
func (r *region) awaitWarning(text string) {
	r.w.t.Helper()
	r.w.eventually("a trouble says: "+text, func() bool {
		return slices.ContainsFunc(r.status().Troubles, func(t cluster.Trouble) bool {
			return t.Area == "region" && strings.Contains(t.Name+": "+t.What+". "+t.Next, text)
		})
	})
}

// stop ends a silo in order.
func (r *region) stop(i int) {
	s := r.silos[i]
	r.w.locked(func() { r.silos[i] = nil })
	require.NoError(r.w.t, s.Stop(r.w.ctx))
}

func monitored(s *silo.Silo, path string) string {
	request := httptest.NewRequest("GET", "http://127.0.0.1"+path, nil)
	answer := httptest.NewRecorder()
	request.RemoteAddr = "127.0.0.1:1"
	s.Handler().ServeHTTP(answer, request)
	return answer.Body.String()
}

func TestEachSiloShowsTheLinks(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3, shortLog, func(c *silo.Config) { c.Live.Loopback = true })
		w.eventually("the missing region is a trouble", func() bool {
			s := eu.status()
			return s.Healthy() && s.Degraded()
		})
		us := w.start("us", 1)
		eu.awaitHealth()
		require.Equal(t, []cluster.LinkReport{{Region: "us", State: "works"}}, eu.status().Region.Links)
		for _, s := range eu.silos {
			require.Contains(t, monitored(s, "/metrics"), `martinelli_region_link_up{region="us"} 1`)
		}

		w.cut("eu", "us")
		eu.comment("cut", 40)
		time.Sleep(30 * time.Second)
		report := eu.status()
		link := report.Region.Links[0]
		require.Equal(t, []any{"silent", uint64(40), true}, []any{link.State, link.Ahead, report.Healthy()})
		require.Contains(t, report.Warnings, link.Problem)
		require.InDelta(t, 31, link.Lag, 2)
		require.Len(t, report.Warnings, 2, "of the link, once, and of the log")
		eu.awaitWarning("siloctl remove-region")
		eu.awaitWarning("near its bound")
		for _, s := range eu.silos {
			metrics := monitored(s, "/metrics")
			require.Contains(t, metrics, `martinelli_region_link_up{region="us"} 0`)
			require.Regexp(t, `martinelli_region_lag_seconds\{region="us"\} [345]\d`, metrics)
			for _, file := range []string{"grafana.json", "alerts.yaml"} {
				for _, name := range regionMetric.FindAllString(string(must(os.ReadFile("../../../samples/deploy/"+file))), -1) {
					require.Contains(t, metrics, "# TYPE "+name+" ")
				}
			}
			w.eventually("the dashboard has the link", func() bool {
				var page struct{ Region cluster.RegionReport }
				require.NoError(t, json.Unmarshal([]byte(monitored(s, "/live/state.json")), &page))
				return len(page.Region.Links) == 1 && page.Region.Links[0].State == "silent" && page.Region.Links[0].Lag > 29
			})
		}
		w.heal()
		w.awaitTotal(40, us)
		eu.awaitHealth()

		leader := eu.leader()
		eu.kill(leader)
		eu.kill((leader + 1) % 3)

		// The survivor may have been elected between the two deaths. It then leads until it notices that it has no majority.
		w.eventually("the link's state is unknown", func() bool { return eu.status().Region.Links[0].State == "unknown" })
	})
}

var regionMetric = regexp.MustCompile(`martinelli_region_\w+`)

func TestAPausedLinkNamesItsCure(t *testing.T) {
	for cure, pause := range map[string]func(w *world, eu *region){
		"a secret in common": func(w *world, _ *region) { w.start("us", 1, secrets(otherSecret)) },
		"Correct the address": func(w *world, eu *region) {
			first := w.start("us", 1)
			eu.awaitHealth()
			time.Sleep(time.Second)
			first.destroy()
			w.start("us", 1)
		},
		"or drop the variable": func(w *world, _ *region) { require.NoError(w.t, Motto.On(w.start("us", 1)).Set(w.ctx, "new")) },
		"Restore it from a backup": func(w *world, eu *region) {
			old := w.t.TempDir()
			us := w.start("us", 1, inDirectory(w.t))
			us.stop(0)
			require.NoError(w.t, os.CopyFS(old, os.DirFS(us.configs[0].DataDir)))
			require.NoError(w.t, us.startSilo(0))
			require.NoError(w.t, Total.On(us.silos[0]).Add(w.ctx, 1))

			w.awaitTotal(1, eu)
			w.cut("eu", "us")
			require.NoError(w.t, us.restart(0, func(c *silo.Config) { c.DataDir = old }))
			require.NoError(w.t, Total.On(us.silos[0]).Add(w.ctx, 2))
			w.heal()
		},
	} {
		t.Run(cure, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 1, without("motto"))
				pause(w, eu)
				eu.awaitWarning(cure)
				report := eu.status()
				require.Equal(t, "paused", report.Region.Links[0].State)
				require.Contains(t, strings.Join(report.Warnings, "\n"), cure)
				require.True(t, report.Healthy(), "an upgrade waits for health after each silo")
			})
		})
	}
}

func TestARegionIsRemovedAndLinkedAgain(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		us.comment("first", 1)
		w.awaitTotal(1, eu)
		require.ErrorContains(t, eu.operator.RemoveRegion(w.ctx, "asia"), "knows no other region of that name")
		require.NoError(t, eu.operator.RemoveRegion(w.ctx, "us"))
		eu.comment("eu", 2)
		us.awaitWarning("has removed region")
		eu.awaitHealth()
		require.Equal(t, "removed", eu.status().Region.Links[0].State)
		require.Zero(t, eu.status().Region.LogBytes)

		erased := must(eu.erase("comments", "eu0"))
		require.Equal(t, &cluster.RegionErasure{Global: true, Removed: []string{"us"}}, erased.Regions)

		us.destroy()
		us = w.start("us", 1)
		require.NoError(t, eu.operator.RelinkRegion(w.ctx, "us"))
		w.awaitTotal(3, us)
		require.Equal(t, 2, us.wines())

		eu.awaitHealth()
		us.awaitHealth()
	})
}

func TestAGlobalFamilyIsDropped(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, onDisk, shortLog)
		us := w.start("us", 3)
		eu.comment("wine", 40)
		w.awaitTotal(40, us)
		require.ErrorContains(t, eu.operator.DropGlobal(w.ctx, "comments"), "still declares it")
		require.ErrorContains(t, eu.operator.DropGlobal(w.ctx, "visits"), "no global variable of that name")

		eu.stop(0)
		require.NoError(t, eu.restart(0, without("comments")))
		eu.awaitWarning("comments: no build declares this global variable")
		w.cut("us", "asia")
		asia := w.start("asia", 1, without("comments"))
		asia.awaitWarning("siloctl drop-global")

		require.NoError(t, eu.operator.DropGlobal(w.ctx, "comments"))
		w.awaitTotal(40, asia)
		w.heal()
		eu.awaitHealth()
		asia.awaitHealth()
		require.Empty(t, must(eu.operator.Inspect(w.ctx, cluster.Inspection{Schema: true})).Undeclared)

		_, err := GetAuthor(us, "ada").Comment(w.ctx, "new", "fine")
		require.ErrorIs(t, err, variable.ErrDeleted)
		require.ErrorIs(t, Comments.At(us, "new").Add(w.ctx, "fine"), variable.ErrDeleted)

		_, err = txn.ReadAtomic(w.ctx, us, func(ctx context.Context) (bool, error) { return Comments.At(us, "new").Contains(ctx, "fine") })
		require.ErrorIs(t, err, variable.ErrDeleted)
	})
}

func TestAnAdministratorReadsAndWritesGlobalVariables(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		us.comment("wine", 1)
		w.awaitTotal(1, eu)
		data := must(eu.operator.Data(w.ctx))
		var record cluster.Record
		for r, err := range data.Get(w.ctx, "comments", "wine0") {
			record = must(r, err)
		}

		require.JSONEq(t, `["fine"]`, string(record.Value))
		record.Value = []byte(`["corrected"]`)
		require.Equal(t, cluster.Replaced, must(data.Put(w.ctx, record, cluster.PutOptions{})).Outcome)

		_, err := data.Put(w.ctx, record, cluster.PutOptions{})
		require.ErrorIs(t, err, cluster.ErrChanged)
		must(data.Import(w.ctx, []cluster.Record{{Kind: "comments", Key: "imported", Value: []byte(`["new"]`)}}, cluster.PutOptions{}))
		w.eventually("the import has arrived", func() bool { return len(w.comments(us, "imported")) == 1 })
		require.Equal(t, []string{"corrected"}, w.comments(us, "wine0"))

		backup := t.TempDir()
		exported := map[string]string{}
		must(us.operator.Backup(w.ctx, backup, cluster.BackupOptions{}))

		for r, err := range must(cluster.OpenBackup(backup)).Records("comments") {
			exported[r.Key] = string(must(r, err).Value)
		}

		require.Equal(t, map[string]string{"wine0": `["corrected"]`, "imported": `["new"]`}, exported)
	})
}

// A silo that has just begun to run a link has measured no lag yet, however many writes its region lacks.
func TestALinkWorksOnlyOnceItHasCaughtUp(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		us.awaitHealth()
		w.cut("eu", "us")
		eu.fill()
		written := must(Total.On(eu).Value(w.ctx))
		w.locked(func() { w.delay = 400 * time.Millisecond })
		w.heal()
		require.NoError(t, us.restart(0, func(*silo.Config) {}))

		var states []string
		w.eventually("the link works", func() bool {
			states = append(states, us.status().Region.Links[0].State)
			return states[len(states)-1] == "works"
		})

		require.Contains(t, states, "catching up")
		require.Equal(t, written, must(Total.On(us).Value(w.ctx)))
	})
}

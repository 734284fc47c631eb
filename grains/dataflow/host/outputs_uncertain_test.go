package host

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A write that the job has not seen may still arrive, so its entry stays for a while.
func TestWhenADoubtIsRipe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		views := new(view.Holder)
		set := wire.NewID("results", "u")
		table := &view.Table{Number: 1, Members: []view.Member{{State: view.Active}}}
		views.Set(table)
		run := &runEngine{job: &job{}, scheduler: &scheduler{host: &Host{config: Config{Views: views}}}}
		entries := map[string]struct{}{}
		put := func(by, elem string) { entries[record.Doubtful+by+record.Output(set, elem)] = struct{}{} }
		forgettable := func() []string {
			run.job.uncertain.lastChecked = time.Time{}
			return run.Ripe(set, 0)
		}

		for _, e := range []string{"seen", "unseen", "shared"} {
			put("this run  #00001", e)
		}

		run.TookBack(set, []string{"seen", "shared"})
		left := maps.Clone(entries)
		put("another run #001", "shared")
		run.job.uncertain.update(left, entries)
		require.Equal(t, []string{"seen"}, forgettable())

		time.Sleep(uncertainTTL + time.Second)
		run.job.uncertain.update(entries, entries)
		require.ElementsMatch(t, []string{"seen", "unseen", "shared"}, forgettable())
		require.Empty(t, run.Ripe(set, 0), "they were offered in vain a moment ago")

		table.Members[0].State = view.Dead
		require.Equal(t, []string{"seen"}, forgettable())
		run.job.uncertain.renew(record.Output(set, "seen"))
		require.Empty(t, forgettable(), "it is written again")
	})
}

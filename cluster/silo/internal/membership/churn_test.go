package membership

import (
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
)

func TestReplacedSilosLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	member := func(n int) view.Member {
		return view.Member{Run: view.Run{ID: view.SiloID(fmt.Sprint("store-", n)), Incarnation: 1}, Addr: fmt.Sprint("silo-", n, ":1"), Kinds: []string{"k"}}
	}

	views := &view.Holder{}
	log := slog.New(slog.DiscardHandler)
	m, err := New(Config{Member: member(0), Views: views, Log: log, Now: func() time.Duration { return time.Second }})
	require.NoError(t, err)
	m.leaderFSM = view.NewLead(view.LeadConfig{}, 0, m.registry.Current())
	watcher := NewWatcher(WatcherConfig{Self: &identity.Self{ID: member(0).ID, Config: identity.Config{Views: views, Log: log}}})

	var tables []weak.Pointer[view.Table]
	apply := func(commands ...view.Command) {
		_, err := m.apply(view.EncodeCommands(commands...))
		require.NoError(t, err)
		watcher.compareSettings(views.Current())
		tables = append(tables, weak.Make(views.Current()))
	}
	join := func(n int) {
		command, err := view.NewJoin(member(n))
		require.NoError(t, err)
		apply(command, view.Ready{Run: member(n).Run})
	}
	replace := func(first, end int) {
		for n := first; n < end; n++ {
			join(n)
			apply(view.Leave{Run: member(n).Run})
			apply(view.Remove{Run: member(n).Run})
		}
	}

	join(0)
	replace(1, 150)
	members, leaving, size := len(views.Current().Members), len(m.leaving), len(m.snapshot())
	replace(150, 300)

	require.Len(t, views.Current().Members, members)
	require.Len(t, m.leaving, leaving)
	require.InEpsilon(t, size, len(m.snapshot()), 0.1)
	require.Empty(t, watcher.compared)

	runtime.GC()
	kept := slices.DeleteFunc(tables, func(table weak.Pointer[view.Table]) bool { return table.Value() == nil })
	require.Len(t, kept, 1, "only the newest table is kept")
	runtime.KeepAlive(m)
}

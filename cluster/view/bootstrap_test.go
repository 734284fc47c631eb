package view

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFoundersBecomeActiveTogether(t *testing.T) {
	t.Parallel()
	registry := NewRegistry()
	var ready []Command
	for _, id := range []SiloID{"a", "b", "c"} {
		join, err := NewJoin(Member{Run: Run{id, 1}, Addr: string(id) + ":1", Kinds: []string{"k"}})
		require.NoError(t, err)
		_, err = registry.Apply(EncodeCommands(join))
		require.NoError(t, err)
		ready = append(ready, Ready{join.Member.Run})
	}
	twoReady := func() *Lead {
		l := NewLead(LeadConfig{Founders: 3}, 0, registry.Current())
		for _, c := range []Command{ready[0], ready[1], ready[0]} {
			require.Empty(t, l.Step(0, Asked{c}, nil))
		}
		return l
	}
	require.Equal(t, []Effect{Propose{ready}}, twoReady().Step(0, Asked{ready[2]}, nil))

	var out []Effect
	for l, now := twoReady(), time.Duration(0); now < time.Second; now += 50 * time.Millisecond {
		out = l.Step(now, Tick{}, out)
	}
	require.Equal(t, []Effect{Propose{ready[:2]}}, out, "an initial member that has died is not waited for")

	applied, err := registry.Apply(EncodeCommands(ready...))
	require.NoError(t, err)
	require.True(t, applied.Table.Settled())
}

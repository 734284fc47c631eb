package membership

import (
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// proposedAbsences returns what a leader proposes when the only other silo, which has some format, left ten minutes ago.
func proposedAbsences(t *testing.T, format int) []view.Effect {
	self := view.Member{Run: view.Run{ID: "a", Incarnation: 1}, Addr: "a:1", Versions: []view.Pair{view.FormatVersion()}}
	other := view.Member{Run: view.Run{ID: "b", Incarnation: 1}, Addr: "b:1", Versions: []view.Pair{view.FormatVersion()}}
	other.Versions[0].Value = strconv.Itoa(format)

	m, err := New(Config{
		Member: self, Forget: time.Hour, Views: &view.Holder{}, Log: slog.New(slog.DiscardHandler),
		Now: func() time.Duration { return time.Second },
	})
	require.NoError(t, err)
	_, err = m.apply(view.EncodeCommands(view.Join{Member: self}, view.Join{Member: other}, view.Leave{Run: other.Run}, view.Left{Run: other.Run}))
	require.NoError(t, err)

	m.leaderFSM = view.NewLead(view.LeadConfig{}, 0, m.registry.Current())
	m.lastContact = map[view.SiloID]time.Time{other.ID: time.Now().Add(-10 * time.Minute)}
	m.pending = nil

	driver := NewDriver(DriverConfig{Membership: m, HandedOver: func(view.Member) bool { return true }})
	driver.recordAbsences(m.views.Current(), consensus.Members{List: []consensus.Member{
		{Server: consensus.Server{ID: "a"}},
		{Server: consensus.Server{ID: "b"}},
	}})

	return m.pending
}

// A silo of the previous release may return, and could not read the entry.
func TestAbsencesAreRecordedOnlyFromTheirFormatOn(t *testing.T) {
	t.Parallel()
	require.Empty(t, proposedAbsences(t, view.CausalFormat-1))

	effects := proposedAbsences(t, view.CausalFormat)
	require.Len(t, effects, 1)
	absent := effects[0].(view.Propose).Commands[0].(view.Absent)
	require.Len(t, absent.Stores, 1)
	require.Equal(t, view.SiloID("b"), absent.Stores[0].Run.ID)
	require.True(t, absent.Stores[0].Departed)
}

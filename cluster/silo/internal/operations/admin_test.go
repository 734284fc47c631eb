package operations

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
)

// A removal must leave a majority of those that answer in both logs, whose voters may differ.
func TestNoLogLosesItsMajority(t *testing.T) {
	t.Parallel()

	now := time.Now()
	log := func(voters ...string) (m consensus.Members) {
		for _, id := range voters {
			member := consensus.Member{Server: consensus.Server{ID: id, Addr: id + ":2"}, Voter: true}
			if id != "self" && id != "dead" && id != "forgotten" {
				member.LastContact = now
			}
			m.List = append(m.List, member)
		}

		return m
	}

	since := now.Add(-time.Second)
	few := func(views, ledger consensus.Members) bool {
		_, few := checkMajority("self", "gone", since, views, ledger)
		return few
	}

	all := log("self", "a", "gone")
	require.False(t, few(all, all))
	require.True(t, few(log("self", "dead", "gone"), all))
	require.True(t, few(all, log("self", "dead", "gone")), "the ledger stops")
	require.True(t, few(all, log("self", "forgotten", "gone")), "nobody hears of it any more")
	require.False(t, few(all, log("self", "a", "forgotten", "gone")))

	led := all
	led.List = append([]consensus.Member(nil), all.List...)
	led.List[1].LastContact = time.Time{} // another leads the ledger
	require.False(t, few(all, led), "the leader of the views hears it")

	missing, _ := checkMajority("self", "gone", since, log("self", "dead", "gone"), log("dead", "gone"))
	require.Equal(t, []string{"dead:1"}, missing)
}

// A silo that has just become the leader has heard from no other silo yet, and does not report any as missing.
func TestANewLeaderCallsNobodyMissing(t *testing.T) {
	t.Parallel()
	s := &Admin{Config: Config{Self: &identity.Self{Config: identity.Config{Addr: "a:1"}}}}
	require.Equal(t, link.AdminLater, s.refuseNoMajority([]string{"b:1"}, false).Status)
	require.Equal(t, link.AdminMajority, s.refuseNoMajority([]string{"b:1"}, true).Status)
}

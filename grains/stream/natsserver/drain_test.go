package natsserver

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"
)

func init() { excessDelay = time.Second }

func TestTheLastServerWithEventsIsKept(t *testing.T) {
	t.Parallel()
	members := map[string]string{"c": "c:1", "d": "d:1"}
	replaced := serverSet{Servers: []string{"a", "b", "c", "d"}, Joining: "d"}
	require.True(t, replaced.dependsOn("c", members), "a and b are removed, and d may have nothing")
	require.False(t, replaced.dependsOn("d", members))
	require.True(t, replaced.isChanging(members))

	replaced.Joining = ""
	require.False(t, replaced.dependsOn("c", members))
	require.True(t, replaced.isChanging(members), "a and b still vote")
	require.False(t, serverSet{Servers: []string{"c", "d"}}.isChanging(members))

	require.True(t, serverSet{Servers: []string{"c"}}.dependsOn("c", members))
	require.False(t, serverSet{Servers: []string{"c"}}.dependsOn("d", members))
	require.True(t, serverSet{Servers: []string{"c", "d"}, From: "c"}.dependsOn("c", members))
}

func TestASiloStaysUntilAnotherCopyIsComplete(t *testing.T) {
	t.Parallel()

	other := &server.PeerInfo{Name: "b"}
	streams := []*server.StreamInfo{{
		Config:  server.StreamConfig{Name: "sales"},
		Cluster: &server.ClusterInfo{Leader: "a", Replicas: []*server.PeerInfo{other}},
	}}
	require.ErrorContains(t, checkReplicatedElsewhere("a", streams), "sales")
	require.NoError(t, checkReplicatedElsewhere("b", streams))

	other.Current = true
	require.NoError(t, checkReplicatedElsewhere("a", streams))
}

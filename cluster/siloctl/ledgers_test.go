package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

func TestStatusShowsEachLedger(t *testing.T) {
	t.Parallel()

	var out strings.Builder
	printStatus(&out, &cluster.Report{Ledgers: []cluster.LedgerReport{
		{Number: 1, Leader: "a:1", Term: 2, Applied: 30, Prepares: 4, Replicas: []cluster.LedgerReplica{
			{Addr: "a:1", Voter: true, Current: true}, {Addr: "b:1", Voter: true}, {Addr: "c:1"},
		}},
		{Number: 2, Replicas: []cluster.LedgerReplica{{ID: "gone", Voter: true}}},
	}})

	t.Log("\n" + out.String())
	require.Regexp(t, `1\W+a:1\W+2\W+30\W+4\W+a:1, b:1 \(behind\), c:1 \(no vote\)`, out.String())
	require.Regexp(t, `2\W+unknown\W+0\W+0\W+0\W+gone`, out.String())
}

func TestStatusShowsZones(t *testing.T) {
	t.Parallel()

	var out strings.Builder
	printStatus(&out, &cluster.Report{Silos: []cluster.SiloReport{
		{Addr: "a:1", Zone: "west", State: "active"},
		{Addr: "b:1", State: "dead", Silent: "refused"},
	}})

	require.Regexp(t, `silo\W+zone\W+state`, out.String())
	require.Regexp(t, `a:1\W+west\W+active`, out.String())
	require.Regexp(t, `b:1\W+dead`, out.String())
}

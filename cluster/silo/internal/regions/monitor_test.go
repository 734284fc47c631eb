package regions

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each case hears statuses for twenty minutes. Meanwhile this region makes 100 writes between two of them.
func TestOnlyARegionThatStandsStillIsSaidNotToFetch(t *testing.T) {
	t.Parallel()

	id := commit.RegionID{Name: "eu", Cluster: "first"}
	having := func(writes uint64) senderStatus {
		return senderStatus{Linked: true, Fetches: id.Cluster, Has: commit.Vector{{Origin: id.Origin(), Number: writes}}}
	}
	for name, c := range map[string]struct {
		every       time.Duration
		status      func(step uint64) senderStatus
		wantProblem bool
	}{
		"it stands still":          {statusInterval, func(uint64) senderStatus { return having(1) }, true},
		"it falls further behind":  {statusInterval, having, false},
		"each frame takes minutes": {statusInterval, func(step uint64) senderStatus { return having(1 + step/20) }, false},
		"it is heard between cuts": {2 * time.Minute, func(uint64) senderStatus { return having(1) }, false},
		"it has removed this one":  {statusInterval, func(uint64) senderStatus { return senderStatus{} }, false},
		"it has never fetched":     {statusInterval, func(uint64) senderStatus { return senderStatus{Linked: true} }, true},
		"it gets a long transfer": {
			statusInterval,
			func(uint64) senderStatus { return senderStatus{Linked: true, Fetches: id.Cluster, InTransfer: true} },
			false,
		},
		"it gets another's states": {
			statusInterval,
			func(uint64) senderStatus { return senderStatus{Linked: true, Fetches: "second", InTransfer: true} },
			true,
		},
	} {
		var w senderMonitor
		foundProblem := false
		began := time.Unix(1e9, 0)
		for step := uint64(1); time.Duration(step)*c.every < 20*time.Minute; step++ {
			now := began.Add(time.Duration(step) * c.every)
			own := commit.Region{ID: id, Origins: []commit.Origin{{ID: id.Origin(), Number: 100 * step}}}
			w.update(now, now, c.status(step), &own)
			foundProblem = foundProblem || len(w.problems(now)) > 0
		}

		require.Equal(t, c.wantProblem, foundProblem, name)
	}
}

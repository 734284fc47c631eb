package gateway

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestNoRefusalWaitsForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := wire.NewID("members", "")
		comments := wire.NewID("comments", "")
		waited := func(p *postponed, waits func() bool) time.Duration {
			began := time.Now()
			for ; waits() && time.Since(began) < time.Hour; time.Sleep(time.Second) {
				p.record(comments, true)
				p.markDependent(comments)
			}
			return time.Since(began)
		}
		reads := []wire.ID{members, comments}
		second := float64(time.Second)

		var p postponed
		p.record(members, true)
		require.InDelta(t, resendTimeout, waited(&p, func() bool { return p.isBlocked(comments, reads) }), second, "a peer has handed the membership in")

		p = postponed{}
		require.False(t, p.expectsDependency(comments, reads[1:]), "its own changes are in order")
		require.InDelta(t, catchUpTime, waited(&p, func() bool { return p.expectsDependency(comments, reads) }), second, "no more changes are carried")

		p = postponed{}
		require.InDelta(t, maxDependencyWait, waited(&p, func() bool {
			p.lastRelayed = time.Now()
			return p.expectsDependency(comments, reads)
		}), second, "a peer keeps writing")

		p = postponed{}
		for _, id := range reads {
			p.record(id, true)
			p.markDependent(id)
		}
		require.True(t, p.isBlocked(comments, reads))
		require.False(t, p.isBlocked(members, reads), "two that read each other")
	})
}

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
				p.note(comments, true)
				p.follows(comments)
			}
			return time.Since(began)
		}
		reads := []wire.ID{members, comments}
		second := float64(time.Second)

		var p postponed
		p.note(members, true)
		require.InDelta(t, offerTime, waited(&p, func() bool { return p.holdsUp(comments, reads) }), second, "a peer has handed the membership in")

		p = postponed{}
		require.False(t, p.expects(comments, reads[1:]), "its own changes are in order")
		require.InDelta(t, catchUpTime, waited(&p, func() bool { return p.expects(comments, reads) }), second, "no more changes are carried")

		p = postponed{}
		require.InDelta(t, maxExpecting, waited(&p, func() bool {
			p.carried = time.Now()
			return p.expects(comments, reads)
		}), second, "a peer keeps writing")

		p = postponed{}
		for _, id := range reads {
			p.note(id, true)
			p.follows(id)
		}
		require.True(t, p.holdsUp(comments, reads))
		require.False(t, p.holdsUp(members, reads), "two that read each other")
	})
}

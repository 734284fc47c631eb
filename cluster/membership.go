package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// How a client that dials silos finds its cluster, and follows its membership (a view.Table). Connect calls findCluster. After that
// the goroutine of watchMembership polls one silo, and the router calls awaitMembership when a call needs a newer membership
// (membership_search.go). If only silos of another cluster answer, or silos that have been rolled back to an earlier state
// (rollback_detection.go), the client refuses everything with ErrOtherCluster.

// findCluster asks the seeds for a membership in which some silo is up.
func (c *clientState) findCluster(ctx context.Context) error {
	var reasons map[string]string
	for delay := 10 * time.Millisecond; ; delay = backoff.Next(delay, 200*time.Millisecond) {
		addrs, err := c.seeds.get(ctx)
		if configErr := (*ConfigError)(nil); errors.As(err, &configErr) {
			return configErr
		}

		failures := askAny(ctx, addrs, c.fetchFirstMembership)
		if failures == nil {
			return nil
		}

		foreign := foreignErrors(failures) // the errors that mean failed authentication, or another cluster
		if err != nil {
			failures[c.seeds.source.String()] = err
		}
		if reasons == nil || ctx.Err() == nil { // a round that ctx has cut short hides the real reasons
			reasons = errorTexts(failures)
		}

		if len(addrs) > 0 && len(foreign) == len(addrs) { // retrying cannot help
			return &NoSilo{reasons, errors.Join(foreign...)}
		}
		if !backoff.Sleep(ctx, delay) {
			return &NoSilo{reasons, context.Cause(ctx)}
		}
	}
}

// fetchFirstMembership fetches the first membership from the silo at addr. One in which no silo is up is discarded: it comes from a
// silo that is starting, and has not read all of its log yet.
func (c *clientState) fetchFirstMembership(ctx context.Context, addr string) error {
	err := c.fetch(ctx, addr, nil, func(v *view.Table) error {
		if len(v.Living()) == 0 {
			return errBootstrapping
		}
		return nil
	})
	if err == nil {
		// Belong binds the node to this silo's cluster: from now on the handshake refuses silos of other clusters.
		c.node.Belong(addr)
	}

	return err
}

var errBootstrapping = errors.New("the cluster is still being bootstrapped, or its silos are starting")

// fetchNewer fetches a newer membership from the silo at addr, if that silo has one. With the flag link.ViewIfLeased, only a silo
// that has a lease answers. With link.ViewWait, the silo waits briefly for a newer membership.
func (c *clientState) fetchNewer(ctx context.Context, addr string, flags ...byte) error {
	return c.fetch(ctx, addr, flags, func(v *view.Table) error {
		if current := c.membership.Current(); current != nil && !mayBeSameCluster(current, v) {
			return errDifferentCluster
		}
		return nil
	})
}

// fetch fetches a membership that is newer than the known one, and keeps it if check accepts it.
func (c *clientState) fetch(ctx context.Context, addr string, flags []byte, check func(*view.Table) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	// The request has the version of the known membership, if there is one. The silo answers with nothing unless it has a
	// newer one.
	var known []byte
	if current := c.membership.Current(); current != nil {
		known = protowire.AppendVarint(nil, current.Number)
		known = append(known, flags...)
	}

	b, err := c.node.Request(ctx, addr, link.ServiceView, known)
	if err != nil || known != nil && len(b) == 0 {
		return err // nil if the silo has no newer membership
	}

	v, err := view.DecodeTable(b)
	if err != nil {
		return err
	}
	if err := check(v); err != nil {
		return err
	}

	c.membership.Set(v)
	return nil
}

var errDifferentCluster = errors.New("it is a silo of another cluster")

// mayBeSameCluster reports whether two memberships may belong to the same cluster. It compares store ids, because addresses can be reused.
func mayBeSameCluster(a, b *view.Table) bool {
	return slices.ContainsFunc(a.Members, func(s view.Member) bool {
		_, ok := b.Member(s.ID)
		return ok
	})
}

// watchMembership keeps the client's membership fresh, and checks that the silos which answer are still its cluster.
func (c *clientState) watchMembership() {
	defer c.loops.Done()

	tick := time.NewTicker(membershipPollInterval)
	defer tick.Stop()

	for {
		c.membership.Lull.Await(c.lifetime.Done()) // waits only while a test skips idle time
		select {
		case <-c.lifetime.Done():
			return
		case <-tick.C:
		}

		result := c.refreshMembership(link.ViewIfLeased)
		switch {
		case len(result.answered) > 0:
			c.setRejectErr(c.checkForRollback(result.answered...))
		case result.otherClusterErr != nil:
			c.setRejectErr(result.otherClusterErr)
		}
	}
}

// ErrOtherCluster means that a client has done nothing, because no silo of its cluster answers, and Config.Silos leads to another
// cluster, for example one that was restored from a backup. Silos that were rolled back, because they were started from copies of
// their directories, count as another cluster. Close the client and connect again. The client does not switch automatically,
// because the other cluster may lack data that the client has already seen. The error is also a grains.ErrNotExecuted.
var ErrOtherCluster = wire.ErrOtherCluster

// Err returns an [ErrOtherCluster] while another cluster has taken the place of the client's cluster, and nil otherwise. It suits
// a health check that triggers a restart of the process.
//
//go:noinline
func (c *Client) Err() error {
	cl := stateOf(c)
	if cl.remote != nil {
		return cl.remote.Barred()
	}
	return cl.entryPoint.Barred()
}

// setRejectErr makes the client refuse everything with err, or resume serving if err is nil. The entry point keeps that error:
// Bar sets it, and Barred returns it.
func (c *clientState) setRejectErr(err error) {
	if (err == nil) == (c.entryPoint.Barred() == nil) || c.lifetime.Err() != nil {
		return
	}

	c.entryPoint.Bar(err)
	if err != nil {
		c.log.Error("this client refuses all calls", "why", err)
	} else {
		c.log.Info("this client has found its cluster again")
	}
}

// onMembershipChange is called with each new membership. It fails the requests in flight to silos that have died.
func (c *clientState) onMembershipChange(t *view.Table) {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()

	if old := c.seen; old == nil || t.Number > old.Number {
		if old == nil {
			old = t
		}
		link.FailRemoved(c.node, c.membership, old, t, "")
		c.seen = t
	}
}

// membershipPollInterval is how often a client polls for a newer membership.
const membershipPollInterval = 500 * time.Millisecond

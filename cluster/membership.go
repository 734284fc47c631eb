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

// How a client that dials silos finds its cluster, and follows its membership (a view). Connect calls find. After that the
// goroutine of watchViews polls one silo, and the router calls awaitView when a call needs a newer membership (search.go). If
// only silos of another cluster answer, or silos that have gone back in time (past.go), the client refuses everything with
// ErrOtherCluster.

// find asks the seeds for a view in which some silo is up.
func (c *connected) find(ctx context.Context) error {
	var reasons map[string]string
	for pause := 10 * time.Millisecond; ; pause = backoff.Next(pause, 200*time.Millisecond) {
		addrs, err := c.seeds.get(ctx)
		if wrong := (*ConfigError)(nil); errors.As(err, &wrong) {
			return wrong
		}

		refused := askAny(ctx, addrs, c.fetchServing)
		if refused == nil {
			return nil
		}

		foreign := foreigners(refused)
		if err != nil {
			refused[c.seeds.source.String()] = err
		}
		if reasons == nil || ctx.Err() == nil { // a round that ctx has cut short hides the real reasons
			reasons = texts(refused)
		}

		if len(addrs) > 0 && len(foreign) == len(addrs) { // they do not change their minds
			return &NoSilo{reasons, errors.Join(foreign...)}
		}
		if !backoff.Sleep(ctx, pause) {
			return &NoSilo{reasons, context.Cause(ctx)}
		}
	}
}

// fetchServing fetches the first view, from the silo at addr. One in which nobody is up is not kept: it is that
// of a silo which starts, and has not read all of its log yet.
func (c *connected) fetchServing(ctx context.Context, addr string) error {
	err := c.fetch(ctx, addr, nil, func(v *view.Table) error {
		if len(v.Living()) == 0 {
			return errFounding
		}
		return nil
	})
	if err == nil {
		// From now on the handshake refuses silos of other clusters.
		c.node.Belong(addr)
	}

	return err
}

var errFounding = errors.New("the cluster is still being founded, or its silos are starting")

// fetchNewer fetches a newer view from the silo at addr, if that has one. The flags are link.ViewIfLeased and link.ViewWait.
func (c *connected) fetchNewer(ctx context.Context, addr string, flags ...byte) error {
	return c.fetch(ctx, addr, flags, func(v *view.Table) error {
		if had := c.views.Current(); had != nil && !related(had, v) {
			return errUnrelated
		}
		return nil
	})
}

// fetch fetches a view that is newer than the one that is known, and keeps it if check has nothing against it.
func (c *connected) fetch(ctx context.Context, addr string, flags []byte, check func(*view.Table) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	// The request has the number of the known view, if there is one. The silo answers with nothing unless it has a newer
	// one.
	var known []byte
	if had := c.views.Current(); had != nil {
		known = protowire.AppendVarint(nil, had.Number)
		known = append(known, flags...)
	}

	b, err := c.node.Request(ctx, addr, link.ServiceView, known)
	if err != nil || known != nil && len(b) == 0 {
		return err // or nothing is newer there
	}

	v, err := view.DecodeTable(b)
	if err != nil {
		return err
	}
	if err := check(v); err != nil {
		return err
	}

	c.views.Set(v)
	return nil
}

var errUnrelated = errors.New("it is a silo of another cluster")

// related says whether two views may be of one cluster: addresses are given to others, store ids are not.
func related(a, b *view.Table) bool {
	return slices.ContainsFunc(a.Members, func(s view.Member) bool {
		_, ok := b.Member(s.ID)
		return ok
	})
}

// watchViews keeps the client's membership fresh, and checks that the silos which answer are still its cluster.
func (c *connected) watchViews() {
	defer c.loops.Done()

	tick := time.NewTicker(viewEvery)
	defer tick.Stop()

	for {
		c.views.Lull.Await(c.life.Done())
		select {
		case <-c.life.Done():
			return
		case <-tick.C:
		}

		result := c.refreshView(link.ViewIfLeased)
		switch {
		case len(result.answered) > 0:
			c.noteReplaced(c.askPast(result.answered...))
		case result.replaced != nil:
			c.noteReplaced(result.replaced)
		}
	}
}

// ErrOtherCluster says that a client has done nothing, because no silo of its cluster answers, and Config.Silos leads to another
// cluster: one that was restored from a backup, for example. Silos that have gone back in time, because they were started from
// copies of their directories, count as another cluster. Close the client and connect anew. The client does not change over by
// itself, because the other cluster may lack what it has been told. It is a grains.ErrNotExecuted too.
var ErrOtherCluster = wire.ErrOtherCluster

// Err returns an [ErrOtherCluster] while another cluster has taken the place of the client's, and else nil. It suits a health
// check that has the process restarted.
//
//go:noinline
func (c *Client) Err() error {
	cl := connectedOf(c)
	if cl.remote != nil {
		return cl.remote.Barred()
	}
	return cl.door.Barred()
}

// noteReplaced has everything refused with err, or served again if that is nil.
func (c *connected) noteReplaced(err error) {
	if (err == nil) == (c.door.Barred() == nil) || c.life.Err() != nil {
		return
	}

	c.door.Bar(err)
	if err != nil {
		c.log.Error("this client refuses all calls", "why", err)
	} else {
		c.log.Info("this client has found its cluster again")
	}
}

// moved is called with each new membership. It fails the requests in flight to silos that have died.
func (c *connected) moved(t *view.Table) {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()

	if old := c.seen; old == nil || t.Number > old.Number {
		if old == nil {
			old = t
		}
		link.FailRemoved(c.node, c.views, old, t, "")
		c.seen = t
	}
}

// viewEvery is how old a client's view may be before it asks.
const viewEvery = 500 * time.Millisecond

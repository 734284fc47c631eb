package edge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/circle"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// This file has the node's methods for friends. Node.friends (package friends) does the work, and is called under Node.mu.
// It knows a variable or a range as a grant.Scope. It stores which scopes are shared, asks a silo for their grants, and
// exchanges their changes.

// Friends is what friends.Enable returns. It has no exported fields: friends.Config has the settings.
type Friends = circle.Option

// maxQueuedForFriend bounds the bytes that wait for a friend, who may ask again and again and never read.
const maxQueuedForFriend = 16 << 20

var errNoFriends error = &ConfigError{"Friends", "is not set. Give it what friends.Enable returns"}

// openFriends gives the node its friends, if it is to have any.
func (n *Node) openFriends() {
	n.friends = circle.Open(n.config.Friends, circle.Node{
		Machine: n.machine, Step: n.step, Warn: n.config.Logger.Warn,
		Line: func(s *session.Session) func([]byte) {
			return (&line{session: s, service: session.ServiceFriends, most: maxQueuedForFriend}).put
		},
	})
}

// Share is Hold for variables and ranges that the node also exchanges with friends: with each connected device of another
// principal that shares them too. The node shows the changes of friends at once, and hands them in with its own. That lasts until
// Unshare, also over a restart. A node may share 256 variables and ranges.
//
// Share returns when the node has a copy and a grant for each, on its disk. The first time that requires a silo, and so it does
// when the grant has expired. Without one the error is an ErrOffline, and the node asks at the next contact. The error is a
// grains.ErrDenied if the silos refuse, and a *ConfigError without Config.Friends.
func (n *Node) Share(ctx context.Context, all ...Holdable) (err error) {
	if n.friends == nil {
		return errNoFriends
	}

	for _, h := range all {
		if id := h.ID(); n.kinds[id.Kind()].Variable() == nil {
			return fmt.Errorf("%.300v is no variable of Config.Grains. To share a view, share its sources", id)
		}

		n.step(func(*device.Machine) { err = n.friends.Share(scopeOf(h)) })
		if err != nil {
			return err
		}
	}

	if err := n.Hold(ctx, all...); err != nil {
		return err
	}

	for _, h := range all {
		if err := n.awaitGrant(ctx, scopeOf(h)); err != nil {
			return named(h.ID(), fmt.Errorf("it is not shared: %w", err))
		}
	}

	return n.writer.sync(ctx)
}

// awaitGrant waits until the node could exchange a scope without a silo: it has a valid grant, and the silos' signed states
// of the variables. If the node is offline before that, it tries to connect, and fails if it cannot.
func (n *Node) awaitGrant(ctx context.Context, s grant.Scope) error {
	for {
		var ready bool
		var refusal error
		err := n.await(ctx, func(*device.Machine) bool {
			ready, refusal = n.friends.Shares(s)
			return ready || refusal != nil || n.lines[device.Silo] == nil
		})

		err = errors.Join(refusal, err)
		if ready || err != nil {
			return err
		}
		if err := errors.Join(ctx.Err(), n.contact(ctx)); err != nil {
			return err
		}
	}
}

// Unshare stops exchanging variables and ranges with friends. The node still holds them, and hands in the changes of friends that
// it has. It takes no right from anybody: only silos do.
func (n *Node) Unshare(all ...Holdable) {
	if n.friends == nil {
		return
	}

	for _, h := range all {
		n.step(func(*device.Machine) { n.friends.Unshare(scopeOf(h)) })
	}
}

// Friends returns the other principals whose devices are connected, sorted. Status.Peers counts those devices too.
func (n *Node) Friends() []string {
	if n.friends == nil {
		return nil
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	return slices.Compact(slices.Sorted(slices.Values(n.friends.Connected())))
}

func scopeOf(h Holdable) grant.Scope {
	_, ranges := h.(keyRange)
	return grant.Scope{Variable: h.ID(), Prefix: ranges}
}

// Pipe connects the node in memory to a friend's, until part is called or either is closed. It is for tests and simulations. Each
// proves who it is as over a network, so both need Config.Friends, and must have been online.
func (n *Node) Pipe(other *Node) (part func(), err error) {
	if n.friends == nil || other.friends == nil {
		return nil, errNoFriends
	}

	isOther, err := n.friends.Admit(other.friends, n.now())
	if err != nil {
		return nil, err
	}

	isThis, err := other.friends.Admit(n.friends, other.now())
	if err != nil {
		return nil, err
	}

	here, there := session.Pipe()
	ctx, cancel := context.WithCancel(n.life)
	var serving sync.WaitGroup
	serving.Go(func() { n.friends.ServeFriend(ctx, here, isOther) })
	serving.Go(func() { other.friends.ServeFriend(other.life, there, isThis) })

	return func() {
		cancel()
		serving.Wait()
	}, nil
}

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

// This file contains the node's methods for friends, which are devices of other principals. Node.friends (package friends) does
// the work, and is called under Node.mu. It identifies a variable or a range by a grant.Scope. It stores which scopes are shared,
// requests their grants (signed permissions to exchange them) from a silo, and exchanges their changes.

// Friends is the result of friends.Enable. It has no exported fields: friends.Config has the settings.
type Friends = circle.Option

// maxQueuedForFriend limits the bytes that are queued for a friend, who could send requests endlessly and never read the answers.
const maxQueuedForFriend = 16 << 20

var errNoFriends error = &ConfigError{"Friends", "is not set. Give it what friends.Enable returns"}

// openFriends sets n.friends if Config.Friends is set. Package circle is the interface between the node and package friends.
// Line returns the function that queues an outgoing message on a friend's session.
func (n *Node) openFriends() {
	n.friends = circle.Open(n.config.Friends, circle.Node{
		Machine: n.machine, Step: n.step, Warn: n.config.Logger.Warn,
		Line: func(s *session.Session) func([]byte) {
			return (&connection{session: s, service: session.ServiceFriends, maxBytes: maxQueuedForFriend}).enqueue
		},
	})
}

// Share is Hold for variables and ranges that the node also exchanges with friends: with each connected device of another
// principal that shares them too. The node shows the changes of friends at once, and pushes them with its own. Sharing lasts
// until Unshare, even across restarts. A node may share 256 variables and ranges.
//
// Share returns when the node has a copy and a grant for each, on its disk. This requires a silo the first time, and again when
// the grant has expired. Without a silo the error is an ErrOffline, and the node requests the grant when it next connects. The
// error is a grains.ErrDenied if the silos refuse, and a *ConfigError without Config.Friends.
func (n *Node) Share(ctx context.Context, handles ...Holdable) (err error) {
	if n.friends == nil {
		return errNoFriends
	}

	for _, h := range handles {
		if id := h.ID(); n.kinds[id.Kind()].Variable() == nil {
			return fmt.Errorf("%.300v is not a variable of Config.Grains. To share a view, share its sources", id)
		}

		n.step(func(*device.Machine) { err = n.friends.Share(scopeOf(h)) })
		if err != nil {
			return err
		}
	}

	if err := n.Hold(ctx, handles...); err != nil {
		return err
	}

	for _, h := range handles {
		if err := n.awaitGrant(ctx, scopeOf(h)); err != nil {
			return wrapErr(h.ID(), fmt.Errorf("it is not shared: %w", err))
		}
	}

	return n.writer.sync(ctx)
}

// awaitGrant waits until the node could exchange a scope without a silo: it has a valid grant, and a state of each variable that
// a silo has signed. If the node is offline before that, it tries to connect, and fails if it cannot.
func (n *Node) awaitGrant(ctx context.Context, s grant.Scope) error {
	for {
		var ready bool
		var refusal error
		err := n.await(ctx, func(*device.Machine) bool {
			ready, refusal = n.friends.Shares(s)
			return ready || refusal != nil || n.connections[device.Silo] == nil
		})

		err = errors.Join(refusal, err)
		if ready || err != nil {
			return err
		}
		if err := errors.Join(ctx.Err(), n.ensureOnline(ctx)); err != nil {
			return err
		}
	}
}

// Unshare stops exchanging variables and ranges with friends. The node still holds them, and pushes the changes of friends that
// it has. Unshare does not revoke anybody's permissions: only silos can do that.
func (n *Node) Unshare(handles ...Holdable) {
	if n.friends == nil {
		return
	}

	for _, h := range handles {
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
	_, isRange := h.(keyRange)
	return grant.Scope{Variable: h.ID(), Prefix: isRange}
}

// Pipe connects the node in memory to a friend's node, until disconnect is called or either node is closed. It is for tests and
// simulations. Each node authenticates as it would over a network, so both need Config.Friends, and must have been online.
func (n *Node) Pipe(other *Node) (disconnect func(), err error) {
	if n.friends == nil || other.friends == nil {
		return nil, errNoFriends
	}

	otherCert, err := n.friends.Admit(other.friends, n.now())
	if err != nil {
		return nil, err
	}

	ownCert, err := other.friends.Admit(n.friends, other.now())
	if err != nil {
		return nil, err
	}

	ownEnd, otherEnd := session.Pipe()
	ctx, cancel := context.WithCancel(n.lifetime)
	var serving sync.WaitGroup
	serving.Go(func() { n.friends.ServeFriend(ctx, ownEnd, otherCert) })
	serving.Go(func() { other.friends.ServeFriend(other.lifetime, otherEnd, ownCert) })

	return func() {
		cancel()
		serving.Wait()
	}, nil
}

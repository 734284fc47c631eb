package host

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves readers whose build differs from this silo's, and that cannot go to the silo which has their build. A
// reader with a session, such as a device, is connected to one silo. A reader of an older release asks only the owner of the
// slot. So the silo that they ask follows the instance for them, and passes its elements on as bytes: through a private copy
// for a session (followForeign), and through a relay for an older reader (answerOlder).

// followForeign is Follow for a reader of another build. The copy is this caller's alone, and ends with ctx.
func (f *Follower) followForeign(ctx context.Context, t target) (wire.Followed, error) {
	// A zero byte begins the suffix of a part or a local instance (site.go).
	if strings.Contains(t.name, "\x00") { // it would name a site of a node that nobody was asked to authorize
		return nil, &wire.BuildError{View: t.name}
	}
	if q := wire.QueryOf(ctx); q != nil {
		return nil, f.query(ctx, t, q)
	}

	life, end := context.WithCancel(f.life)
	stop := context.AfterFunc(ctx, end)
	c := newCopy(t.name, follow.OpaqueKind(t.name), life.Done(), end, func() {})
	if f.open(life, t, foreignCopy{c}) == nil {
		return nil, ErrStopped
	}

	followed, err := f.await(ctx, c)
	if err != nil {
		stop()
		end()
	}

	return followed, err
}

// foreignCopy is the sink of a copy that followForeign has made.
type foreignCopy struct{ *outputCopy }

// foreign says whether a link follows the instance of another build.
func (l *link) foreign() bool {
	_, private := l.sink.(foreignCopy)
	return private || l.relays()
}

// relays says whether a link feeds a relay.
func (l *link) relays() bool {
	port, ok := l.sink.(portSink)
	return ok && port.s.relay != nil
}

// maxInstances is the number of instances from which a silo starts no more relays. Readers can ask for any target, so relays
// need a bound.
const maxInstances = 1 << 14

// answerOlder answers a reader of an older release that asks the owner of a slot for an instance of another build.
func (h *Host) answerOlder(ctx context.Context, from subscriber, t target, m *message) *message {
	if err := h.owns(t.name); err != nil {
		return refused(err)
	}

	if m.Type == askQuery {
		answer, err := h.askPlaced(ctx, t, *m)
		if err != nil {
			return refused(forOlder(err))
		}
		return answer
	}

	if _, err := h.peers.locate(t); err != nil {
		return refused(forOlder(err))
	}

	// The relay has a key of its own, because this silo may also run its own build of the node.
	key := fmt.Sprintf("%s\x00for %x", t.name, t.build.Fingerprint)
	s, err := h.instanceOf(key, func() (*operatorInstance, error) {
		if len(h.instances) >= maxInstances {
			return nil, errors.New("the silo passes on too many views of other builds")
		}
		at := siteOf(t.name)
		return h.begin(&operatorInstance{key: key, node: flow.NodeInfo{Name: at.node}, site: at, relay: &t})
	})
	if err != nil {
		return refused(err)
	}

	return s.subscribe(ctx, from, m)
}

// forOlder returns an error as readers of older releases are told it.
func forOlder(err error) error {
	if gone, ok := errors.AsType[*wire.BuildError](err); ok {
		return gone.Operator()
	}
	return err
}

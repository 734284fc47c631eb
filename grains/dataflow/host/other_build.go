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

// This file serves readers whose build differs from this silo's build, and that cannot contact a silo with their
// own build. A reader with a session, such as a device, is connected to only one silo. A reader of an older release, one whose
// requests carry no role (placement.go), asks only the owner of the instance's slot. The silo that they ask therefore subscribes to
// the instance on their behalf, and forwards its elements as bytes: through a copy that no other reader shares for a session
// (followOtherBuild), and for an older reader through a relay, an instance that only passes its input on (answerOlderRelease).

// followOtherBuild is Follow for a reader of another build. The copy is private to the caller, and ends with ctx.
func (f *Follower) followOtherBuild(ctx context.Context, t target) (wire.Followed, error) {
	// A zero byte begins the suffix of a part or a local instance (instance_id.go).
	if strings.Contains(t.name, "\x00") { // such a name would address an instance of a node without an authorization check for that node
		return nil, &wire.BuildError{View: t.name}
	}
	if q := wire.QueryOf(ctx); q != nil {
		return nil, f.query(ctx, t, q)
	}

	lifetime, cancel := context.WithCancel(f.lifetime)
	stop := context.AfterFunc(ctx, cancel)
	c := newCopy(t.name, follow.OpaqueKind(t.name), lifetime.Done(), cancel, func() {})
	if f.open(lifetime, t, otherBuildCopy{c}) == nil {
		return nil, ErrStopped
	}

	followed, err := f.await(ctx, c)
	if err != nil {
		stop()
		cancel()
	}

	return followed, err
}

// otherBuildCopy is the sink of a copy that followOtherBuild has created.
type otherBuildCopy struct{ *outputCopy }

// followsOtherBuild reports whether a subscription follows the instance of another build.
func (sub *subscription) followsOtherBuild() bool {
	_, isPrivateCopy := sub.sink.(otherBuildCopy)
	return isPrivateCopy || sub.feedsRelay()
}

// feedsRelay reports whether a subscription feeds a relay.
func (sub *subscription) feedsRelay() bool {
	port, ok := sub.sink.(portSink)
	return ok && port.instance.relay != nil
}

// maxInstances is the number of instances at which a silo stops starting relays. Readers can request any target, so the number of
// relays needs a limit.
const maxInstances = 1 << 14

// answerOlderRelease answers a reader of an older release that asks the owner of a slot for an instance of another build.
func (h *Host) answerOlderRelease(ctx context.Context, sender subscriber, t target, m *message) *message {
	if err := h.checkOwner(t.name); err != nil {
		return refusalFor(err)
	}

	if m.Type == requestQuery {
		answer, err := h.queryPrimary(ctx, t, *m)
		if err != nil {
			return refusalFor(errorForOlderRelease(err))
		}
		return answer
	}

	if _, err := h.messenger.locate(t); err != nil {
		return refusalFor(errorForOlderRelease(err))
	}

	// The relay has a key of its own, because this silo may also run its own build of the node.
	key := fmt.Sprintf("%s\x00for %x", t.name, t.build.Fingerprint)
	s, err := h.instanceOf(key, func() (*operatorInstance, error) {
		if len(h.instances) >= maxInstances {
			return nil, errors.New("the silo relays too many views of other builds")
		}
		id := parseInstanceID(t.name)
		return h.startInstance(&operatorInstance{key: key, node: flow.NodeInfo{Name: id.node}, instanceID: id, relay: &t})
	})
	if err != nil {
		return refusalFor(err)
	}

	return s.subscribe(ctx, sender, m)
}

// errorForOlderRelease converts an error to the form that readers of older releases understand.
func errorForOlderRelease(err error) error {
	if buildErr, ok := errors.AsType[*wire.BuildError](err); ok {
		return buildErr.Operator()
	}
	return err
}

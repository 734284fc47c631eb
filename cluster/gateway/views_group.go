package gateway

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A group here is the rows of one key of a view. A node (a client or a device) may follow just one group, which then has a
// sharedView of its own. The sharedView of the whole view passes it its elements and their changes. So a change of the view is
// encoded once, and costs work only for the groups that it touches. The whole view's lock is taken before that of a group.
//
// An element is an encoded row, which contains its key (wire.KeyOfEntry). The weight +1 adds it, and -1 removes it. A sharedView
// is ready when it has its first elements. Its channel changed is closed at each change, and its channel done when the view has
// ended. Its failure is the panic of an operator, which must be passed to all groups.

// viewGroups is a whole view's index of its groups, by their encoded keys.
type viewGroups struct {
	members  map[string]map[string]struct{} // the encoded elements of every group
	followed map[string]*sharedView         // the copies of the groups that nodes follow
}

// put adds or removes an element, and returns its key.
func (g *viewGroups) put(elem string, weight int64) (key string) {
	key = string(wire.KeyOfEntry([]byte(elem)))
	switch members := g.members[key]; {
	case weight > 0 && members == nil:
		g.members[key] = map[string]struct{}{elem: {}}
	case weight > 0:
		members[elem] = struct{}{}
	default:
		delete(members, elem)
		if len(members) == 0 {
			delete(g.members, key)
		}
	}

	return key
}

// runGroup makes v follow one group of a view. It returns the reason why it stopped.
func (v *sharedView) runGroup(ctx context.Context, whole *sharedView, key string) error {
	defer whole.detachGroup(key, v)

	for {
		// Once the group is registered, changed is nil. The loop then waits only for the end, and the next attachGroup returns
		// the reason.
		changed, err := whole.attachGroup(key, v)
		if err != nil {
			return err
		}

		select {
		case <-changed:
		case <-whole.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// attachGroup gives a group's sharedView its elements, and registers it for later changes. If the whole view v is not ready,
// attachGroup only passes on its failure, and returns a channel that is closed when it is time to try again.
func (v *sharedView) attachGroup(key string, group *sharedView) (retry <-chan struct{}, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.endErr != nil {
		return nil, v.endErr
	}

	if !v.ready {
		group.mu.Lock()
		defer group.mu.Unlock()
		group.failure = v.failure
		group.notifyChanged()
		return v.changed, nil
	}

	if v.groups == nil {
		v.groups = &viewGroups{members: map[string]map[string]struct{}{}, followed: map[string]*sharedView{}}
		for elem := range v.all {
			v.groups.put(elem, +1)
		}
	}

	v.groups.followed[key] = group
	group.mu.Lock()
	defer group.mu.Unlock()

	for elem := range v.groups.members[key] {
		group.put(elem, +1)
	}

	// An empty change makes the group ready.
	group.apply(nil, nil, false, v.state.Frontier, v.failure)
	return nil, nil
}

func (v *sharedView) detachGroup(key string, group *sharedView) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.groups != nil && v.groups.followed[key] == group {
		delete(v.groups.followed, key)
	}
}

// applyToGroups forwards a change to the followed groups that it touches, or to all if toAll is set. The other groups do not
// learn that anything has happened. The caller holds mu.
func (v *sharedView) applyToGroups(items []flow.Weighted[string], reset, toAll bool) {
	touched := map[string][]flow.Weighted[string]{}
	if toAll {
		for key := range v.groups.followed {
			touched[key] = nil
		}
	}

	for _, it := range items {
		if key := v.groups.put(it.Elem, it.Weight); v.groups.followed[key] != nil {
			touched[key] = append(touched[key], it)
		}
	}

	for key, items := range touched {
		group := v.groups.followed[key]
		group.mu.Lock()
		group.apply(items, flow.AppendBatch(nil, items, follow.Opaque), reset, v.state.Frontier, v.failure)
		group.mu.Unlock()
	}
}

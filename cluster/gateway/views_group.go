package gateway

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The copy of a group is fed by the copy of its whole view. So a change of the view is encoded once, and costs only the groups
// that it touches. The whole view's lock is taken before that of a group.

// viewGroups is what a whole view knows of its groups, by their encoded keys.
type viewGroups struct {
	members  map[string]map[string]struct{}
	followed map[string]*sharedView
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
		if delete(members, elem); len(members) == 0 {
			delete(g.members, key)
		}
	}
	return key
}

// runGroup has v follow one group of a view. It returns why it has stopped.
func (v *sharedView) runGroup(ctx context.Context, whole *sharedView, key string) error {
	defer whole.release(key, v)
	for {
		news, err := whole.feed(key, v)
		if err != nil {
			return err
		}
		select {
		case <-news:
		case <-whole.over:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// feed gives a group its elements, and from then on its changes. While v has none to give, it returns when to try again.
func (v *sharedView) feed(key string, group *sharedView) (again <-chan struct{}, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.ended != nil {
		return nil, v.ended
	}
	if !v.ready {
		group.mu.Lock()
		defer group.mu.Unlock()
		group.failure = v.failure
		group.announce()
		return v.news, nil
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
	group.apply(nil, nil, false, v.state.Frontier, v.failure)
	return nil, nil
}

func (v *sharedView) release(key string, group *sharedView) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.groups != nil && v.groups.followed[key] == group {
		delete(v.groups.followed, key)
	}
}

// share passes a change on to the groups that it touches, or to all. The others do not learn that anything has happened. The
// caller holds mu.
func (v *sharedView) share(items []flow.Weighted[string], reset, toAll bool) {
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

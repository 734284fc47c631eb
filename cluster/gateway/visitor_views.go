package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An API session reads views in two ways. A page of rows is read by a query to the silo's engine (Follow). A watch reads the change
// log of the encoded copy that all sessions share (views_shared.go) on the request's goroutine (FollowView). It asks the
// authorization hook again at intervals of Guest.Every, and after a recheck, which is a call of Silo.Recheck for the view. A group
// here is the rows of one key of a view.

// serveViewRequest runs the function do as a request, if the API session may read a view or a group.
func (v *Visitor) serveViewRequest(ctx context.Context, name string, do func(context.Context) error) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	return v.serveWithQuota(ctx, session.ServiceViews, new(protocol.Request), func(ctx context.Context, _ *protocol.Request) protocol.Reply {
		err := v.mayFollow(ctx, name)
		if err == nil {
			err = do(ctx)
		}
		return protocol.Reply{Error: err}
	}).Error
}

func (v *Visitor) mayFollow(ctx context.Context, name string) (err error) {
	defer v.recoverPanic(session.ServiceViews, &err)
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()
	view, group := wire.SplitGroup(name)
	return (&viewSession{Guest: v.node}).mayFollow(ctx, view, group)
}

// Follow implements wire.Engine for pages. See FollowView.
func (v *Visitor) Follow(ctx context.Context, view string) (wire.Followed, error) {
	q := wire.QueryOf(ctx)
	if q == nil {
		return nil, wire.ErrUnsupported
	}

	plain := wire.WithQuery(ctx, nil) // The reads of rules must not see the query.
	return nil, v.serveViewRequest(plain, wire.GroupName(view, wire.KeyOfEntry(q.From)), func(ctx context.Context) error {
		_, err := v.views.engine.Follow(wire.WithQuery(ctx, q), view)
		return err
	})
}

// FollowView is the Follow of front.Data. It reads the copy that all sessions share, and keeps only a position in its changes.
func (v *Visitor) FollowView(ctx context.Context, name string, changed func(front.Change) bool) error {
	if err := v.node.sessionQuota.acquire(quota.Readers); err != nil {
		return err
	}
	defer v.node.sessionQuota.release(quota.Readers)

	ctx, release := context.WithCancel(ctx)
	defer release()

	var r viewReader

	// A recheck between the hook's answer and the start of the loop would close no channel that the loop knows. This count
	// detects it (missedRecheck).
	rechecks := v.views.rechecks.Load()
	err := v.serveViewRequest(ctx, name, func(requestCtx context.Context) (err error) {
		r.view, err = v.views.acquire(ctx, viewKey{name: name})
		if err == nil {
			_, err = r.view.awaitOpen(requestCtx)
		}
		return err
	})
	if err != nil {
		return err
	}

	recheck := v.views.recheckChan(r.view)
	due := time.Now().Add(v.node.Every)
	for missedRecheck := v.views.rechecks.Load() != rechecks; ctx.Err() == nil; missedRecheck = false {
		change, wake, err := r.next()

		// Checked after the change is taken, so that no change from after a recheck gets through.
		if current := v.views.recheckChan(r.view); missedRecheck || current != recheck || !time.Now().Before(due) {
			recheck = current
			due = time.Now().Add(v.node.Every)
			err = errors.Join(err, v.mayFollow(ctx, name))
		}

		if err != nil {
			return err
		}

		// There is a change.
		if wake == nil {
			if !changed(change) {
				return nil
			}
			continue
		}

		select {
		case <-wake:
		case <-recheck:
		case <-time.After(time.Until(due)):
		case <-ctx.Done():
		}
	}

	return ctx.Err()
}

// viewReader is a position in the changes of a shared copy.
type viewReader struct {
	view    *sharedView
	started bool
	version uint64
}

// next returns the next change: the whole view at first, and whenever the log no longer has the changes after r.version. Without
// a change it returns a channel that is closed when there may be one. In a front.Change, Born has the added elements, and Died the
// removed ones.
func (r *viewReader) next() (c front.Change, wake <-chan struct{}, err error) {
	if !r.started {
		c, err = r.readAll()
		return c, nil, err
	}

	m, wake := r.view.since(r.version)
	switch {
	case m.Behind || m.Failure != nil:
		c, err = r.readAll()
		return c, nil, err
	case m.Version == r.version:
		return c, wake, nil
	}

	r.version = m.Version
	items, err := flow.DecodeBatch(m.Batch, follow.Opaque)
	for _, item := range items {
		if item.Weight > 0 {
			c.Born = append(c.Born, item.Elem)
		} else {
			c.Died = append(c.Died, item.Elem)
		}
	}

	return c, nil, err
}

func (r *viewReader) readAll() (front.Change, error) {
	v := r.view
	v.mu.RLock()
	defer v.mu.RUnlock()

	switch {
	case v.endErr != nil:
		return front.Change{}, fmt.Errorf("the silo has stopped following the view: %v: %w", v.endErr, wire.ErrNotExecuted)
	case v.failure != nil:
		return front.Change{}, front.Refuse(front.Internal, "%v", v.failure)
	}

	r.started = true
	r.version = v.state.Version
	return front.Change{Born: slices.Collect(v.all), Whole: true}, nil
}

package worker

import (
	"context"
	"errors"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file answers the requests of the TypeScript client. Each is a front.Request in JSON, and serve runs for each on a
// goroutine of its own (run_js.go). Reads and writes of variables go to front.Data, which converts between JSON and the
// node's engine. Most other operations are methods of edge.Node. Nothing here needs a browser, so tests run it natively.

// These names stand for the node's own state. The client reads and follows them as if they were variables.
const (
	statusName   = "offline:status"
	pendingName  = "offline:pending"
	refusalsName = "offline:refusals"
	friendsName  = "offline:friends"
	keysName     = "offline:keys:" // followed by the name of a family; the request's key is a prefix
)

// service answers requests with an open node.
type service struct {
	node     *edge.Node
	engine   embedded.Node
	data     front.Data
	receipts *receipts
	pairings map[string]*edge.Meeting // nil without friends. It needs no lock: only browsers have pairings, and they have one thread
}

// open opens the database that c.Dir names, and a node on it that must have the principal user.
func open(ctx context.Context, app Config, c edge.Config, user string) (*service, error) {
	database, err := store.Open(ctx, c.Dir)
	if err != nil {
		return nil, err
	}

	receiptStore := &receipts{Store: database, last: map[string]int64{}}
	c.Grains = app.Grains
	c.Friends = app.Friends
	c.Dir = ""
	c.Store = receiptStore
	node, err := edge.Open(context.WithValue(ctx, embedded.PrincipalKey{}, user), c)
	if err != nil {
		return nil, errors.Join(err, database.Close())
	}

	return newService(app, node, receiptStore, user), nil
}

func newService(app Config, node *edge.Node, receiptStore *receipts, user string) *service {
	s := &service{node: node, engine: wire.Of(node).(embedded.Node), receipts: receiptStore}
	s.data = front.Data{Engine: s.engine, Table: transcode.New(app.Schemas...), Shapes: front.Shapes{}}
	for _, t := range app.Types {
		s.data.Shapes[t.name], _ = t.adapter.(front.Shape) // a zero Type has no adapter
	}

	if app.Friends != nil {
		s.data.Friend = user
		s.pairings = map[string]*edge.Meeting{}
	}

	return s
}

// serve answers a request. In a write, Request.Once names the browser tab, and Request.ID is the write's number. The operation
// "follow" lasts until ctx ends or it fails, and calls changed after each change. Only a query passes the new value to
// changed. For anything else, the tab reads the value when it wants it.
func (s *service) serve(ctx context.Context, message []byte, changed func(value []byte)) ([]byte, error) {
	r, err := s.parse(message)
	if err != nil {
		return nil, err
	}

	switch r.Op {
	case "read":
		if s.isLocalView(r) {
			return s.readLocal(ctx, r)
		}
		return s.read(ctx, r)
	case "tabs":
		return stringsJSON(s.receipts.tabs()), nil
	case "follow":
		if s.isLocalView(r) {
			return nil, s.followLocal(ctx, r, changed)
		}
		err = s.followAny(ctx, r, changed)
	case "overtake":
		err = s.catchUp(ctx, r)
	case "write":
		err = s.receipts.once(ctx, r.Once, r.ID, func(ctx context.Context) error { return s.write(ctx, r.Body) })
	case "forget":
		err = s.receipts.forget(ctx, r.Once)
	case "persist":
		_ = s.engine.Persist(ctx) // If copies cannot be stored, the status reports why.
	case "hold", "create", "release":
		err = s.hold(ctx, r)
	case "share", "unshare", "invite", "accept", "met", "part":
		if device.PeersLinked && s.pairings != nil {
			return s.serveFriends(ctx, r)
		}
		err = front.Refuse(front.Unsupported, "the edge node has no friends. Set the plugin's option friends, or give wasmc -friends")
	case "connect":
		s.connect(ctx)
	case "flush":
		s.connect(ctx)
		err = s.node.Flush(ctx)
	case "redo", "dismiss":
		err = s.redoOrDismiss(ctx, r)
	case "handBack":
		err = s.node.HandBack(ctx)
	case "startOver":
		err = s.startOver(ctx)
	case "close":
		err = s.node.Close()
	default:
		err = front.Refuse(front.Unsupported, "the edge node has no operation %.40q. Reload all tabs", r.Op)
	}

	return nil, err
}

// connect tries to reach a silo immediately, without waiting for the backoff after a failure. The status reports the result.
func (s *service) connect(ctx context.Context) { _, _ = s.node.Online(ctx) }

func (s *service) parse(message []byte) (*front.Request, error) {
	r, err := front.ParseRequest(message)
	if err == nil && r.Name != "" && !strings.HasPrefix(r.Name, "offline:") && s.data.Table.Kind(r.Name) == nil {
		err = front.Refuse(front.NotFound, "the edge node has no %.100q. Build it with the Go package that declares that", r.Name)
	}
	return r, err
}

// forEachRequest parses the requests in a JSON array, and calls use for each of them.
func (s *service) forEachRequest(array []byte, use func(*front.Request) error) error {
	return transcode.Elements(array, func(message []byte) error {
		r, err := s.parse(message)
		if err != nil {
			return err
		}
		return use(r)
	})
}

func (s *service) read(ctx context.Context, r *front.Request) ([]byte, error) {
	switch r.Name {
	case statusName:
		return s.status(), nil
	case pendingName:
		return s.pending(), nil
	case refusalsName:
		return s.refusals(ctx), nil
	case friendsName:
		return stringsJSON(s.node.Friends()), nil
	}

	if keys := s.rangeOf(r); keys != nil {
		all, err := keys.Keys(ctx)
		return stringsJSON(all), err
	}

	value, err := s.data.Read(ctx, r)
	if err != nil {
		return nil, err
	}

	return s.markLocal(r, value), nil
}

// markLocal wraps a value as {"local": true, "value": …} if the request is for a local view or a local query. So a tab can
// tell it from the answer of a silo, or of a Web Worker whose build does not know the flag Request.Local.
func (s *service) markLocal(r *front.Request, value []byte) []byte {
	if s.isLocalView(r) || r.Local && r.Method == front.QueryMethod {
		return front.Object{}.Raw("local", []byte("true")).Raw("value", value).End()
	}
	return value
}

// isLocalView reports whether a request is for a view that the node computes from what it holds.
func (s *service) isLocalView(r *front.Request) bool {
	k := s.data.Table.Kind(r.Name)
	return r.Local && k != nil && k.Is == wire.IsView
}

// rangeOf returns the range of a family's keys that a request names by keysName, or nil for any other request.
func (s *service) rangeOf(r *front.Request) embedded.Range {
	if family, ok := strings.CutPrefix(r.Name, keysName); ok {
		return s.engine.Prefix(family, r.Key)
	}
	return nil
}

// followAny calls followQuery for a query, and follow for any other request.
func (s *service) followAny(ctx context.Context, r *front.Request, changed func(value []byte)) error {
	if r.Method == front.QueryMethod {
		return s.followQuery(ctx, r, changed)
	}
	return s.follow(ctx, r, func() { changed(nil) })
}

// follow calls changed when the node has a copy of what the request names, and after each change of it. It ends with an error.
func (s *service) follow(ctx context.Context, r *front.Request, changed func()) error {
	if r.Name == statusName || r.Name == pendingName || r.Name == refusalsName || r.Name == friendsName {
		// The status also reports that the browser has deleted the database, which Node.Watch does not notice.
		if r.Name == statusName {
			defer context.AfterFunc(s.receipts.lifetime(), changed)()
		}

		// For the refusals, signal only once at the start, and then whenever their count changes.
		refused := -1
		for status := range s.node.Watch(ctx) {
			if r.Name != refusalsName || status.Refused != refused {
				refused = status.Refused
				changed()
			}
		}

		return edge.ErrClosed
	}

	if keys := s.rangeOf(r); keys != nil {
		for _, err := range keys.Watch(ctx) {
			if err != nil {
				return err
			}
			changed()
		}
	}

	id, err := s.data.Target(r)
	if err != nil {
		return err
	}
	if k := s.data.Table.Kind(r.Name); k.Is == wire.IsView {
		return s.data.FollowView(ctx, k, r, changed)
	}

	// A wire.Tail is a watcher's position in the variable's changes. With a Tail, each read after the first waits for a change.
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = new(wire.Tail) })
	for {
		if err := s.engine.Read(ctx, id, func(wire.Object) {}); err != nil {
			return err
		}
		changed()
	}
}

// followQuery calls changed with what read would return, once at the start and then whenever the result changes. The query keeps
// its rows meanwhile, so a change does not cost a read of the whole source. It ends with an error.
func (s *service) followQuery(ctx context.Context, r *front.Request, changed func(value []byte)) error {
	return s.data.Watch(ctx, r, func(update front.Update) error {
		return transcode.Members(update.JSON, func(name string, page []byte) error {
			if name == "value" {
				changed(s.markLocal(r, page))
			}
			return nil
		})
	})
}

// catchUp serves the operation "overtake". It waits until the node's copy of a variable includes all that the silos have now.
func (s *service) catchUp(ctx context.Context, r *front.Request) error {
	id, err := s.data.Target(r)
	if err != nil {
		return err
	}
	return s.engine.Overtake(ctx, id)
}

// write applies the edits in a JSON array. Several edits form a group, so they take effect atomically.
func (s *service) write(ctx context.Context, edits []byte) error {
	count := 0
	if err := transcode.Elements(edits, func([]byte) error {
		count++
		return nil
	}); err != nil {
		return err
	}

	edit := func(ctx context.Context) error {
		return s.forEachRequest(edits, func(r *front.Request) error { return s.data.Write(ctx, r) })
	}
	if count > 1 {
		return s.node.Group(ctx, edit)
	}

	return edit(ctx)
}

// holdable is a variable or a view.
type holdable wire.ID

func (h holdable) ID() wire.ID { return wire.ID(h) }

// holdables returns the variables, views and key ranges that a JSON array of requests names.
func (s *service) holdables(array []byte) (handles []edge.Holdable, err error) {
	err = s.forEachRequest(array, func(r *front.Request) error {
		if keys := s.rangeOf(r); keys != nil {
			handles = append(handles, keys)
			return nil
		}

		if s.isLocalView(r) {
			return front.Wrong("local", "view %s is computed from what the node holds. Hold its variables instead", r.Name)
		}

		id, err := s.data.Target(r)
		handles = append(handles, holdable(id))
		return err
	})

	return handles, err
}

func (s *service) hold(ctx context.Context, r *front.Request) error {
	handles, err := s.holdables(r.Body)
	switch {
	case err != nil:
		return err
	case r.Op == "create":
		return s.node.Create(ctx, handles...)
	case r.Op == "hold":
		return s.node.Hold(ctx, handles...)
	}

	s.node.Release(handles...)
	return nil
}

// redoOrDismiss redoes or dismisses refusals. It skips refusals that no longer exist, so that tabs can safely retry the request.
func (s *service) redoOrDismiss(ctx context.Context, r *front.Request) error {
	requested := map[string]bool{}
	err := transcode.Elements(r.Body, func(json []byte) error {
		id, err := transcode.Text(json)
		requested[id] = true
		return err
	})
	if err != nil {
		return err
	}

	var refusals []*edge.Refusal
	for _, refusal := range s.node.Refused() {
		if requested[s.engine.NameOf(refusal)] {
			refusals = append(refusals, refusal)
		}
	}

	if r.Op == "dismiss" {
		s.node.Dismiss(refusals...)
		return nil
	}

	for _, refusal := range refusals {
		if err := s.node.Redo(ctx, refusal); err != nil && !errors.Is(err, edge.ErrDismissed) {
			return err
		}
	}

	return nil
}

// startOver calls Node.StartOver, which resets the database to that of a new device, if the database does not match the cluster. It
// does nothing if the node can connect without it, because another tab may have started over already.
func (s *service) startOver(ctx context.Context) error {
	_, err := s.node.Online(ctx)
	if mismatch, ok := errors.AsType[*edge.Mismatch](err); ok && mismatch.What == "cluster" {
		return s.node.StartOver(ctx)
	}
	return err
}

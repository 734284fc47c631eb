package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file turns the method, path and query of an HTTP request into a front.Request, just as a socket's message becomes one.
// respond (http.go) calls caller.route before it reads the body. A path is /{root}/{name}/{key}/…, and a key of "-" stands for
// the parameter key. docs/http.md lists the routes.

// route is what the URL and the method of a request mean.
type route struct {
	front.Request
	query  url.Values
	isPost bool // the method is POST; respond clears it for a query, which changes nothing
	// keyInQuery means that the key is in the query parameter "key" instead of the path.
	keyInQuery bool
	// keyInBody means that the key is known only when the body has been read: see front.Inner.
	keyInBody bool

	principal string // for the request log; "" until the login is checked

	allow    string // the HTTP methods that the URL allows
	accepted bool   // the work continues after the answer
	iterates bool   // it calls a method that returns an iterator
}

const (
	onlyGet, onlyPost, getAndPost = "GET", "POST", "GET, POST"
	// defaultPageSize is the page size of a request that specifies none.
	defaultPageSize = "50"
)

var errNoRoute = front.Refuse(front.NotFound,
	"there is no such route. Paths begin with /grains, /variables, /views, /queries, /streams, /sagas, /outcomes, /files or /addresses. "+
		"If the handler is mounted below a prefix, use http.StripPrefix")

// noRoute returns an error that explains what is wrong with a path that begins with root.
func noRoute(root string) error {
	const slash = ". Write a slash inside a key as %2F"
	pattern, known := map[string]string{
		"grains":    "{kind}/{key}/{Method}" + slash,
		"variables": "{name}/{key}" + slash,
		"streams":   "{name}/{key}" + slash,
		"sagas":     "{name}/{id}, which /data, /result, /signals/{signal}, /signals/{signal}/{round}, /cancel, /resume or /abandon may follow" + slash,
		"views":     "{name}?group=… or /views/{name}/page?group=…",
		"queries":   "{variable}/{key} or /queries/{view}?group=…" + slash,
		"outcomes":  "{id}",
	}[root]
	if !known {
		return errNoRoute
	}

	return front.Refuse(front.NotFound, "there is no such route. Use /%s/%s", root, pattern)
}

// checkQuery refuses a parameter that would have no effect.
func (h *handler) checkQuery(root string, rt *route) error {
	known := []string{"key"}
	switch {
	case root == "views" && rt.Size != 0:
		known = []string{"group", "size", "after"}
	case root == "views":
		known = []string{"group"}
	case root == "queries":
		known = []string{"key", "group", "q"}
	case rt.Op == "call":
		known = []string{"key", "args"}
	case rt.Op == "events":
		known = []string{"key", "after"}
	}

	for name, values := range rt.query {
		switch {
		case slices.Contains(h.Query, name):
		case !slices.Contains(known, name):
			return front.Wrong(name, "this route has no such parameter, only %s. If your own code reads it, add it to APIConfig.Query",
				strings.Join(known, ", "))
		case name == "key" && !rt.keyInQuery && values[0] != rt.Key:
			return front.Wrong(name, "the path names another key. Write - in its place. If your own code reads the parameter, add it to APIConfig.Query")
		case len(values) > 1:
			return front.Wrong(name, "the parameter comes twice")
		}
	}

	return nil
}

// route fills in a route. An http.ServeMux would redirect keys that are empty or dots, and would not answer with a problem in
// JSON.
func (c *caller) route(r *http.Request, rt *route) (err error) {
	parts := strings.SplitN(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/", 6)
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // EscapedPath is valid.
	}

	if len(parts) < 2 {
		return noRoute(parts[0])
	}

	if r.URL.RawQuery != "" {
		rt.query, err = url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return front.Wrong("query", "%v", err)
		}
	}

	rt.Name, rt.isPost, rt.allow = parts[1], r.Method == http.MethodPost, getAndPost
	rest := parts[2:]
	keyed := len(rest) > 0

	// ?key= gives the key if the path has "-" in its place. It also does if the path has no key, unless the application
	// reads that parameter itself. Without ?key=, "-" is an ordinary key.
	rt.keyInQuery = keyed && rest[0] == "-" || !keyed && !slices.Contains(c.Query, "key")
	if rt.keyInQuery && rt.query.Has("key") {
		rt.Key, keyed = rt.query.Get("key"), true
	} else if keyed {
		rt.Key = rest[0]
	}

	switch root := parts[0]; {
	case root == "grains" && len(rest) == 2:
		err = c.routeCall(rt, rest[1])
	case root == "variables" && len(rest) <= 1:
		err = c.routeVariable(rt, keyed)
	case root == "views" && (len(rest) == 0 || len(rest) == 1 && rest[0] == "page"):
		err = c.routeView(rt, len(rest) == 1)
	case root == "queries" && len(rest) <= 1:
		err = c.routeQuery(rt, keyed)
	case root == "streams" && len(rest) <= 1:
		rt.After = cmp.Or(r.Header.Get("Last-Event-Id"), rt.query.Get("after"))
		err = c.routeStream(rt, keyed)
	case root == "sagas" && len(rest) > 0:
		err = routeSaga(rt, rest[1:])
	case root == "outcomes" && len(rest) == 0:
		rt.Op, rt.Key, rt.allow = "outcome", rt.Name, onlyPost
	default:
		err = noRoute(root)
	}

	if rt.Op == "read" && strings.Contains(r.Header.Get("Accept"), eventStream) {
		rt.Op = "watch"
	}

	allowed := rt.isPost && rt.allow != onlyGet || r.Method == http.MethodGet && rt.allow != onlyPost
	if err == nil && !allowed {
		return front.Refuse(methodNotAllowed, "this route takes only %s", rt.allow)
	}

	return cmp.Or(err, c.checkQuery(parts[0], rt))
}

func (c *caller) routeCall(rt *route, method string) error {
	rt.Op, rt.Method, rt.Body = "call", method, []byte(rt.query.Get("args"))
	k, m, err := c.servedMethod(&rt.Request)
	if err == nil && !rt.keyInBody {
		err = front.CheckKey(k, rt.Key)
	}

	if err != nil {
		return err
	}
	if rt.isPost && len(rt.Body) > 0 {
		return front.Wrong("args", "a POST has its arguments in the body")
	}

	rt.accepted, rt.iterates = m.OneWay || m.Durable, m.Stream

	// GET is only for readonly methods, and not for the methods of a presence room (a grain that tracks who is online).
	if hosted, _ := c.apiSession.Hosted(rt.Name); !m.ReadOnly || hosted.Presence() != nil { // Any page can cause a GET with the user's cookies.
		rt.allow = onlyPost
	}

	return nil
}

func (c *caller) routeVariable(rt *route, keyed bool) error {
	rt.Op = "read"
	if rt.isPost {
		rt.Op = "write"
	}

	k, err := c.data.Kind(rt.Name, wire.IsVariable)
	if err == nil && k.Key != "" && !keyed {
		rt.Op, rt.allow = "keys", onlyGet
	}

	return err
}

func (c *caller) routeStream(rt *route, keyed bool) error {
	rt.Op = "events"
	if rt.isPost {
		rt.Op = "publish"
	}

	k, err := c.data.Kind(rt.Name, wire.IsStream)
	if err == nil && k.Key != "" && !keyed {
		return front.Wrong("key", "stream %s has keys. Add one to the path", k.Name)
	}

	return err
}

func (c *caller) routeView(rt *route, paged bool) error {
	rt.Op, rt.After, rt.allow = "read", rt.query.Get("after"), onlyGet
	k, err := c.data.Kind(rt.Name, wire.IsView)
	if err != nil {
		return err
	}

	rt.readGroup(k)
	if paged {
		rt.Size, err = strconv.ParseInt(cmp.Or(rt.query.Get("size"), defaultPageSize), 10, 64)
		if err != nil || rt.Size == 0 {
			return front.Wrong("size", "give a positive number")
		}
	}

	return nil
}

// readGroup sets Group to the JSON of the key that selects a view's rows. The parameter is quoted if the key is a string, or if
// it is not valid JSON.
func (rt *route) readGroup(k *transcode.Kind) {
	if group := rt.query.Get("group"); rt.query.Has("group") {
		isText := k.Value.Class == transcode.Entry && k.Value.Of[0].Class == transcode.String
		rt.Group = []byte(group)
		if isText || !json.Valid(rt.Group) {
			rt.Group = transcode.AppendText(nil, group)
		}
	}
}

func (c *caller) routeQuery(rt *route, keyed bool) error {
	rt.Op, rt.Method, rt.Body = "read", front.QueryMethod, []byte(rt.query.Get("q"))
	k, err := c.data.Kind(rt.Name, wire.IsVariable, wire.IsView)
	switch {
	case err != nil:
		return err
	case rt.isPost && len(rt.Body) > 0:
		return front.Wrong("q", "a POST has its query in the body")
	case k.Key != "" && !keyed:
		return front.Wrong("key", "variable %s has keys. Add one to the path", k.Name)
	case k.Is == wire.IsView && keyed:
		return front.Wrong("key", "the key of a view is the parameter group. Move it there")
	}

	rt.readGroup(k)
	return nil
}

// routeSaga reads what follows the id of a run.
func routeSaga(rt *route, rest []string) error {
	rt.Op, rt.Method = "saga", strings.Join(rest, "/")
	switch {
	case len(rest) == 0 && rt.isPost:
		rt.Method, rt.accepted = "start", true
	case len(rest) == 0:
		rt.Method = "status"
	case len(rest) == 2 && rest[0] == "signals":
		rt.Method, rt.Signal, rt.allow = "signal", rest[1], onlyPost
	case len(rest) == 3 && rest[0] == "signals":
		rt.Method, rt.Signal, rt.allow = "signal", rest[1], onlyPost
		var err error
		rt.Round, err = strconv.ParseInt(rest[2], 10, 64)
		if err != nil || rt.Round < 1 {
			return errWrongRound
		}
	case rt.Method == "result" && rt.isPost:
		rt.Method = startAndWait
	case rt.Method == "result": // takes GET and POST
	case rt.Method == "data":
		rt.allow = onlyGet
	case rt.Method == "cancel" || rt.Method == "resume" || rt.Method == "abandon":
		rt.allow = onlyPost
	default:
		return noRoute("sagas")
	}

	return nil
}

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

// This file turns the method, path and query of an HTTP request into a front.Request, the same that a socket's message
// gives. respond (http.go) calls caller.route before it reads the body. A path is /{root}/{name}/{key}/…, and a key of "-"
// stands for the parameter key. docs/http.md lists the routes.

// route is what the URL and the method of a request mean.
type route struct {
	front.Request
	query url.Values
	posts bool // the method is POST; respond clears it for a query, which changes nothing
	// keyInQuery says that the path leaves the key to the parameter of that name.
	keyInQuery bool
	// keyInBody says that the key is known only when the body has been read: see front.Inner.
	keyInBody bool

	principal string // for the request log; "" until the login is checked

	allow    string // the methods that the URL takes
	accepted bool   // the work goes on after the answer
	iterates bool   // it calls a method that returns an iterator
}

const (
	onlyGet, onlyPost, getAndPost = "GET", "POST", "GET, POST"
	// usualPage is the size of a page that names none.
	usualPage = "50"
)

var errNoRoute = front.Refuse(front.NotFound,
	"there is no such route. Paths begin with /grains, /variables, /views, /queries, /streams, /sagas, /files or /addresses. "+
		"If the handler is mounted below a prefix, use http.StripPrefix")

// noRoute says what is wrong with a path that begins with root.
func noRoute(root string) error {
	const slash = ". Write a slash inside a key as %2F"
	form, known := map[string]string{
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

	return front.Refuse(front.NotFound, "there is no such route. Use /%s/%s", root, form)
}

// checkQuery refuses a parameter that would have no effect.
func (h *handler) checkQuery(root string, to *route) error {
	known := []string{"key"}
	switch {
	case root == "views" && to.Size != 0:
		known = []string{"group", "size", "after"}
	case root == "views":
		known = []string{"group"}
	case root == "queries":
		known = []string{"key", "group", "q"}
	case to.Op == "call":
		known = []string{"key", "args"}
	case to.Op == "events":
		known = []string{"key", "after"}
	}

	for name, values := range to.query {
		switch {
		case slices.Contains(h.Query, name):
		case !slices.Contains(known, name):
			return front.Wrong(name, "this route has no such parameter, only %s. If your own code reads it, add it to APIConfig.Query",
				strings.Join(known, ", "))
		case name == "key" && !to.keyInQuery && values[0] != to.Key:
			return front.Wrong(name, "the path names another key. Write - in its place. If your own code reads the parameter, add it to APIConfig.Query")
		case len(values) > 1:
			return front.Wrong(name, "the parameter comes twice")
		}
	}

	return nil
}

// route fills in a route. An http.ServeMux would redirect keys that are empty or dots, and answer without a problem.
func (c *caller) route(r *http.Request, to *route) (err error) {
	parts := strings.SplitN(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/", 6)
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // EscapedPath is valid.
	}

	if len(parts) < 2 {
		return noRoute(parts[0])
	}

	if r.URL.RawQuery != "" {
		to.query, err = url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return front.Wrong("query", "%v", err)
		}
	}

	to.Name, to.posts, to.allow = parts[1], r.Method == http.MethodPost, getAndPost
	rest := parts[2:]
	keyed := len(rest) > 0

	// ?key= gives the key if the path has "-" in its place. It also does if the path has no key, unless the application
	// reads that parameter itself. Without ?key=, "-" is an ordinary key.
	to.keyInQuery = keyed && rest[0] == "-" || !keyed && !slices.Contains(c.Query, "key")
	if to.keyInQuery && to.query.Has("key") {
		to.Key, keyed = to.query.Get("key"), true
	} else if keyed {
		to.Key = rest[0]
	}

	switch root := parts[0]; {
	case root == "grains" && len(rest) == 2:
		err = c.routeCall(to, rest[1])
	case root == "variables" && len(rest) <= 1:
		err = c.routeVariable(to, keyed)
	case root == "views" && (len(rest) == 0 || len(rest) == 1 && rest[0] == "page"):
		err = c.routeView(to, len(rest) == 1)
	case root == "queries" && len(rest) <= 1:
		err = c.routeQuery(to, keyed)
	case root == "streams" && len(rest) <= 1:
		to.After = cmp.Or(r.Header.Get("Last-Event-Id"), to.query.Get("after"))
		err = c.routeStream(to, keyed)
	case root == "sagas" && len(rest) > 0:
		err = routeSaga(to, rest[1:])
	case root == "outcomes" && len(rest) == 0:
		to.Op, to.Key, to.allow = "outcome", to.Name, onlyPost
	default:
		err = noRoute(root)
	}

	if to.Op == "read" && strings.Contains(r.Header.Get("Accept"), eventStream) {
		to.Op = "watch"
	}

	allowed := to.posts && to.allow != onlyGet || r.Method == http.MethodGet && to.allow != onlyPost
	if err == nil && !allowed {
		return front.Refuse(methodNotAllowed, "this route takes only %s", to.allow)
	}

	return cmp.Or(err, c.checkQuery(parts[0], to))
}

func (c *caller) routeCall(to *route, method string) error {
	to.Op, to.Method, to.Body = "call", method, []byte(to.query.Get("args"))
	k, m, err := c.servedMethod(&to.Request)
	if err == nil && !to.keyInBody {
		err = front.CheckKey(k, to.Key)
	}

	if err != nil {
		return err
	}
	if to.posts && len(to.Body) > 0 {
		return front.Wrong("args", "a POST has its arguments in the body")
	}

	to.accepted, to.iterates = m.OneWay || m.Durable, m.Stream

	// GET is only for readonly methods, and not for those of a room of presence.
	if hosted, _ := c.visitor.Hosted(to.Name); !m.ReadOnly || hosted.Presence() != nil { // Any page can cause a GET with the user's cookies.
		to.allow = onlyPost
	}

	return nil
}

func (c *caller) routeVariable(to *route, keyed bool) error {
	to.Op = "read"
	if to.posts {
		to.Op = "write"
	}

	k, err := c.data.Kind(to.Name, wire.IsVariable)
	if err == nil && k.Key != "" && !keyed {
		to.Op, to.allow = "keys", onlyGet
	}

	return err
}

func (c *caller) routeStream(to *route, keyed bool) error {
	to.Op = "events"
	if to.posts {
		to.Op = "publish"
	}

	k, err := c.data.Kind(to.Name, wire.IsStream)
	if err == nil && k.Key != "" && !keyed {
		return front.Wrong("key", "stream %s has keys. Add one to the path", k.Name)
	}

	return err
}

func (c *caller) routeView(to *route, paged bool) error {
	to.Op, to.After, to.allow = "read", to.query.Get("after"), onlyGet
	k, err := c.data.Kind(to.Name, wire.IsView)
	if err != nil {
		return err
	}

	to.readGroup(k)
	if paged {
		to.Size, err = strconv.ParseInt(cmp.Or(to.query.Get("size"), usualPage), 10, 64)
		if err != nil || to.Size == 0 {
			return front.Wrong("size", "give a positive number")
		}
	}

	return nil
}

// readGroup sets Group to the JSON of the key that selects a view's rows. The parameter is quoted if the key is a string, or
// if it is no JSON.
func (to *route) readGroup(k *transcode.Kind) {
	if group := to.query.Get("group"); to.query.Has("group") {
		isText := k.Value.Class == transcode.Entry && k.Value.Of[0].Class == transcode.String
		to.Group = []byte(group)
		if isText || !json.Valid(to.Group) {
			to.Group = transcode.AppendText(nil, group)
		}
	}
}

func (c *caller) routeQuery(to *route, keyed bool) error {
	to.Op, to.Method, to.Body = "read", front.QueryMethod, []byte(to.query.Get("q"))
	k, err := c.data.Kind(to.Name, wire.IsVariable, wire.IsView)
	switch {
	case err != nil:
		return err
	case to.posts && len(to.Body) > 0:
		return front.Wrong("q", "a POST has its query in the body")
	case k.Key != "" && !keyed:
		return front.Wrong("key", "variable %s has keys. Add one to the path", k.Name)
	case k.Is == wire.IsView && keyed:
		return front.Wrong("key", "the key of a view is the parameter group. Move it there")
	}

	to.readGroup(k)
	return nil
}

// routeSaga reads what follows the id of a run.
func routeSaga(to *route, rest []string) error {
	to.Op, to.Method = "saga", strings.Join(rest, "/")
	switch {
	case len(rest) == 0 && to.posts:
		to.Method, to.accepted = "start", true
	case len(rest) == 0:
		to.Method = "status"
	case len(rest) == 2 && rest[0] == "signals":
		to.Method, to.Signal, to.allow = "signal", rest[1], onlyPost
	case len(rest) == 3 && rest[0] == "signals":
		to.Method, to.Signal, to.allow = "signal", rest[1], onlyPost
		var err error
		to.Round, err = strconv.ParseInt(rest[2], 10, 64)
		if err != nil || to.Round < 1 {
			return errWrongRound
		}
	case to.Method == "result" && to.posts:
		to.Method = startAndWait
	case to.Method == "result": // takes GET and POST
	case to.Method == "data":
		to.allow = onlyGet
	case to.Method == "cancel" || to.Method == "resume" || to.Method == "abandon":
		to.allow = onlyPost
	default:
		return noRoute("sagas")
	}

	return nil
}

// Package dashboard serves the data of the live page's views as JSON, and makes the changes that its users ask for. Package live
// has the page, and checks who may open it before a request gets here.
//
// Everything goes through what siloctl and the API use: a records.Reader, the puts of package operations, the query engine, and
// an api.Administrator. Reads are GET requests, whose keys are percent-encoded bytes. Changes are POST requests with JSON, whose
// keys are escaped as docs/http.md describes it for strings that are not UTF-8. An error is plain text, with one of these statuses:
//
//	400  the request is wrong, and would fail again
//	403  a setting is missing
//	409  the value has changed since it was read; nothing was written
//	422  the method has returned an error
//	503  the request has had no effect, and may succeed later
//	504  the change may or may not have been made
package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/api"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Config is what the handler depends on.
type Config struct {
	// As in silo.Live.
	Keys, Values, Requests, Changes bool

	Life   context.Context // ends when the silo stops
	Log    *slog.Logger
	Kinds  map[string]wire.Kind
	Engine wire.Engine
	Calls  *api.Administrator
	// Admin returns that of the silo's present incarnation.
	Admin func() (*operations.Admin, error)
	Users Users
	// Searches is shared by all handlers of a silo.
	Searches *Searches

	shared *singleflight.Group // lets concurrent readers share one round of requests to the silos
}

// Users describes those whom the caller lets in.
type Users struct {
	// Who names the sender of a request, for the log. The details are pairs of names and texts.
	Who func(*http.Request) (principal string, details []string)
	// ReadOnly is the answer to a request that requires Config.Changes, if that is off.
	ReadOnly string
}

const (
	timeout = 30 * time.Second
	// pageSize is the number of rows of a table, unless a query chooses it.
	pageSize = 50
	maxBody  = 16 << 20
)

// setting is what a route requires.
type setting struct {
	isOn    bool
	refusal string
}

// New returns the handler of the paths below /live/api.
func New(c Config) http.Handler {
	c.shared = new(singleflight.Group)
	open := setting{isOn: true}
	values := setting{c.Values, "Keys and values may be personal data. Set Config.Live.Values or LIVE_VALUES to see them here"}
	requests := setting{c.Requests, "The request log is off. Set Config.Live.Requests or LIVE_REQUESTS on all silos"}
	changes := setting{c.Changes, c.Users.ReadOnly}
	paths := http.NewServeMux()
	route := func(pattern string, needs setting, serve func(*request) (any, error)) {
		paths.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { c.serve(w, r, needs, serve) })
	}
	paths.HandleFunc("GET /config", func(w http.ResponseWriter, _ *http.Request) { // It also answers without a majority.
		writeJSON(w, map[string]bool{"values": c.Values, "requests": c.Requests, "changes": c.Changes})
	})
	route("GET /history", open, (*request).history)
	route("GET /graph", open, (*request).graph)
	route("GET /requests", requests, (*request).requests)
	route("GET /kinds", values, (*request).kinds)
	route("GET /rows", values, (*request).rows)
	route("GET /entries", values, (*request).entries)
	route("GET /search", values, (*request).search)
	route("GET /key", values, (*request).key)
	route("GET /csv", values, (*request).csv)
	route("GET /runs", values, (*request).runs)
	route("GET /run", values, (*request).run)
	route("GET /reminders", values, (*request).reminders)
	route("GET /file", changes, (*request).file)
	route("GET /letters", changes, (*request).letters)
	route("POST /put", changes, (*request).put)
	route("POST /remove", changes, (*request).remove)
	route("POST /call", changes, (*request).call)
	route("POST /run", changes, (*request).controlRun)
	route("POST /cancel-reminder", changes, (*request).cancelReminder)
	route("POST /letters", changes, (*request).changeLetters)

	return paths
}

// request is one request that has passed the settings.
type request struct {
	*Config
	admin *operations.Admin
	ctx   context.Context
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	// change is the log of the change that the request makes. It is nil until audit.
	change *slog.Logger
}

// written is the answer of a route that has written the response itself.
type written struct{}

func (c *Config) serve(w http.ResponseWriter, r *http.Request, needs setting, serve func(*request) (any, error)) {
	if !needs.isOn {
		http.Error(w, needs.refusal, http.StatusForbidden)
		return
	}

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.Life, cancel)()

	q := &request{Config: c, w: w, r: r.WithContext(ctx)}
	q.ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()

	var answer any
	var err error
	q.query, err = url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		err = wrong(err)
	} else {
		q.admin, err = c.Admin()
		if err == nil {
			answer, err = serve(q)
		}
	}

	q.auditOutcome(err)
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
	} else if _, done := answer.(written); !done {
		writeJSON(w, answer)
	}
}

func writeJSON(w http.ResponseWriter, answer any) {
	b, err := json.Marshal(answer)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(b) // It fails only if the browser has gone.
}

// failure is an error with its HTTP status. Other errors have 503.
type failure struct {
	error
	status int
}

func wrong(err error) error { return failure{err, http.StatusBadRequest} }

func wrongf(format string, args ...any) error { return wrong(fmt.Errorf(format, args...)) }

func statusOf(err error) int {
	if f, ok := errors.AsType[failure](err); ok {
		return f.status
	}
	return http.StatusServiceUnavailable
}

// explained returns the error of a call or of a change, with the status of its fate.
func explained(err error) error {
	if err == nil {
		return nil
	}

	switch p := front.Explain(err); {
	case p.Fate == front.Unknown:
		return failure{fmt.Errorf("%w. It may have taken effect, so check before you repeat it", err), http.StatusGatewayTimeout}
	case p.Fate == front.Run:
		return failure{err, http.StatusUnprocessableEntity}
	case !p.Retry:
		return wrong(err)
	}

	return err
}

func (q *request) decode(into any) error {
	b, err := io.ReadAll(http.MaxBytesReader(q.w, q.r.Body, maxBody))
	if err == nil {
		err = json.Unmarshal(b, into)
	}

	if err != nil {
		return wrongf("the request cannot be read: %w", err)
	}

	return nil
}

// longestLogged bounds each text in the log, because none has been checked yet.
const longestLogged = 1024

// audit logs a change before it can take effect, and returns its author. more has pairs of names and texts.
func (q *request) audit(action, kind, key string, more ...string) actor.Peer {
	principal, details := q.Users.Who(q.r)
	from := actor.Peer{Addr: q.r.RemoteAddr, Principal: principal}
	more = append(details, more...)
	var attrs []any
	for _, s := range append([]string{"action", action, "kind", kind, "key", key, "principal", from.Principal, "from", from.Addr}, more...) {
		attrs = append(attrs, wire.Cut(s, longestLogged))
	}

	q.change = q.Log.With(attrs...)
	q.change.InfoContext(sparse.Always(q.ctx), "an administrator makes a change on the dashboard")
	return from
}

// auditOutcome logs how a change has ended. It leaves out the error, which may quote values.
func (q *request) auditOutcome(err error) {
	if q.change == nil {
		return
	}

	outcome := "done"
	if err != nil {
		byStatus := map[int]string{http.StatusBadRequest: "refused", http.StatusConflict: "conflict", http.StatusGatewayTimeout: "unknown"}
		outcome = cmp.Or(byStatus[statusOf(err)], "failed")
	}

	q.change.InfoContext(sparse.Always(q.ctx), "a change on the dashboard has ended", "outcome", outcome)
}

// kind returns a grain, a variable or a saga, and a reader that knows it.
func (q *request) kind(name string) (records.Reader, *records.Kind, error) {
	reader, err := q.admin.Reader()
	if err != nil {
		return reader, nil, err
	}

	k, err := reader.Catalog.Find(name)
	if err != nil {
		err = wrong(err)
	}

	return reader, k, err
}

// text is a string whose JSON keeps bytes that are not UTF-8.
type text string

func (t text) MarshalJSON() ([]byte, error) { return transcode.AppendText(nil, string(t)), nil }

func (t *text) UnmarshalJSON(b []byte) error {
	s, err := transcode.Text(b)
	*t = text(s)
	return err
}

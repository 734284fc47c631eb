// Package dashboard serves the dashboard's data as JSON, and makes the changes that its users ask for. Package live
// implements the web page, and checks who may open it before a request gets here.
//
// Everything goes through what siloctl and the API use: a records.Reader, the write methods of package operations, the query
// engine, and an api.Administrator. Reads are GET requests, whose keys are percent-encoded bytes. Changes are POST requests with
// JSON, whose keys are escaped as docs/http.md describes it for strings that are not UTF-8. An error is plain text, with one of
// these statuses:
//
//	400  the request is invalid, and would fail again
//	403  a setting is missing
//	409  the value has changed since it was read; nothing was written
//	422  the method has returned an error
//	503  the request has had no effect, and may succeed later
//	504  the change may or may not have been made
//
// # Terms
//
//   - The page is the dashboard's front end, which runs in a browser.
//   - A record (records.Record) is one stored value, and a row is a record that the page shows in a table. An entry is one
//     element of a map or a set.
//   - A tag is a hash of a stored value, like an ETag. A change sends the tag that was read, and fails if the value has changed
//     since. The tag "none" (records.Absent) means that nothing is stored.
//   - A records.Form is a type descriptor, from which the page builds table columns and input fields.
//   - A repair replaces the data or the signals of a saga run that has paused after a failure. A signal is a value that is sent
//     to a run. The field Round counts the iterations of a saga's step inside a loop.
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
	// Admin returns the operations.Admin of the silo's current incarnation.
	Admin func() (*operations.Admin, error)
	Users Users
	// Searches is shared by all handlers of a silo.
	Searches *Searches

	flights *singleflight.Group // lets concurrent readers share one set of requests to the silos
}

// Users describes the users whom the caller of New admits.
type Users struct {
	// Who identifies the sender of a request, for the log. The details are alternating names and values.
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

// requirement is a setting that a route requires, with the message for requests that lack it.
type requirement struct {
	isMet   bool
	refusal string
}

// New returns the handler of the paths below /live/api.
func New(c Config) http.Handler {
	c.flights = new(singleflight.Group)
	unrestricted := requirement{isMet: true}
	values := requirement{c.Values, "Keys and values may be personal data. Set Config.Live.Values or LIVE_VALUES to see them here"}
	requests := requirement{c.Requests, "The request log is off. Set Config.Live.Requests or LIVE_REQUESTS on all silos"}
	changes := requirement{c.Changes, c.Users.ReadOnly}
	mux := http.NewServeMux()
	route := func(pattern string, required requirement, serve func(*request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { c.serve(w, r, required, serve) })
	}
	mux.HandleFunc("GET /config", func(w http.ResponseWriter, _ *http.Request) { // It also answers without a majority.
		writeJSON(w, map[string]bool{"values": c.Values, "requests": c.Requests, "changes": c.Changes})
	})
	route("GET /history", unrestricted, (*request).history)
	route("GET /graph", unrestricted, (*request).graph)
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
	route("GET /letters", changes, (*request).deadLetters)
	route("POST /put", changes, (*request).put)
	route("POST /remove", changes, (*request).remove)
	route("POST /call", changes, (*request).call)
	route("POST /run", changes, (*request).controlRun)
	route("POST /cancel-reminder", changes, (*request).cancelReminder)
	route("POST /letters", changes, (*request).changeDeadLetters)

	return mux
}

// request is one request that meets the requirement of its route.
type request struct {
	*Config
	admin *operations.Admin
	ctx   context.Context
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	// changeLog is the logger for the change that the request makes. It is nil until audit is called.
	changeLog *slog.Logger
}

// alreadyWritten is the answer of a route that has written the response itself.
type alreadyWritten struct{}

func (c *Config) serve(w http.ResponseWriter, r *http.Request, required requirement, serve func(*request) (any, error)) {
	if !required.isMet {
		http.Error(w, required.refusal, http.StatusForbidden)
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
		err = badRequest(err)
	} else {
		q.admin, err = c.Admin()
		if err == nil {
			answer, err = serve(q)
		}
	}

	q.auditOutcome(err)
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
	} else if _, done := answer.(alreadyWritten); !done {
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

// httpError is an error with its HTTP status. Other errors have 503.
type httpError struct {
	error
	status int
}

func badRequest(err error) error { return httpError{err, http.StatusBadRequest} }

func badRequestf(format string, args ...any) error { return badRequest(fmt.Errorf(format, args...)) }

func statusOf(err error) int {
	if f, ok := errors.AsType[httpError](err); ok {
		return f.status
	}
	return http.StatusServiceUnavailable
}

// withStatus returns the error of a call or of a change, with the HTTP status for its outcome: whether it has run, has not run, or
// may have run. front.Explain reports that outcome in the field Fate.
func withStatus(err error) error {
	if err == nil {
		return nil
	}

	switch p := front.Explain(err); {
	case p.Fate == front.Unknown:
		return httpError{fmt.Errorf("%w. It may have taken effect, so check before you repeat it", err), http.StatusGatewayTimeout}
	case p.Fate == front.Run:
		return httpError{err, http.StatusUnprocessableEntity}
	case !p.Retry:
		return badRequest(err)
	}

	return err
}

func (q *request) decode(dest any) error {
	b, err := io.ReadAll(http.MaxBytesReader(q.w, q.r.Body, maxBody))
	if err == nil {
		err = json.Unmarshal(b, dest)
	}

	if err != nil {
		return badRequestf("the request cannot be read: %w", err)
	}

	return nil
}

// maxLoggedLength limits each string in the log, because the strings have not been validated yet.
const maxLoggedLength = 1024

// audit logs a change before it can take effect, and returns its author. extra has alternating names and values.
func (q *request) audit(action, kind, key string, extra ...string) actor.Peer {
	principal, details := q.Users.Who(q.r)
	from := actor.Peer{Addr: q.r.RemoteAddr, Principal: principal}
	extra = append(details, extra...)
	var attrs []any
	for _, s := range append([]string{"action", action, "kind", kind, "key", key, "principal", from.Principal, "from", from.Addr}, extra...) {
		attrs = append(attrs, wire.Cut(s, maxLoggedLength))
	}

	q.changeLog = q.Log.With(attrs...)
	q.changeLog.InfoContext(sparse.Always(q.ctx), "an administrator makes a change on the dashboard")
	return from
}

// auditOutcome logs how a change has ended. It leaves out the error, which may quote values.
func (q *request) auditOutcome(err error) {
	if q.changeLog == nil {
		return
	}

	outcome := "done"
	if err != nil {
		byStatus := map[int]string{http.StatusBadRequest: "refused", http.StatusConflict: "conflict", http.StatusGatewayTimeout: "unknown"}
		outcome = cmp.Or(byStatus[statusOf(err)], "failed")
	}

	q.changeLog.InfoContext(sparse.Always(q.ctx), "a change on the dashboard has ended", "outcome", outcome)
}

// kind returns a grain, a variable or a saga, and a reader that knows it.
func (q *request) kind(name string) (records.Reader, *records.Kind, error) {
	reader, err := q.admin.Reader()
	if err != nil {
		return reader, nil, err
	}

	k, err := reader.Catalog.Find(name)
	if err != nil {
		err = badRequest(err)
	}

	return reader, k, err
}

// rawString is a string whose JSON keeps bytes that are not UTF-8.
type rawString string

func (t rawString) MarshalJSON() ([]byte, error) { return transcode.AppendText(nil, string(t)), nil }

func (t *rawString) UnmarshalJSON(b []byte) error {
	s, err := transcode.Text(b)
	*t = rawString(s)
	return err
}

package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// This is the path of every request but a WebSocket, on the request's goroutine. ServeHTTP checks the origin, and answers
// for CORS. respond gets the principal's visitor, routes, waits for the session token, reads the body, and calls caller.do
// or caller.stream. An error from any step becomes a problem in JSON. A front.Inner in the context marks a request from
// package grpcapi.

// smallBody is the size up to which a body or an answer is not counted against the quotas: the request itself counts as
// much.
const smallBody = 4 << 10

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.TrimPrefix(r.URL.Path, "/") == "socket" {
		h.socket(w, r)
		return
	}

	var to route
	to.Began = time.Now()
	err := h.admits(r)
	if err == nil && shareWithOrigin(w, r) {
		return
	}

	if err == nil {
		err = h.respond(w, r, &to)
	}

	var p *front.Problem
	if err != nil {
		p = h.shown(explain(err))
		if r.Method == http.MethodPost && r.Header.Get("Idempotency-Key") != "" && !hasLegacyKey(r) { // to.Once may not be set yet
			p = p.UnderKey()
		}

		h.Metrics.count(&to.Request, p)
		writeProblem(w, r, p, &to)
	}

	h.note("HTTP", to.principal, &to.Request, p)
}

// minLegacyKey is the length that tells a generated key from a date with a serial number.
const minLegacyKey = 28

// hasLegacyKey recognizes an idempotency key that release 2c29b50 of the TypeScript client has generated. That client needs the
// fate of the present attempt, because after an unknown one it retries only for a limited time. Later clients need no exception.
//
// Nothing marks such a key, so this matches all that is known: four numbers of 32 bits without leading zeros, sent by fetch.
// Browsers send Origin with each POST, and Node.js sends Sec-Fetch-Mode.
func hasLegacyKey(r *http.Request) bool {
	key := r.Header.Get("Idempotency-Key")
	if len(key) < minLegacyKey || strings.Count(key, "-") != 3 || r.Header.Get("Origin") == "" && r.Header.Get("Sec-Fetch-Mode") == "" {
		return false
	}

	for part := range strings.SplitSeq(key, "-") {
		if n, err := strconv.ParseUint(part, 10, 32); err != nil || strconv.FormatUint(n, 10) != part {
			return false
		}
	}

	return true
}

// admits makes the checks that come before the login. Browsers send cookies also for the pages of strangers.
func (h *handler) admits(r *http.Request) error {
	switch {
	case h.broken != nil:
		return front.Refuse(front.Internal, "%v", h.broken)
	case !h.reception.Allows(r):
		return front.Refuse(wrongOrigin, "pages from %.200q may not call. Add that origin to APIConfig.Origins", r.Header.Get("Origin"))
	}

	return nil
}

// shareWithOrigin sets the headers of CORS for an origin that is allowed. It answers a preflight, and returns true then.
func shareWithOrigin(w http.ResponseWriter, r *http.Request) (answered bool) {
	origin := r.Header.Get("Origin")
	header := w.Header()
	if origin == "" {
		return false
	}

	header.Add("Vary", "Origin")
	header.Set("Access-Control-Allow-Origin", origin)
	header.Set("Access-Control-Allow-Credentials", "true")

	if r.Method != http.MethodOptions {
		header.Set("Access-Control-Expose-Headers",
			"Retry-After, Idempotent-Replayed, Martinelli-Session, ETag, Content-Range, Content-Disposition, Martinelli-File-Size")
		return false
	}

	header.Set("Access-Control-Allow-Methods", getAndPost)
	if _, _, isFile := fileOf(r); isFile {
		header.Set("Access-Control-Allow-Methods", fileMethods)
	}

	header.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	header.Set("Access-Control-Max-Age", "7200")
	w.WriteHeader(http.StatusNoContent)

	return true
}

// respond answers and counts a request, unless it returns an error.
func (h *handler) respond(w http.ResponseWriter, r *http.Request, to *route) error {
	if r.Method == http.MethodGet { // No cache and no script tag may take what is one principal's.
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
	}

	inner := front.InnerOf(r.Context())
	if inner != nil && inner.Probe {
		if h.Host() == nil {
			return tryAgain("the silo does not serve")
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}

	if isSigned(r) {
		return h.fileByAddress(w, r, to)
	}

	v, done, err := h.visit(r)
	if err != nil {
		return err
	}
	defer done()

	c := h.sharedCaller(v)
	ctx := r.Context()
	to.principal = v.Identity().Principal

	if inner != nil {
		if inner.Refusal != nil {
			return inner.Refusal
		}

		c = h.caller(v)
		c.isInner = true
		c.data.Table = h.innerTable()
		to.keyInBody = inner.KeyInBody
	}

	if _, _, isFile := fileOf(r); isFile {
		return c.file(w, r, to)
	}
	if err := c.route(r, to); err != nil {
		return err
	}
	if err := c.awaitToken(r); err != nil {
		return err
	}

	if to.posts {
		release, err := c.receive(w, r, to)
		if err != nil {
			return err
		}
		defer release()

		to.posts = to.Op != "read" && to.Op != "watch" // A query has a body, and changes nothing.
	}

	if inner != nil && !inner.Deadline.IsZero() && !to.iterates {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, inner.Deadline)
		defer cancel()
	}

	switch {
	case to.Op == "watch" || to.Op == "events" || to.iterates:
		return c.stream(w, r, to)
	case to.Op == "saga" && (to.Method == "result" || to.Method == startAndWait):
		ctx, done = c.longLivedContext(r)
		defer done()
	}

	if to.Once != "" {
		ctx = gateway.Keeping{Time: h.KeepKeys, Replayed: func() {
			h.Metrics.replays.Add(1)
			w.Header().Set("Idempotent-Replayed", "true")
		}}.In(ctx)
	}

	result, err := c.do(ctx, &to.Request, nil)
	// A request that has failed gets a session token too, if it may have written.
	if err == nil || to.posts && explain(err).Fate != front.NotRun {
		c.giveToken(w, r, to.posts)
	}

	// A read can be repeated, so say why it was ended. A write keeps its own error, which has its fate.
	if err != nil && ctx.Err() != nil && !to.posts {
		return whyEnded(ctx)
	} else if err != nil {
		return err
	}

	return c.answer(w, r, to, result)
}

// longLivedContext returns the context of a request that lasts. It ends when the login is no longer valid. Shutdown of the
// HTTP server ends it too, because Shutdown would otherwise wait for the request.
func (c *caller) longLivedContext(r *http.Request) (context.Context, func()) {
	ctx, cancel := c.reception.Stay(r, c.visitor, nil)
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return ctx, cancel
	}

	// A server never forgets a function of RegisterOnShutdown. So register one for each server, and not for each request.
	fresh, end := context.WithCancel(context.Background())
	running, known := c.shutdowns.LoadOrStore(server, fresh)
	if known {
		end()
	} else {
		server.RegisterOnShutdown(end)
	}

	unlink := context.AfterFunc(running.(context.Context), cancel)
	return ctx, func() {
		unlink()
		cancel()
	}
}

func (c *caller) answer(w http.ResponseWriter, r *http.Request, to *route, result []byte) error {
	if len(result) > smallBody {
		release, err := c.visitor.Hold(len(result))
		if err != nil && to.posts {
			return front.Ran{Err: err}
		} else if err != nil {
			return err
		}
		defer release()

		c.visitor.Pace(r.Context(), len(result))
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(sendTime(len(result)))) // A client may never read it.
	}

	c.Metrics.count(&to.Request, nil)
	switch {
	case to.accepted:
		w.WriteHeader(http.StatusAccepted)
	case result == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(append(result, '\n')) // Nobody is left to tell.
	}

	return nil
}

func writeProblem(w http.ResponseWriter, r *http.Request, p *front.Problem, to *route) {
	header := w.Header()
	if p.Retry && r.Header.Get("Last-Event-Id") != "" { // An EventSource gives up after any status but 200.
		header.Set("Content-Type", eventStream)
		_, _ = w.Write(event("problem", "", p.Append(nil)))
		return
	}

	header.Set("Content-Type", "application/problem+json")
	switch {
	case p.Status == http.StatusUnauthorized:
		header.Set("WWW-Authenticate", "Bearer")
	case p.Status == http.StatusMethodNotAllowed:
		header.Set("Allow", to.allow)
	case p.Retry:
		header.Set("Retry-After", strconv.Itoa(max(int(p.RetryAfter/time.Second), 1)))
	}

	w.WriteHeader(p.Status)
	_, _ = w.Write(append(p.Append(nil), '\n')) // Nobody is left to tell.
}

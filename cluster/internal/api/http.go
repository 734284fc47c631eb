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

// This is the path of every request except a WebSocket, on the request's goroutine. ServeHTTP checks the origin, and handles
// CORS. respond gets the principal's API session, routes, waits for the session token, reads the body, and calls caller.do or
// caller.stream. An error from any step becomes a problem in JSON, whose Fate states whether the request has run. A front.Inner in
// the context identifies an in-process request from package grpcapi. Of the API session's methods, Hold counts memory against the
// quota, and Pace throttles the principal.

// maxUncountedBody is the size up to which a body or an answer is not counted against the quotas: the request itself already
// counts that much.
const maxUncountedBody = 4 << 10

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.TrimPrefix(r.URL.Path, "/") == "socket" {
		h.serveSocket(w, r)
		return
	}

	var rt route
	rt.Began = time.Now()
	err := h.checkBeforeLogin(r)
	if err == nil && handleCORS(w, r) {
		return
	}

	if err == nil {
		err = h.respond(w, r, &rt)
	}

	var p *front.Problem
	if err != nil {
		p = h.redactProblem(explain(err))
		if r.Method == http.MethodPost && r.Header.Get("Idempotency-Key") != "" && !hasLegacyKey(r) { // rt.Once may not be set yet
			// An earlier attempt with this key may have run, so UnderKey gives a temporary refusal an unknown execution status.
			p = p.UnderKey()
		}

		h.Metrics.count(&rt.Request, p)
		writeProblem(w, r, p, &rt)
	}

	h.recordActivity("HTTP", rt.principal, &rt.Request, p)
}

// minLegacyKey is the minimum length of a key that hasLegacyKey accepts. It excludes an application's own keys of the same pattern,
// such as a date with a serial number.
const minLegacyKey = 28

// hasLegacyKey recognizes an idempotency key that release 0.4 of the TypeScript client generated. That client needs the execution
// status (Problem.Fate) of the current attempt, because after an unknown status it retries only for a limited time. Clients after
// release 0.4 need no exception.
//
// Nothing identifies such a key, so this function matches everything that is known about it: four 32-bit numbers without leading
// zeros, sent by fetch. Browsers send Origin with each POST, and Node.js sends Sec-Fetch-Mode.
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

// checkBeforeLogin runs the checks that come before the login. The origin matters because browsers also send cookies with the
// requests of other sites' pages.
func (h *handler) checkBeforeLogin(r *http.Request) error {
	switch {
	case h.configErr != nil:
		return front.Refuse(front.Internal, "%v", h.configErr)
	case !h.authenticator.Allows(r):
		return front.Refuse(wrongOrigin, "pages from %.200q may not call. Add that origin to APIConfig.Origins", r.Header.Get("Origin"))
	}

	return nil
}

// handleCORS sets the CORS headers for an allowed origin. If the request is a preflight, it answers it and returns true.
func handleCORS(w http.ResponseWriter, r *http.Request) (answered bool) {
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
	if _, _, isFile := splitFilePath(r); isFile {
		header.Set("Access-Control-Allow-Methods", fileMethods)
	}

	header.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	header.Set("Access-Control-Max-Age", "7200")
	w.WriteHeader(http.StatusNoContent)

	return true
}

// respond answers and counts a request, unless it returns an error.
func (h *handler) respond(w http.ResponseWriter, r *http.Request, rt *route) error {
	if r.Method == http.MethodGet { // Neither a cache nor a script tag may obtain a principal's private data.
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
		return h.serveSignedFile(w, r, rt)
	}

	v, done, err := h.apiSessionFor(r)
	if err != nil {
		return err
	}
	defer done()

	c := h.sharedCaller(v)
	ctx := r.Context()
	rt.principal = v.Identity().Principal

	if inner != nil {
		if inner.Refusal != nil {
			return inner.Refusal
		}

		c = h.newCaller(v)
		c.isInProcess = true
		c.data.Table = h.grpcTable()
		rt.keyInBody = inner.KeyInBody
	}

	if _, _, isFile := splitFilePath(r); isFile {
		return c.handleFile(w, r, rt)
	}
	if err := c.route(r, rt); err != nil {
		return err
	}
	if err := c.awaitToken(r); err != nil {
		return err
	}

	if rt.isPost {
		release, err := c.receive(w, r, rt)
		if err != nil {
			return err
		}
		defer release()

		rt.isPost = rt.Op != "read" && rt.Op != "watch" // A query has a body, and changes nothing.
	}

	if inner != nil && !inner.Deadline.IsZero() && !rt.iterates {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, inner.Deadline)
		defer cancel()
	}

	switch {
	case rt.Op == "watch" || rt.Op == "events" || rt.iterates:
		return c.stream(w, r, rt)
	case rt.Op == "saga" && (rt.Method == "result" || rt.Method == startAndWait):
		ctx, done = c.longLivedContext(r)
		defer done()
	}

	if rt.Once != "" {
		// rt.Once is the idempotency key. Keeping sets how long it is retained.
		ctx = gateway.Keeping{Time: h.KeepKeys, Replayed: func() {
			h.Metrics.replays.Add(1)
			w.Header().Set("Idempotent-Replayed", "true")
		}}.In(ctx)
	}

	result, err := c.do(ctx, &rt.Request, nil)
	// A request that has failed gets a session token too, if it may have written.
	if err == nil || rt.isPost && explain(err).Fate != front.NotRun {
		c.setTokenHeader(w, r, rt.isPost)
	}

	// A read can be repeated, so report why it was ended. A write keeps its own error, which states whether it has run.
	if err != nil && ctx.Err() != nil && !rt.isPost {
		return explainEnd(ctx)
	} else if err != nil {
		return err
	}

	return c.answer(w, r, rt, result)
}

// longLivedContext returns the context of a long-lived request. It ends when the login is no longer valid. Shutdown of the HTTP
// server ends it too, because Shutdown would otherwise wait for the request.
func (c *caller) longLivedContext(r *http.Request) (context.Context, func()) {
	ctx, cancel := c.authenticator.Stay(r, c.apiSession, nil)
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return ctx, cancel
	}

	// A server never drops a function that was passed to RegisterOnShutdown. So register one per server, not one per request.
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

func (c *caller) answer(w http.ResponseWriter, r *http.Request, rt *route, result []byte) error {
	if len(result) > maxUncountedBody {
		release, err := c.apiSession.Hold(len(result))
		if err != nil && rt.isPost {
			return front.Ran{Err: err}
		} else if err != nil {
			return err
		}
		defer release()

		c.apiSession.Pace(r.Context(), len(result))
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(sendTimeout(len(result)))) // A client may never read it.
	}

	c.Metrics.count(&rt.Request, nil)
	switch {
	case rt.accepted:
		w.WriteHeader(http.StatusAccepted)
	case result == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(append(result, '\n')) // A write error cannot be reported to the client.
	}

	return nil
}

func writeProblem(w http.ResponseWriter, r *http.Request, p *front.Problem, rt *route) {
	header := w.Header()
	if p.Retry && r.Header.Get("Last-Event-Id") != "" { // An EventSource gives up after any status but 200.
		header.Set("Content-Type", eventStream)
		_, _ = w.Write(formatEvent("problem", "", p.Append(nil)))
		return
	}

	header.Set("Content-Type", "application/problem+json")
	switch {
	case p.Status == http.StatusUnauthorized:
		header.Set("WWW-Authenticate", "Bearer")
	case p.Status == http.StatusMethodNotAllowed:
		header.Set("Allow", rt.allow)
	case p.Retry:
		header.Set("Retry-After", strconv.Itoa(max(int(p.RetryAfter/time.Second), 1)))
	}

	w.WriteHeader(p.Status)
	_, _ = w.Write(append(p.Append(nil), '\n')) // A write error cannot be reported to the client.
}

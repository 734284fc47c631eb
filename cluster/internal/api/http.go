package api

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// smallBody is the size up to which a body is covered by what its request counts as.
const smallBody = 4 << 10

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.TrimPrefix(r.URL.Path, "/") == "socket" {
		h.socket(w, r)
		return
	}
	var to route
	err := h.admits(r)
	if err == nil && shareWithOrigin(w, r) {
		return
	}
	if err == nil {
		err = h.respond(w, r, &to)
	}
	if err != nil {
		p := explain(err)
		h.Metrics.count(&to.Request, p)
		writeProblem(w, r, p, &to)
	}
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
	origin, header := r.Header.Get("Origin"), w.Header()
	if origin == "" {
		return false
	}
	header.Add("Vary", "Origin")
	header.Set("Access-Control-Allow-Origin", origin)
	header.Set("Access-Control-Allow-Credentials", "true")
	if r.Method != http.MethodOptions {
		header.Set("Access-Control-Expose-Headers", "Retry-After, Idempotent-Replayed")
		return false
	}
	header.Set("Access-Control-Allow-Methods", getAndPost)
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
	v, done, err := h.reception.Visit(r)
	if err != nil {
		return err
	}
	defer done()
	c, ctx := h.caller(v), r.Context()
	if err := c.route(r, to); err != nil {
		return err
	}
	if to.posts {
		release, err := c.receive(w, r, to)
		if err != nil {
			return err
		}
		defer release()
	}
	switch {
	case to.Op == "watch" || to.Op == "events" || to.iterates:
		return c.stream(w, r, to)
	case to.Op == "saga" && to.Method == "result":
		ctx, done = c.stay(r)
		defer done()
	case to.Once != "":
		ctx = gateway.Keeping{Time: h.KeepKeys, Replayed: func() {
			h.Metrics.replays.Add(1)
			w.Header().Set("Idempotent-Replayed", "true")
		}}.In(ctx)
	}
	result, err := c.do(ctx, &to.Request, nil)
	if err != nil && ctx.Err() != nil && !to.posts {
		return parting(ctx)
	} else if err != nil {
		return err
	}
	return c.answer(w, r, to, result)
}

// stay returns the context of a request that lasts. Shutdown of the HTTP server ends it too, because it would wait for it.
func (c *caller) stay(r *http.Request) (context.Context, func()) {
	ctx, cancel := c.reception.Stay(r, c.visitor, nil)
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return ctx, cancel
	}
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

func (h *handler) tooLarge() error {
	return front.Refuse(front.TooLarge, "a request has at most %d bytes. Send less at a time, or raise APIConfig.MaxBody", h.MaxBody)
}

// receive reads the key and the body of a POST. The body counts as the principal's memory until release.
func (c *caller) receive(w http.ResponseWriter, r *http.Request, to *route) (release func(), err error) {
	if keys := r.Header["Idempotency-Key"]; keys != nil {
		// The draft of the IETF puts a key in quotes, and most clients do not.
		if to.Once = strings.Trim(keys[0], `"`); to.Once == "" || len(keys) > 1 {
			return nil, front.Wrong("Idempotency-Key", "give one key that is not empty")
		}
	}
	size := r.ContentLength
	if size > int64(c.MaxBody) {
		return nil, c.tooLarge()
	} else if size < 0 {
		size = int64(c.MaxBody)
	}
	if release, err = c.visitor.Hold(int(size) - smallBody); err != nil {
		return nil, err
	}
	body, err := readAll(http.MaxBytesReader(w, r.Body, int64(c.MaxBody)), min(int(size), smallBody))
	switch {
	case err == nil:
		to.Body, err = toUTF8(r.Header, body)
	case errors.As(err, new(*http.MaxBytesError)):
		err = c.tooLarge()
	default:
		err = front.Wrong("body", "%v", err)
	}
	if err != nil {
		release()
		return nil, err
	}
	if len(body) > smallBody {
		c.visitor.Pace(r.Context(), len(body))
	}
	return release, nil
}

// readAll is io.ReadAll that allocates no more than it must for a body of the expected size.
func readAll(r io.Reader, expected int) ([]byte, error) {
	for b := make([]byte, 0, expected+1); ; b = slices.Grow(b, 1) {
		n, err := r.Read(b[len(b):cap(b)])
		if b = b[:len(b)+n]; err == io.EOF {
			return b, nil
		} else if err != nil {
			return nil, err
		}
	}
}

// toUTF8 returns JSON as people send it in UTF-8.
func toUTF8(header http.Header, body []byte) ([]byte, error) {
	if coding := header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return nil, front.Refuse(unsupportedMedia, "the body is encoded as %.40q. Send it uncompressed", coding)
	}
	name, err := charsetOf(header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	switch marked := bytes.HasPrefix(body, []byte("\xff\xfe")) || bytes.HasPrefix(body, []byte("\xfe\xff")); {
	case marked:
	case name == "iso-8859-1" || name == "latin1":
		var text []byte
		for _, b := range body {
			text = utf8.AppendRune(text, rune(b))
		}
		return text, nil
	case name != "" && name != "utf-8" && name != "utf8" && name != "us-ascii" && !strings.HasPrefix(name, "utf-16"):
		return nil, front.Refuse(unsupportedMedia, "the charset %.40q is not supported. Send UTF-8", name)
	case len(body) > 1 && body[0] == 0: // JSON begins with a character of ASCII, which tells the order of UTF-16.
		body = append([]byte("\xfe\xff"), body...)
	case len(body) > 1 && body[1] == 0:
		body = append([]byte("\xff\xfe"), body...)
	default:
		return bytes.TrimPrefix(body, []byte("\ufeff")), nil
	}
	text, _, err := charset.Decode(string(body))
	if err != nil {
		return nil, front.Wrong("body", "%v", err)
	}
	return []byte(text), nil
}

// charsetOf also takes the types that curl and fetch give to a body by default.
func charsetOf(contentType string) (string, error) {
	if contentType == "" || contentType == "application/json" {
		return "", nil
	}
	media, parameters, err := mime.ParseMediaType(contentType)
	if err != nil || !strings.HasSuffix(media, "json") && media != "text/plain" && media != "application/x-www-form-urlencoded" {
		return "", front.Refuse(unsupportedMedia, "the body is of the type %.100q. Send application/json", contentType)
	}
	return strings.ToLower(parameters["charset"]), nil
}

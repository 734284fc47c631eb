package host

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// cluster/internal/api calls ServeFile on the request's goroutine, after the rules have allowed the request. This file serves PUT
// and DELETE, and http_get.go serves downloads. An upload may take arbitrarily long, so requestBody replaces the server's
// timeouts with an idle timeout. It also checks the rules again after the last byte.

// idleTimeout is how long a client may go without sending or receiving anything. A transfer has no other time limit.
const idleTimeout = time.Minute

// ServeFile answers a GET, a HEAD, a PUT or a DELETE. It has written nothing if it returns an error.
func (h *Host) ServeFile(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	switch r.Method {
	case http.MethodPut:
		if r.Header[dryRunHeader] != nil {
			return h.serveDryRun(w, r, q)
		}
		return h.servePut(w, r, q)
	case http.MethodDelete:
		err := h.deleteIf(r.Context(), q.ID, conditionOf(r.Header))
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	}

	return h.serveGet(w, r, q)
}

func etagOf(tag string) string { return `"` + tag + `"` }

// conditionOf reads If-Match, If-Unmodified-Since and If-None-Match, as specified in RFC 9110, section 13.1.
func conditionOf(header http.Header) condition {
	headerLists := func(field string, etags ...string) bool {
		for listed := range strings.SplitSeq(strings.Join(header[field], ","), ",") {
			if slices.Contains(etags, strings.TrimSpace(listed)) {
				return true
			}
		}

		return false
	}

	since, dateErr := http.ParseTime(header.Get("If-Unmodified-Since"))
	return func(r seam.Record) bool {
		tag := r.Name
		matches := dateErr != nil || !r.Time.Truncate(time.Second).After(since)
		if header["If-Match"] != nil {
			matches = tag != "" && headerLists("If-Match", "*", etagOf(tag))
		}

		return matches && (tag == "" || !headerLists("If-None-Match", "*", etagOf(tag), "W/"+etagOf(tag)))
	}
}

// dryRunHeader turns a PUT into a dry run, which checks whether an upload of the given size would be accepted. This is useful
// because a server closes the connection when it refuses a large body, and many clients then lose the response.
const dryRunHeader = "Martinelli-Check-Size"

// serveDryRun serves a dry run. It stores nothing, and ignores preconditions. Clients send a precondition that always fails,
// because release 0.4 ignores dryRunHeader.
func (h *Host) serveDryRun(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	size, err := strconv.ParseInt(r.Header.Get(dryRunHeader), 10, 64)
	if err != nil || size < 0 {
		return &wire.Invalid{What: "the header " + dryRunHeader, Value: "wrong", Reason: "it is not a number of bytes", Example: "1048576"}
	}

	params := seam.Upload{Size: size, Type: r.Header.Get("Content-Type"), Owner: q.Principal, Counted: true}
	u, err := h.newUpload(r.Context(), q.ID, params, tagCondition(nil))
	if err != nil {
		return err
	}

	u.isDryRun = true
	if _, err := u.reserve(r.Context(), 0); err != nil {
		return err
	}

	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (h *Host) servePut(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	for _, field := range []string{"Content-Range", "Content-Encoding"} {
		if r.Header[field] != nil {
			return &wire.Invalid{What: "the header " + field, Value: "set", Reason: "an upload is the whole file as it is", Example: "a request without it"}
		}
	}

	body := &requestBody{Request: q, source: r.Body, control: http.NewResponseController(w)}
	ctx, stop := body.watch(r.Context())
	info, replaced, err := h.put(ctx, q.ID, body, seam.Upload{
		Size: r.ContentLength, Type: r.Header.Get("Content-Type"), Owner: q.Principal, Counted: true,
	}, conditionOf(r.Header))
	stop()
	_ = body.control.SetWriteDeadline(time.Now().Add(idleTimeout)) // The server's WriteTimeout may have passed.

	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("ETag", etagOf(info.Tag))
	if !replaced {
		w.WriteHeader(http.StatusCreated)
	}

	_ = json.NewEncoder(w).Encode(struct { // It is too late to report an error to the client.
		Size int64     `json:"size"`
		Type string    `json:"type"`
		Time time.Time `json:"time"`
		Tag  string    `json:"tag"`
	}{info.Size, info.Type, info.Time, info.Tag})

	return nil
}

// requestBody is the content of an upload. Errors from setting deadlines are ignored, because a server without deadline support
// has its own limits.
type requestBody struct {
	seam.Request
	source    io.Reader
	control   *http.ResponseController
	ctx       context.Context
	idleTimer *time.Timer // runs during a read
}

// watch returns the context of the upload. When that context ends, a pending read is interrupted. Call stop before the handler
// returns.
func (b *requestBody) watch(request context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(request)

	// A timer enforces the idle timeout. A read deadline would not work, because silo.Serve replaces it with a later one.
	b.ctx, b.idleTimer = ctx, time.AfterFunc(idleTimeout, func() { cancel(incompleteBodyError(errors.New("no data has arrived for a minute"))) })
	b.idleTimer.Stop()
	interrupted := make(chan struct{})
	stopWatching := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = b.control.SetReadDeadline(time.Now())
	})

	return ctx, func() {
		// If the interruption has begun, wait for it: the connection must not be used after the handler has returned.
		if !stopWatching() {
			<-interrupted
		}
		cancel(nil)
	}
}

func incompleteBodyError(cause error) error {
	return &wire.Invalid{What: "the body", Value: "incomplete", Reason: cause.Error(), Example: "the whole file"}
}

func (b *requestBody) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Time{}) // The server's ReadTimeout is for the whole body.
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}

	b.idleTimer.Reset(idleTimeout)
	n, err := b.source.Read(p)
	b.idleTimer.Stop()
	b.Pace(n) // throttles the upload, and may wait if other principals need the silo

	switch {
	case err == io.EOF:
		if refusal := b.Allowed(); refusal != nil { // A permission may have been revoked during the upload.
			return 0, refusal
		}
	case err != nil && b.ctx.Err() != nil:
		err = context.Cause(b.ctx)
	case err != nil:
		err = incompleteBodyError(err)
	}

	return n, err
}

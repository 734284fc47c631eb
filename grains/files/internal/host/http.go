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

// cluster/internal/api calls ServeFile on the request's goroutine, after the rules have allowed the request. This file
// serves PUT and DELETE, and http_get.go serves downloads. An upload may take any time, so requestBody replaces the server's
// timeouts by a limit on silence. It also asks the rules again after the last byte.

// stallTime is how long a client may send or take nothing. No other time bounds a transfer.
const stallTime = time.Minute

// ServeFile answers a GET, a HEAD, a PUT or a DELETE. It has written nothing if it returns an error.
func (h *Host) ServeFile(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	switch r.Method {
	case http.MethodPut:
		if r.Header[checkHeader] != nil {
			return h.serveCheck(w, r, q)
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

// conditionOf reads If-Match, If-Unmodified-Since and If-None-Match, as RFC 9110 has them in section 13.1.
func conditionOf(header http.Header) condition {
	lists := func(field string, etags ...string) bool {
		for listed := range strings.SplitSeq(strings.Join(header[field], ","), ",") {
			if slices.Contains(etags, strings.TrimSpace(listed)) {
				return true
			}
		}

		return false
	}

	since, noDate := http.ParseTime(header.Get("If-Unmodified-Since"))
	return func(r seam.Record) bool {
		tag := r.Name
		matches := noDate != nil || !r.Time.Truncate(time.Second).After(since)
		if header["If-Match"] != nil {
			matches = tag != "" && lists("If-Match", "*", etagOf(tag))
		}

		return matches && (tag == "" || !lists("If-None-Match", "*", etagOf(tag), "W/"+etagOf(tag)))
	}
}

// checkHeader makes a PUT a question: would an upload of so many bytes be accepted? A server closes the connection when it refuses
// a large body, and many clients then lose the answer.
const checkHeader = "Martinelli-Check-Size"

// serveCheck stores nothing, and ignores conditions. Clients send one that fails, because release 0.4 ignores the header.
func (h *Host) serveCheck(w http.ResponseWriter, r *http.Request, q seam.Request) error {
	size, err := strconv.ParseInt(r.Header.Get(checkHeader), 10, 64)
	if err != nil || size < 0 {
		return &wire.Invalid{What: "the header " + checkHeader, Value: "wrong", Reason: "it is no number of bytes", Example: "1048576"}
	}

	described := seam.Upload{Size: size, Type: r.Header.Get("Content-Type"), Owner: q.Principal, Counted: true}
	u, err := h.newUpload(r.Context(), q.ID, described, onTag(nil))
	if err != nil {
		return err
	}

	u.isCheck = true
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

	body := &requestBody{Request: q, from: r.Body, control: http.NewResponseController(w)}
	ctx, stop := body.watch(r.Context())
	info, replaced, err := h.put(ctx, q.ID, body, seam.Upload{
		Size: r.ContentLength, Type: r.Header.Get("Content-Type"), Owner: q.Principal, Counted: true,
	}, conditionOf(r.Header))
	stop()
	_ = body.control.SetWriteDeadline(time.Now().Add(stallTime)) // The server's WriteTimeout may have passed.

	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("ETag", etagOf(info.Tag))
	if !replaced {
		w.WriteHeader(http.StatusCreated)
	}

	_ = json.NewEncoder(w).Encode(struct { // Nobody is left to tell.
		Size int64     `json:"size"`
		Type string    `json:"type"`
		Time time.Time `json:"time"`
		Tag  string    `json:"tag"`
	}{info.Size, info.Type, info.Time, info.Tag})

	return nil
}

// requestBody is the content of an upload. Errors of its deadlines are ignored: a server without them has its own limits.
type requestBody struct {
	seam.Request
	from    io.Reader
	control *http.ResponseController
	ctx     context.Context
	stalled *time.Timer // runs during a read
}

// watch returns the context of the upload. Its end interrupts a read. Call stop before the handler returns.
func (b *requestBody) watch(request context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(request)

	// A timer limits the silence. A read deadline would not do, because silo.Serve replaces it by a later one.
	b.ctx, b.stalled = ctx, time.AfterFunc(stallTime, func() { cancel(brokenOff(errors.New("nothing has come for a minute"))) })
	b.stalled.Stop()
	interrupted := make(chan struct{})
	unlink := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = b.control.SetReadDeadline(time.Now())
	})

	return ctx, func() {
		// If the interruption has begun, wait for it: the connection must not be used after the handler has returned.
		if !unlink() {
			<-interrupted
		}
		cancel(nil)
	}
}

func brokenOff(why error) error {
	return &wire.Invalid{What: "the body", Value: "incomplete", Reason: why.Error(), Example: "the whole file"}
}

func (b *requestBody) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Time{}) // The server's ReadTimeout is for the whole body.
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}

	b.stalled.Reset(stallTime)
	n, err := b.from.Read(p)
	b.stalled.Stop()
	b.Pace(n) // may wait, if other principals need the silo

	switch {
	case err == io.EOF:
		if refusal := b.Allowed(); refusal != nil { // A right may have ended during the upload.
			return 0, refusal
		}
	case err != nil && b.ctx.Err() != nil:
		err = context.Cause(b.ctx)
	case err != nil:
		err = brokenOff(err)
	}

	return n, err
}

package api

import (
	"errors"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// Watches, events and iterators answer a plain HTTP request with server-sent events. The request's goroutine writes each update,
// with its position as the event's id. A second goroutine writes a comment periodically, so that proxies keep the connection. A
// client that reconnects sends the last id as Last-Event-ID. For iterators, iterators.go resumes from there. A problem is an error
// as JSON, and its Fate states whether the request has run. Of the API session's methods, Hold counts memory against the quota, and
// Pace throttles the principal.

const (
	eventStream = "text/event-stream"
	// heartbeatInterval is how often an idle connection sends a heartbeat. Proxies close connections that stay silent.
	heartbeatInterval = 15 * time.Second
	// streamBytes is the approximate memory of an open stream.
	streamBytes = 16 << 10
	// endOfStream is the id of the last event. An EventSource that reconnects with it is told to stop.
	endOfStream = "end"
)

// sendTimeout is how long a client may take to read a message: half a minute, plus one second per 16 KiB.
func sendTimeout(bytes int) time.Duration { return time.Duration(30+bytes>>14) * time.Second }

// eventWriter writes server-sent events. It sends the headers with the first event, so that an early problem has its own status.
type eventWriter struct {
	*caller
	w http.ResponseWriter

	writeLock chan struct{} // capacity one: the lock of w, started and err, which stays held while the client is slow
	started   bool
	err       error
}

// stream serves a watch, events or an iterator. Like respond, it answers and counts the request unless it returns an error.
func (c *caller) stream(w http.ResponseWriter, r *http.Request, rt *route) error {
	lastID := r.Header.Get("Last-Event-Id")
	if lastID == endOfStream {
		return c.answer(w, r, rt, nil)
	}

	release, err := c.apiSession.Hold(streamBytes)
	if err != nil {
		return err
	}
	defer release()

	c.Metrics.streams.Add(1)
	defer c.Metrics.streams.Add(-1)

	control := http.NewResponseController(w) // The server's timeouts would end the stream.
	_ = control.SetReadDeadline(time.Time{})
	_ = control.SetWriteDeadline(time.Now().Add(heartbeatInterval + sendTimeout(0)))
	out := &eventWriter{caller: c, w: w, writeLock: make(chan struct{}, 1)}
	p := c.redactProblem(out.run(r, rt, lastID))
	c.Metrics.count(&rt.Request, p)

	switch {
	case out.err != nil || r.Context().Err() != nil: // The client has disconnected.
	case p == nil:
		_ = out.write(formatEvent("end", endOfStream, []byte("null"))) // A write error cannot be reported to the client.
	case out.started:
		_ = out.write(formatEvent("problem", p.At, p.Append(nil)))
	default:
		writeProblem(w, r, p, rt)
	}

	return nil
}

// run writes the updates that follow the event lastID. It returns nil at their end, and when the client has disconnected.
func (out *eventWriter) run(r *http.Request, rt *route, lastID string) *front.Problem {
	ctx, cancel := out.longLivedContext(r)
	var heartbeat sync.WaitGroup
	defer heartbeat.Wait()
	defer cancel()

	heartbeat.Go(func() {
		for backoff.Sleep(ctx, heartbeatInterval) && out.write([]byte(":\n\n")) == nil {
		}
		cancel()
	})

	emit := func(u front.Update) error {
		// A watch that resumes begins with the whole value. If the client already has that value, a comment only starts the
		// response.
		known := lastID != "" && u.Position == lastID
		lastID = ""
		if known {
			return out.write([]byte(":\n\n"))
		}

		release, err := out.apiSession.Hold(len(u.JSON))
		if err != nil {
			return err
		}
		defer release()

		out.apiSession.Pace(ctx, len(u.JSON))
		if ctx.Err() != nil {
			return ctx.Err()
		}

		return out.write(formatEvent("", u.Position, u.JSON))
	}

	var err error

	// An iterator of package grpcapi never resumes, so it runs on this goroutine.
	if rt.iterates && front.InnerOf(r.Context()) == nil {
		err = out.serveIterator(ctx, &rt.Request, lastID, emit)
	} else {
		_, err = out.do(ctx, &rt.Request, emit)
	}

	switch {
	case err == nil || r.Context().Err() != nil:
		return nil
	case ctx.Err() == nil:
		return explain(err)
	}

	p := explainEnd(ctx)

	// The silo has ended the request while the method ran, so calling again may not be safe.
	if rt.iterates {
		p.Fate = front.Unknown
		p.Retry = false
	}

	return p
}

func formatEvent(name, id string, data []byte) (b []byte) {
	if name != "" {
		b = append(b, "event: "+name+"\n"...)
	}
	if id != "" {
		b = append(b, "id: "+id+"\n"...)
	}

	return append(append(append(b, "data: "...), data...), "\n\n"...)
}

func (out *eventWriter) write(b []byte) error {
	out.writeLock <- struct{}{}
	defer func() { <-out.writeLock }()

	if out.err != nil {
		return out.err
	}

	if header := out.w.Header(); !out.started {
		out.started = true
		header.Set("Content-Type", eventStream)
		header.Set("Cache-Control", "no-store, no-transform")
		header.Set("X-Accel-Buffering", "no") // for nginx
	}

	control := http.NewResponseController(out.w)
	_ = control.SetWriteDeadline(time.Now().Add(sendTimeout(len(b)))) // If middleware hides the deadline methods, the quotas still apply.
	_, out.err = out.w.Write(b)
	if out.err == nil {
		out.err = control.Flush()
	}

	switch {
	case errors.Is(out.err, os.ErrDeadlineExceeded):
		out.Metrics.slowReaders.Add(1)
	case errors.Is(out.err, http.ErrNotSupported):
		out.Logger.Error("server-sent events cannot be sent. Give the ResponseWriter of your middleware a method Unwrap or Flush")
	}

	return out.err
}

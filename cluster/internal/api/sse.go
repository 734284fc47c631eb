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

// Watches, events and iterators answer a plain HTTP request with server-sent events. The request's goroutine writes each
// update, with its position as the event's id. A second goroutine writes a comment now and then, so that proxies keep the
// connection. A client that comes back sends the last id as Last-Event-ID. For iterators, iterators.go resumes from there.

const (
	eventStream = "text/event-stream"
	// beatEvery is how often a quiet connection sends something. Proxies close those that do not.
	beatEvery = 15 * time.Second
	// streamBytes is about what an open stream takes in memory.
	streamBytes = 16 << 10
	// endOfStream is the id of the last event. An EventSource that comes back with it is told to stop.
	endOfStream = "end"
)

// sendTime is how long a client may take to read a message: half a minute, and a second for each 16 KiB.
func sendTime(bytes int) time.Duration { return time.Duration(30+bytes>>14) * time.Second }

// eventWriter writes server-sent events. It sends the headers with the first, so that an early problem has its own status.
type eventWriter struct {
	*caller
	w http.ResponseWriter

	writing chan struct{} // one: the lock of w, begun and err, which is held while the client is slow
	begun   bool
	err     error
}

// stream serves a watch, events or an iterator. Like respond, it answers and counts the request unless it returns an error.
func (c *caller) stream(w http.ResponseWriter, r *http.Request, to *route) error {
	last := r.Header.Get("Last-Event-Id")
	if last == endOfStream {
		return c.answer(w, r, to, nil)
	}

	release, err := c.visitor.Hold(streamBytes)
	if err != nil {
		return err
	}
	defer release()

	c.Metrics.streams.Add(1)
	defer c.Metrics.streams.Add(-1)

	control := http.NewResponseController(w) // The server's timeouts would end the stream.
	_ = control.SetReadDeadline(time.Time{})
	_ = control.SetWriteDeadline(time.Now().Add(beatEvery + sendTime(0)))
	out := &eventWriter{caller: c, w: w, writing: make(chan struct{}, 1)}
	p := c.shown(out.run(r, to, last))
	c.Metrics.count(&to.Request, p)

	switch {
	case out.err != nil || r.Context().Err() != nil: // The client has gone.
	case p == nil:
		_ = out.write(event("end", endOfStream, []byte("null"))) // Nobody is left to tell.
	case out.begun:
		_ = out.write(event("problem", p.At, p.Append(nil)))
	default:
		writeProblem(w, r, p, to)
	}

	return nil
}

// run writes the updates that follow the id last. It returns nil at their end, and when the client has gone.
func (out *eventWriter) run(r *http.Request, to *route, last string) *front.Problem {
	ctx, cancel := out.longLivedContext(r)
	var beating sync.WaitGroup
	defer beating.Wait()
	defer cancel()

	beating.Go(func() {
		for backoff.Sleep(ctx, beatEvery) && out.write([]byte(":\n\n")) == nil {
		}
		cancel()
	})

	emit := func(u front.Update) error {
		// A watch that resumes begins with the whole value. If the client has that already, a comment only starts the
		// response.
		known := last != "" && u.Position == last
		last = ""
		if known {
			return out.write([]byte(":\n\n"))
		}

		release, err := out.visitor.Hold(len(u.JSON))
		if err != nil {
			return err
		}
		defer release()

		out.visitor.Pace(ctx, len(u.JSON))
		if ctx.Err() != nil {
			return ctx.Err()
		}

		return out.write(event("", u.Position, u.JSON))
	}

	var err error

	// An iterator of package grpcapi never resumes, so it runs on this goroutine.
	if to.iterates && front.InnerOf(r.Context()) == nil {
		err = out.serveIterator(ctx, &to.Request, last, emit)
	} else {
		_, err = out.do(ctx, &to.Request, emit)
	}

	switch {
	case err == nil || r.Context().Err() != nil:
		return nil
	case ctx.Err() == nil:
		return explain(err)
	}

	p := whyEnded(ctx)

	// The silo has ended the request while the method ran, so calling again may not be safe.
	if to.iterates {
		p.Fate = front.Unknown
		p.Retry = false
	}

	return p
}

func event(name, id string, data []byte) (b []byte) {
	if name != "" {
		b = append(b, "event: "+name+"\n"...)
	}
	if id != "" {
		b = append(b, "id: "+id+"\n"...)
	}

	return append(append(append(b, "data: "...), data...), "\n\n"...)
}

func (out *eventWriter) write(b []byte) error {
	out.writing <- struct{}{}
	defer func() { <-out.writing }()

	if out.err != nil {
		return out.err
	}

	if header := out.w.Header(); !out.begun {
		out.begun = true
		header.Set("Content-Type", eventStream)
		header.Set("Cache-Control", "no-store, no-transform")
		header.Set("X-Accel-Buffering", "no") // for nginx
	}

	control := http.NewResponseController(out.w)
	_ = control.SetWriteDeadline(time.Now().Add(sendTime(len(b)))) // Behind middleware that hides it, the quotas remain.
	_, out.err = out.w.Write(b)
	if out.err == nil {
		out.err = control.Flush()
	}

	switch {
	case errors.Is(out.err, os.ErrDeadlineExceeded):
		out.Metrics.slow.Add(1)
	case errors.Is(out.err, http.ErrNotSupported):
		out.Logger.Error("server-sent events cannot be sent. Give the ResponseWriter of your middleware a method Unwrap or Flush")
	}

	return out.err
}

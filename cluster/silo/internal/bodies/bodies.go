// Package bodies limits the time that the bodies of HTTP requests may take to arrive.
package bodies

import (
	"io"
	"net/http"
	"time"
)

// InTime gives the bodies of requests a deadline: see silo.HTTP.BodyTime. A ReadTimeout would end large uploads too.
func InTime(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 && limit > 0 {
			body := &timedBody{ReadCloser: r.Body, controller: http.NewResponseController(w), remaining: limit}
			_ = body.controller.SetReadDeadline(time.Now().Add(limit)) // The server reads whatever the handler leaves unread.
			clone := *r
			clone.Body, r = body, &clone

			defer func() {
				if clone.MultipartForm != nil { // The server removes only the temporary files of the original request.
					_ = clone.MultipartForm.RemoveAll()
				}
			}()
		}

		h.ServeHTTP(w, r)
	})
}

// timedBody is a request body with a time budget. Only the time for which its reader waits counts against the budget, and each
// KiB that arrives adds one second to it.
type timedBody struct {
	io.ReadCloser
	controller *http.ResponseController
	remaining  time.Duration
	ended      bool
}

func (b *timedBody) Read(p []byte) (int, error) {
	if b.ended { // A deadline would now end the request's context.
		return b.ReadCloser.Read(p)
	}

	start := time.Now()
	_ = b.controller.SetReadDeadline(start.Add(b.remaining)) // All connections of the server support deadlines.
	n, err := b.ReadCloser.Read(p)
	b.remaining += time.Duration(n)*time.Second/1024 - time.Since(start)
	b.ended = err != nil

	if err == io.EOF {
		_ = b.controller.SetReadDeadline(time.Time{})
	}

	return n, err
}

// Package bodies bounds the time of the bodies of HTTP requests.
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
			body := &timedBody{ReadCloser: r.Body, control: http.NewResponseController(w), left: limit}
			_ = body.control.SetReadDeadline(time.Now().Add(limit)) // The server reads what the handler leaves.
			own := *r
			own.Body, r = body, &own

			defer func() {
				if own.MultipartForm != nil { // The server removes only the files of its own request.
					_ = own.MultipartForm.RemoveAll()
				}
			}()
		}

		h.ServeHTTP(w, r)
	})
}

// timedBody counts only the time for which its reader waits.
type timedBody struct {
	io.ReadCloser
	control *http.ResponseController
	left    time.Duration
	ended   bool
}

func (b *timedBody) Read(p []byte) (int, error) {
	if b.ended { // A deadline would now end the request's context.
		return b.ReadCloser.Read(p)
	}

	began := time.Now()
	_ = b.control.SetReadDeadline(began.Add(b.left)) // All connections of the server can.
	n, err := b.ReadCloser.Read(p)
	b.left += time.Duration(n)*time.Second/1024 - time.Since(began)
	b.ended = err != nil

	if err == io.EOF {
		_ = b.control.SetReadDeadline(time.Time{})
	}

	return n, err
}

package staff

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// revocableWriter writes nothing more once the sign-in of its request has or may have been revoked, even if the dashboard's
// handler ignores the request's context.
type revocableWriter struct {
	http.ResponseWriter
	ctx context.Context

	hasBegun bool // The status has been sent.
}

func (w *revocableWriter) isRevoked() bool {
	cause := context.Cause(w.ctx)
	return errors.Is(cause, errRevoked) || errors.Is(cause, errMayBeRevoked)
}

// beginWrite reports whether the handler may send more.
func (w *revocableWriter) beginWrite() bool {
	if w.isRevoked() {
		return false
	}
	w.hasBegun = true
	return true
}

func (w *revocableWriter) WriteHeader(status int) {
	if w.beginWrite() {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *revocableWriter) Write(b []byte) (int, error) {
	if !w.beginWrite() {
		return 0, context.Cause(w.ctx)
	}
	return w.ResponseWriter.Write(b)
}

// FlushError is called by http.ResponseController.
func (w *revocableWriter) FlushError() error {
	if !w.beginWrite() {
		return context.Cause(w.ctx)
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap lets http.ResponseController set deadlines.
func (w *revocableWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// finish ends a revoked response. Call it when the handler has returned.
func (w *revocableWriter) finish() {
	if !w.isRevoked() {
		return
	}
	if w.hasBegun {
		panic(http.ErrAbortHandler) // The server drops the connection, so that a partial download does not look complete.
	}

	clear(w.Header()) // The handler's headers may describe data.
	w.Header().Set("Cache-Control", "no-store")
	refuse(w.ResponseWriter, fmt.Errorf("%w. A change that was under way may have taken effect", context.Cause(w.ctx)))
}

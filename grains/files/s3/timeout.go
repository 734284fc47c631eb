package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// uploadIdleTime is how long the request for one object or part may make no progress. It is half of the time for which a silo
// lets the whole upload make no progress, which leaves time to retry the request.
const uploadIdleTime = 30 * time.Second

var errStalled = errors.New("the server has stopped responding")

// uploadTimeout is a transport that aborts a stalled PUT, which minio-go then retries from memory. The timeouts of net/http do
// not cover a server that stops reading a request. Downloads need no timeout here, because the silo resumes them.
type uploadTimeout struct{ http.RoundTripper }

func (t uploadTimeout) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPut {
		return t.RoundTripper.RoundTrip(r)
	}

	ctx, cancel := context.WithCancelCause(r.Context())
	idle := time.AfterFunc(uploadIdleTime, func() { cancel(errStalled) })
	release := func() {
		idle.Stop()
		cancel(nil)
	}

	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = watchedBody{r.Body, idle, func() {}}
	}

	response, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		release()
		return nil, err
	}

	response.Body = watchedBody{response.Body, idle, release}
	return response, nil
}

// watchedBody restarts a timer with each read.
type watchedBody struct {
	io.ReadCloser
	idle    *time.Timer
	onClose func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.idle.Reset(uploadIdleTime)
	return b.ReadCloser.Read(p)
}

func (b watchedBody) Close() error {
	defer b.onClose()
	return b.ReadCloser.Close()
}

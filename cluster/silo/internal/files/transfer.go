package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// This file moves bytes to and from the provider. A read that is interrupted or stalls resumes at its offset, which is safe
// because the contents of an object never change. An upload is repeated only until the provider reads its first byte: the content
// is a stream, so from then on only the provider can resend a part.

const (
	// A transfer fails after idleTimeout without progress, or after maxAttempts failures without progress.
	idleTimeout, maxAttempts = time.Minute, 5
	// backupIdleTimeout replaces idleTimeout and maxAttempts for a backup, which has more work to lose and no waiting user.
	backupIdleTimeout = 2 * time.Minute
	// requestIdleTimeout is the time without progress after which a read abandons one request and makes the next.
	requestIdleTimeout = 20 * time.Second
	// A provider may buffer an upload, and shows no progress while it sends that buffer. So it gets one more second for each
	// slowestRate bytes that it has read, up to maxSendTime.
	slowestRate, maxSendTime = 32 << 10, 4 * time.Minute
	// The exponential backoff between attempts has these bounds.
	firstBackoff, maxBackoff = 100 * time.Millisecond, 10 * time.Second
	// readAhead is how many bytes a download reads before its client asks for them.
	readAhead = 64 << 10
)

// outcome determines how retry continues after an attempt has failed.
type outcome int

const (
	failed     outcome = iota // retry after a delay
	progressed                // retry at once, and reset the count of failures
	final                     // give up
)

// retry calls attempt until it succeeds, fails permanently, has failed maxFailures times in a row, or ctx ends. It returns the
// last error.
func retry(ctx context.Context, maxFailures int, attempt func() (outcome, error)) error {
	for failures := 0; ; {
		next, err := attempt()
		if err == nil || next == final || isPermanent(err) || ctx.Err() != nil {
			return err
		}

		if next == progressed {
			failures = 0
		} else {
			failures++
			if failures == maxFailures || !backoff.Sleep(ctx, backoff.Doubled(firstBackoff, failures-1, maxBackoff)) {
				return err
			}
		}
	}
}

// isPermanent reports whether another attempt is useless, or unsafe because the last one may still write.
func isPermanent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.As(err, new(*Elsewhere)) ||
		errors.Is(err, errDiskFull) || errors.Is(err, errBlocked)
}

// Put implements seam.Provider.
func (s *Storage) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if err := seam.CheckName(name); err != nil {
		return err
	}

	source := newUpload(content)
	defer source.isBegun() // After a cancellation, this waits for a read of the content that is in progress.

	return s.timeouts.run(ctx, idleTimeout, func(w *watchdog) error {
		return retry(w, maxAttempts, func() (outcome, error) {
			attempt, cancel := context.WithCancel(w)
			err := s.withProviderName(w, name, func(name string) error { return s.provider.Put(w, name, watchedReader{source, attempt, w}, size) })
			cancel()

			if source.isBegun() {
				return final, err
			}

			return failed, err
		})
	})
}

// upload is the content that the attempts of one upload share.
type upload struct {
	// lock guards the other fields, because the HTTP client of a provider may still read after Put has returned. It is a channel,
	// because the simulated time of tests would stand still while a goroutine waits for a mutex.
	lock      chan struct{}
	content   io.Reader
	begun     bool
	bytesRead int64
}

func newUpload(content io.Reader) *upload {
	return &upload{lock: make(chan struct{}, 1), content: content}
}

func (u *upload) isBegun() bool {
	u.lock <- struct{}{}
	defer func() { <-u.lock }()
	return u.begun
}

// watchedReader reads an upload until an attempt ends. Each read counts as progress.
type watchedReader struct {
	*upload
	attempt  context.Context
	watchdog *watchdog
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.lock <- struct{}{}
	defer func() { <-r.lock }()

	if err := context.Cause(r.attempt); err != nil {
		return 0, err
	}

	r.watchdog.pause()
	n, err := r.content.Read(p)
	r.begun, r.bytesRead = true, r.bytesRead+int64(n)
	r.watchdog.restart(min(time.Duration(r.bytesRead/slowestRate)*time.Second, maxSendTime))

	return n, err
}

// Get implements seam.Provider. The errors of the provider come from Read. A goroutine reads until Close, or until ctx ends.
func (s *Storage) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	if err := seam.CheckName(name); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(context.Cause(ctx)) })
	go func() { writer.CloseWithError(s.copy(ctx, writer, name, offset, idleTimeout, maxAttempts)) }()

	return download{reader, cancel}, nil
}

type download struct {
	io.Reader
	cancel func()
}

func (d download) Close() error {
	d.cancel()
	return nil
}

// ErrUnreadable means that the provider works, but keeps failing for the contents of one file.
var ErrUnreadable = errors.New("the storage works, but cannot read the file")

// BackUp writes the bytes of the named object to a backup. The error matches fs.ErrNotExist or [ErrUnreadable] if only those bytes
// are affected. A provider that was abandoned may still write after BackUp has returned, so dest should be a pipe.
func (s *Storage) BackUp(ctx context.Context, dest io.Writer, name string) error {
	if err := seam.CheckName(name); err != nil {
		return err
	}

	err := s.copy(ctx, dest, name, 0, backupIdleTimeout, math.MaxInt)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil && s.check(ctx) == nil {
		return fmt.Errorf("%w: %w", ErrUnreadable, err)
	}

	return err
}

// copy writes the contents of the named object to dest, starting at offset. It fails after the time limit without progress, or
// after the given number of attempts without progress.
func (s *Storage) copy(ctx context.Context, dest io.Writer, name string, offset int64, limit time.Duration, attempts int) error {
	buffer := make([]byte, readAhead)
	return s.timeouts.run(ctx, limit, func(transfer *watchdog) error {
		return retry(transfer, attempts, func() (outcome, error) {
			request := s.timeouts.watch(transfer, requestIdleTimeout)
			defer request.stop()

			var content io.ReadCloser
			err := s.withProviderName(request, name, func(name string) (err error) {
				content, err = s.provider.Get(request, name, offset)
				return err
			})
			if err != nil {
				return failed, request.explain(err)
			}
			defer content.Close()

			watched := &watchedWriter{dest: dest, watchdogs: []*watchdog{transfer, request}}
			n, err := io.CopyBuffer(watched, content, buffer)
			offset += n

			switch {
			case watched.err != nil:
				return final, watched.err
			case n > 0:
				return progressed, request.explain(err)
			}

			return failed, request.explain(err)
		})
	})
}

// watchedWriter receives the bytes of one request. Each write counts as progress.
type watchedWriter struct {
	dest      io.Writer
	watchdogs []*watchdog
	err       error
}

func (w *watchedWriter) Write(p []byte) (n int, _ error) {
	for _, wd := range w.watchdogs {
		wd.pause()
		defer wd.restart(0)
	}

	n, w.err = w.dest.Write(p)
	return n, w.err
}

// Delete implements seam.Provider.
func (s *Storage) Delete(ctx context.Context, name string) error {
	if err := seam.CheckName(name); err != nil {
		return err
	}

	return s.timeouts.run(ctx, idleTimeout, func(w *watchdog) error {
		return s.withProviderName(w, name, func(name string) error { return s.provider.Delete(w, name) })
	})
}

// KeepsDeleted implements seam.Provider.
func (s *Storage) KeepsDeleted(ctx context.Context) (bool, error) {
	var keeps bool
	err := s.timeouts.run(ctx, idleTimeout, func(w *watchdog) (err error) {
		keeps, err = s.provider.KeepsDeleted(w)
		return err
	})
	if err != nil { // An abandoned call may still set keeps.
		return false, err
	}

	return keeps, nil
}

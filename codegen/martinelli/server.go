package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/codegen/martinelli/internal/process"
)

// This file starts and stops the application's server for dev, on the session's goroutine. Builds alternate between two
// files, so the last good program is still there if the new one does not start. A server has started when its /readyz
// answers 200.

const (
	// startTimeout is how long a program may take to become ready, and stopTimeout how long it may take to exit.
	startTimeout, stopTimeout = time.Minute, 10 * time.Second
	// exitWrongBuild is the exit code of app.Main for a build that is incompatible with the stored data.
	exitWrongBuild = 3
)

// server is a running build of the application.
type server struct {
	*process.Process
	program string
	data    string // its data directory, relative to the module
	log     tailBuffer
}

// ended returns a channel that is closed when the server has exited. For a nil server it returns nil, which blocks in a select.
func (s *server) ended() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.Ended()
}

// failure returns an error with the last part of the server's output. It is a *conflict if the server has refused its stored
// data.
func (s *server) failure(event string) error {
	state := s.State()
	err := fmt.Errorf("the server %s (%v):\n%s", event, state, strings.TrimSpace(string(s.log)))
	if state.ExitCode() == exitWrongBuild {
		return &conflict{error: err, hasData: true}
	}

	return err
}

// nextProgramPath returns the output path for the next build, which differs from the path of the last good build.
func (s *session) nextProgramPath() string {
	program := s.path(devDir, executable("server-a", runtime.GOOS))
	if s.server != nil && s.server.program == program {
		return s.path(devDir, executable("server-b", runtime.GOOS))
	}
	return program
}

// replaceServer stops the server and starts program. If that does not start, it starts the last good build again, and still
// returns the error. Requests wait meanwhile.
func (s *session) replaceServer(ctx context.Context, program string) error {
	defer s.proxy.pause()()

	previous := s.server
	s.stopServer()
	err := s.startWithData(ctx, program)
	if err == nil {
		return s.adoptDataDir(ctx)
	}
	if previous == nil || ctx.Err() != nil {
		return err
	}
	if restartErr := s.startServer(ctx, previous.program, previous.data); restartErr != nil {
		return errors.Join(err, fmt.Errorf("\nWith the last good build, %w", restartErr))
	}

	return err
}

// adoptDataDir records the data directory of a server that has just started. After a change of directory it restarts Vite, which
// would otherwise serve the frontend's edge node of the previous git branch until that node is rebuilt.
func (s *session) adoptDataDir(ctx context.Context) error {
	changed := s.data != "" && s.data != s.server.data
	s.data = s.server.data
	s.resetDir = ""
	s.lockRecreated = false

	if changed && s.vite != nil {
		s.vite.Stop(stopTimeout)
		if err := s.startVite(ctx); err != nil {
			return err
		}
	}

	return s.recordDataDir(s.data)
}

func (s *session) startServer(ctx context.Context, program, data string) (err error) {
	next := &server{program: program, data: data}
	cmd := s.command(context.WithoutCancel(ctx), ".", program)
	cmd.Env = append(cmd.Env, s.proxy.serverSettings(s.path(data))...)
	cmd.Stdout = io.MultiWriter(&next.log, s.out)
	cmd.Stderr = cmd.Stdout
	next.Process, err = s.group.Start(cmd)
	if err != nil {
		return err
	}

	if err := awaitReady(ctx, next.Process, "http://"+s.proxy.monitor+"/readyz"); err != nil {
		next.Stop(stopTimeout)
		return next.failure(err.Error())
	}

	s.server = next
	return nil
}

func (s *session) stopServer() {
	if s.server != nil {
		s.server.Stop(stopTimeout)
		s.server = nil
	}
}

// awaitReady waits until a program that is starting answers a request with 200.
func awaitReady(ctx context.Context, p *process.Process, url string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	request.Close = true
	for {
		if response, err := http.DefaultClient.Do(request); err == nil {
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}

		select {
		case <-p.Ended():
			return errors.New("has not started")
		case <-ctx.Done():
			return fmt.Errorf("has not answered within %v", startTimeout)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// tailBuffer keeps the last 8 KiB that are written to it.
type tailBuffer []byte

func (t *tailBuffer) Write(text []byte) (int, error) {
	const maxBytes = 8 << 10
	*t = append(*t, text...)
	*t = (*t)[max(0, len(*t)-maxBytes):]
	return len(text), nil
}

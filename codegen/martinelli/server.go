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

const (
	// startTime and stopTime are how long a program may take to answer, and to end.
	startTime, stopTime = time.Minute, 10 * time.Second
	// exitWrongBuild is the exit code of app.Main for a build that the stored data forbids.
	exitWrongBuild = 3
)

// server is a running build of the application.
type server struct {
	*process.Process
	program string
	log     tail
}

// ended never yields if s is nil.
func (s *server) ended() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.Ended()
}

// failure describes a server that has ended.
func (s *server) failure(what string) error {
	state := s.State()
	err := fmt.Errorf("the server %s (%v):\n%s", what, state, strings.TrimSpace(string(s.log)))
	if state.ExitCode() == exitWrongBuild {
		return &refusal{error: err}
	}
	return err
}

// spareProgram names a file for the next build, which is not that of the last good one.
func (s *session) spareProgram() string {
	program := s.path(devDir, executable("server-a", runtime.GOOS))
	if s.server != nil && s.server.program == program {
		return s.path(devDir, executable("server-b", runtime.GOOS))
	}
	return program
}

// replaceServer goes back to the last good build if the new one does not start. Requests wait meanwhile.
func (s *session) replaceServer(ctx context.Context, program string) error {
	defer s.front.pause()()
	last := s.server
	s.stopServer()
	err := s.startServer(ctx, program)
	if err == nil || last == nil || ctx.Err() != nil {
		return err
	}
	if again := s.startServer(ctx, last.program); again != nil {
		return errors.Join(err, fmt.Errorf("\nWith the last good build, %w", again))
	}
	return err
}

func (s *session) startServer(ctx context.Context, program string) (err error) {
	next := &server{program: program}
	cmd := s.command(context.WithoutCancel(ctx), ".", program)
	cmd.Env = append(cmd.Env, s.env...)
	cmd.Stdout = io.MultiWriter(&next.log, s.out)
	cmd.Stderr = cmd.Stdout
	if next.Process, err = s.group.Start(cmd); err != nil {
		return err
	}
	if err := awaitAnswer(ctx, next.Process, "http://"+s.front.monitor+"/readyz"); err != nil {
		next.Stop(stopTime)
		return next.failure(err.Error())
	}
	s.server = next
	return nil
}

func (s *session) stopServer() {
	if s.server != nil {
		s.server.Stop(stopTime)
		s.server = nil
	}
}

// awaitAnswer waits until a program that is starting answers a request with 200.
func awaitAnswer(ctx context.Context, p *process.Process, url string) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Close = true
	for {
		if answer, err := http.DefaultClient.Do(request); err == nil {
			_ = answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-p.Ended():
			return errors.New("has not started")
		case <-ctx.Done():
			return fmt.Errorf("has not answered within %v", startTime)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(text []byte) (int, error) {
	const most = 8 << 10
	*t = append(*t, text...)
	*t = (*t)[max(0, len(*t)-most):]
	return len(text), nil
}

package silo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/findings"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file runs Config.Services. startServer starts them when the silo first serves, each on a goroutine that calls the service
// again after a failure. Stop ends them before anything else. They belong to the server, so they outlast incarnations.

// Service is work that a silo does alongside its grains, such as reading a queue or warming a cache. Each silo that has it in its
// Config runs it once.
type Service struct {
	// Name identifies the service in the silo's log.
	Name string
	// Run is called when the silo serves. It makes its calls through c. Its context ends when the silo is about to stop: return
	// then. The silo still serves, and waits for Run to return, for up to half of the time that Stop has.
	//
	// If Run returns nil, it is not called again. So a startup task returns nil when it is done. After an error or a panic, which
	// the silo logs, Run is called again with exponential backoff, from one second up to one minute.
	Run func(ctx context.Context, c grains.Caller) error
}

// checkServices refuses services that could not run, or that the log could not tell apart.
func checkServices(all []Service) error {
	for i, service := range all {
		switch {
		case strings.TrimSpace(service.Name) == "":
			return &ConfigError{"Services", fmt.Sprintf(`has a service without a name at index %d. Give it one for the log: Name: "mailer"`, i)}
		case service.Run == nil:
			return &ConfigError{"Services", fmt.Sprintf("has the service %q without a function Run. Set it, or remove the service", service.Name)}
		case slices.ContainsFunc(all[:i], func(other Service) bool { return other.Name == service.Name }):
			return &ConfigError{"Services", fmt.Sprintf("has two services with the name %q. Rename one", service.Name)}
		}
	}

	return nil
}

// services is the state of one silo's running services.
type services struct {
	life   context.Context
	cancel context.CancelFunc
	done   map[string]chan struct{} // by service name; each channel is closed when its service has ended permanently
	// failing and findings have one element for each of Config.Services. failing remembers the errors of Run, and findings holds
	// the health warnings that the service itself reports through its context.
	failing  []wire.Failing
	findings []findings.Source
}

// serviceKey is the context key under which the context of a service holds its silo.
type serviceKey struct{}

const (
	minServiceDelay = time.Second
	maxServiceDelay = time.Minute
	// serviceStopTimeout is how long Stop waits for services if its context has no deadline.
	serviceStopTimeout = 10 * time.Second
)

// startServices starts the services of the Config.
func (s *server) startServices() {
	state := &s.services

	// TellerKey lets a service notify observers (the callbacks of clients) through the silo, as a turn can.
	state.life, state.cancel = context.WithCancel(context.WithValue(context.WithValue(context.Background(), serviceKey{}, s), wire.TellerKey{}, &s.entryPoint))
	state.done = map[string]chan struct{}{}
	for i, service := range s.config.Services {
		done := make(chan struct{})
		state.done[service.Name] = done
		go func() {
			defer close(done)
			s.keepRunning(state.findings[i].In(state.life), service, &state.failing[i])
		}()
	}
}

// keepRunning runs a service until it is done or the silo stops.
func (s *server) keepRunning(ctx context.Context, service Service, failing *wire.Failing) {
	defer failing.Note(nil)

	log := s.log.With(slog.String("service", service.Name))
	for delay := minServiceDelay; ; delay = backoff.Next(delay, maxServiceDelay) {
		start := time.Now()
		err := s.runOnce(ctx, service)
		if err == nil {
			return
		}

		if ctx.Err() != nil {
			if !errors.Is(err, ctx.Err()) {
				log.Warn("a service failed as it stopped", "error", err)
			}
			return
		}

		if time.Since(start) > maxServiceDelay { // the service had recovered
			delay = minServiceDelay
		}

		log.Error("a service failed, and is restarted after a delay", "error", err, "pause", delay)
		failing.NoteRun(err, time.Since(start), delay)
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

func (s *server) examineServices(f *wire.Findings) {
	for i, service := range s.config.Services {
		s.services.failing[i].Report(f, wire.Trouble{
			Area: wire.AreaService, Name: service.Name, What: "it keeps failing", Next: "Fix its function Run, or what the cause names",
		})
		s.services.findings[i].Examine(f)
	}
}

var errServiceExited = errors.New("it has ended its goroutine (runtime.Goexit)")

// runOnce calls a service on a goroutine of its own, so that a panic or runtime.Goexit becomes an error.
func (s *server) runOnce(ctx context.Context, service Service) error {
	result := make(chan error, 1) // buffered, so that the send never blocks
	go func() {
		err := errServiceExited
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
			}
			result <- err
		}()

		err = service.Run(ctx, s.Silo)
	}()

	return <-result
}

// stopServices tells all services that the silo stops, and waits for them, until half of the time that ctx has left has passed.
func (s *server) stopServices(ctx context.Context) {
	state := &s.services
	if state.cancel == nil { // none was started
		return
	}

	state.cancel()
	timeout := serviceStopTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline) / 2
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for name, done := range state.done {
		select {
		case <-done:
		case <-ctx.Done():
			select {
			case <-done:
			default:
				s.log.Warn("a service has not returned, and the silo stops without it", "service", name)
			}
		}
	}
}

// checkNotInService returns an error if ctx is the context of a service of this silo. Stop would then wait for its own caller.
func (s *server) checkNotInService(ctx context.Context) error {
	if ctx.Value(serviceKey{}) != s {
		return nil
	}
	return fmt.Errorf("silo %s: Stop would wait for the service that calls it: call it on another goroutine, with a context that is not the service's: %w",
		s.Addr(), wire.ErrCycle)
}

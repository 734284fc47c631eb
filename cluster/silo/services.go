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

// This file runs Config.Services. startServer starts them when the silo first serves, each on a goroutine that calls it
// again after a failure. Stop ends them before anything else. They belong to the server, so they outlast incarnations.

// Service is work that a silo does beside its grains: it reads a queue, or warms a cache. Each silo that has it in its
// Config runs it once.
type Service struct {
	// Name is what the silo's log calls it.
	Name string
	// Run is called when the silo serves. It makes its calls through c. Its context ends when the silo is about to
	// stop: return then. The silo still serves, and waits for that, for half of the time that Stop has.
	//
	// After nil, Run is not called again. So a task for the start of the silo returns nil when it is done. After an
	// error or a panic, which the silo logs, Run is called again after a pause: of a second, and twice as long each
	// time, up to a minute.
	Run func(ctx context.Context, c grains.Caller) error
}

// checkServices refuses services that could not run, or that the log could not tell apart.
func checkServices(all []Service) error {
	for i, one := range all {
		switch {
		case strings.TrimSpace(one.Name) == "":
			return &ConfigError{"Services", fmt.Sprintf(`has a service without a name at index %d. Give it one for the log: Name: "mailer"`, i)}
		case one.Run == nil:
			return &ConfigError{"Services", fmt.Sprintf("has the service %q without a function Run. Set it, or remove the service", one.Name)}
		case slices.ContainsFunc(all[:i], func(o Service) bool { return o.Name == one.Name }):
			return &ConfigError{"Services", fmt.Sprintf("has two services with the name %q. Rename one", one.Name)}
		}
	}

	return nil
}

// services are those of one silo.
type services struct {
	life context.Context
	end  context.CancelFunc
	left map[string]chan struct{} // by name; each is closed when its service has ended for good
	// failing and findings have one element for each of Config.Services. failing remembers the errors of Run, and findings
	// has what the service reports itself through its context.
	failing  []wire.Failing
	findings []findings.Source
}

// serviceKey is the key by which contexts of services yield their silo.
type serviceKey struct{}

const (
	firstServicePause = time.Second
	lastServicePause  = time.Minute
	// serviceStopTime is how long Stop waits for services if its context has no deadline.
	serviceStopTime = 10 * time.Second
)

// startServices starts what the Config lists.
func (s *server) startServices() {
	v := &s.services

	// TellerKey lets a service tell observers through the silo, as a turn can.
	v.life, v.end = context.WithCancel(context.WithValue(context.WithValue(context.Background(), serviceKey{}, s), wire.TellerKey{}, &s.door))
	v.left = map[string]chan struct{}{}
	for i, one := range s.config.Services {
		over := make(chan struct{})
		v.left[one.Name] = over
		go func() {
			defer close(over)
			s.keepRunning(v.findings[i].In(v.life), one, &v.failing[i])
		}()
	}
}

// keepRunning runs a service until it is done or the silo stops.
func (s *server) keepRunning(ctx context.Context, one Service, failing *wire.Failing) {
	defer failing.Note(nil)

	log := s.log.With(slog.String("service", one.Name))
	for pause := firstServicePause; ; pause = backoff.Next(pause, lastServicePause) {
		began := time.Now()
		err := s.runOnce(ctx, one)
		if err == nil {
			return
		}

		if ctx.Err() != nil {
			if !errors.Is(err, ctx.Err()) {
				log.Warn("a service failed as it stopped", "error", err)
			}
			return
		}

		if time.Since(began) > lastServicePause { // it had recovered
			pause = firstServicePause
		}

		log.Error("a service failed, and is run again after a pause", "error", err, "pause", pause)
		failing.NoteRun(err, time.Since(began), pause)
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

func (s *server) examineServices(f *wire.Findings) {
	for i, one := range s.config.Services {
		s.services.failing[i].Report(f, wire.Trouble{
			Area: wire.AreaService, Name: one.Name, What: "it fails again and again", Next: "Fix its function Run, or what the cause names",
		})
		s.services.findings[i].Examine(f)
	}
}

var errServiceExited = errors.New("it has ended its goroutine (runtime.Goexit)")

// runOnce calls a service on a goroutine of its own, so that a panic or runtime.Goexit becomes an error.
func (s *server) runOnce(ctx context.Context, one Service) error {
	result := make(chan error, 1) // one: nobody waits to send it
	go func() {
		err := errServiceExited
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
			}
			result <- err
		}()

		err = one.Run(ctx, s.Silo)
	}()

	return <-result
}

// stopServices tells all services that the silo stops, and waits for them, until half of the time of ctx has passed.
func (s *server) stopServices(ctx context.Context) {
	v := &s.services
	if v.end == nil { // none was started
		return
	}

	v.end()
	within := serviceStopTime
	if deadline, ok := ctx.Deadline(); ok {
		within = time.Until(deadline) / 2
	}

	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for name, over := range v.left {
		select {
		case <-over:
		case <-ctx.Done():
			select {
			case <-over:
			default:
				s.log.Warn("a service has not returned, and the silo stops without it", "service", name)
			}
		}
	}
}

// inService returns an error if ctx is that of a service of this silo. Stop would then wait for its own caller.
func (s *server) inService(ctx context.Context) error {
	if ctx.Value(serviceKey{}) != s {
		return nil
	}
	return fmt.Errorf("silo %s: Stop would wait for the service that calls it: call it on another goroutine, with a context that is not the service's: %w",
		s.Addr(), wire.ErrCycle)
}

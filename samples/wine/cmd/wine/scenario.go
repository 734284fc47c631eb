package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// scenarioStepTimeout is the time limit for each step of a scenario. One step starts three browsers, which is slow on a busy
// machine.
const scenarioStepTimeout = 2 * time.Minute

// scenarioRunner runs one scenario, and holds its shop and its browsers.
type scenarioRunner struct {
	*webShop
	devices []*device
	err     error // the first error of any device
}

type scenarioStep struct {
	name    string
	execute func(context.Context) (note string)
}

func (s *scenarioRunner) newDevice(name string) *device {
	d := &device{name: name, err: &s.err}
	s.devices = append(s.devices, d)
	return d
}

// execute runs the steps, and saves screenshots in screenshotDir.
func (s *scenarioRunner) execute(ctx context.Context, screenshotDir string, steps []scenarioStep) error {
	if err := os.MkdirAll(screenshotDir, 0o755); err != nil {
		return err
	}

	defer s.forEachDevice(func(d *device) {
		if d.browser != nil {
			d.browser.Close()
		}
	})

	for i, current := range steps {
		step := s.progress.startStep(current.name, 1)
		stepCtx, cancel := context.WithTimeout(ctx, scenarioStepTimeout)
		note := current.execute(stepCtx)
		cancel()
		name := filepath.Join(screenshotDir, fmt.Sprintf("%02d-%s", i+1, strings.ReplaceAll(current.name, " ", "-")))
		if err := errors.Join(s.err, s.capture(ctx, name)); err != nil {
			return fmt.Errorf("%s: %w", current.name, err)
		}

		step.finish("%s", note)
	}

	return nil
}

// capture saves a screenshot and the console of each device, even after a failure. Errors in a console fail the scenario.
func (s *scenarioRunner) capture(ctx context.Context, name string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, scenarioStepTimeout)
	defer cancel()

	s.forEachDevice(func(d *device) {
		if d.page == nil {
			return
		}

		console := []byte(strings.Join(d.page.Console(), "\n"))
		err = errors.Join(err, d.screenshot(ctx, name+"-"+d.name+".png"), os.WriteFile(filepath.Join(s.dir, d.name+".log"), console, 0o600))
		if consoleErrors := d.page.Errors(); len(consoleErrors) > 0 {
			err = errors.Join(err, fmt.Errorf("the console of %q has errors: %q", d.name, consoleErrors))
		}
	})

	return err
}

func (s *scenarioRunner) forEachDevice(f func(*device)) {
	for _, d := range s.devices {
		f(d)
	}
}

// do calls f unless something has failed.
func (s *scenarioRunner) do(f func() error) {
	if s.err == nil {
		s.err = f()
	}
}

func (s *scenarioRunner) check(ok bool, format string, args ...any) {
	if !ok {
		s.do(func() error { return fmt.Errorf(format, args...) })
	}
}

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

// sceneTimeout is the time limit for each scene of a story. One scene starts three browsers, which is slow on a busy machine.
const sceneTimeout = 2 * time.Minute

// stage is the shop with the browsers of one story.
type stage struct {
	*webShop
	devices []*device
	err     error // the first error of any device
}

type scene struct {
	name string
	play func(context.Context) (note string)
}

func (s *stage) newDevice(name string) *device {
	d := &device{name: name, err: &s.err}
	s.devices = append(s.devices, d)
	return d
}

// play plays scenes, and saves screenshots in the directory shots.
func (s *stage) play(ctx context.Context, shots string, scenes []scene) error {
	if err := os.MkdirAll(shots, 0o755); err != nil {
		return err
	}

	defer s.forEachDevice(func(d *device) {
		if d.browser != nil {
			d.browser.Close()
		}
	})

	for i, scene := range scenes {
		step := s.progress.startStep(scene.name, 1)
		sceneCtx, cancel := context.WithTimeout(ctx, sceneTimeout)
		note := scene.play(sceneCtx)
		cancel()
		name := filepath.Join(shots, fmt.Sprintf("%02d-%s", i+1, strings.ReplaceAll(scene.name, " ", "-")))
		if err := errors.Join(s.err, s.capture(ctx, name)); err != nil {
			return fmt.Errorf("%s: %w", scene.name, err)
		}

		step.finish("%s", note)
	}

	return nil
}

// capture saves a screenshot and the console of each device, even after a failure. Errors in a console fail the story.
func (s *stage) capture(ctx context.Context, name string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sceneTimeout)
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

func (s *stage) forEachDevice(f func(*device)) {
	for _, d := range s.devices {
		f(d)
	}
}

// do calls f unless something has failed.
func (s *stage) do(f func() error) {
	if s.err == nil {
		s.err = f()
	}
}

func (s *stage) check(ok bool, format string, args ...any) {
	if !ok {
		s.do(func() error { return fmt.Errorf(format, args...) })
	}
}

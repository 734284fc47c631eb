package gateway

import (
	"errors"
	"time"
)

// The silo sends only maxLarge large variables at a time: those for which a replica has returned variablehost.ErrLarge. So a
// device that is sent one must read minProgressBytes bytes per progressInterval, which is about 17 kbit/s.
const (
	progressInterval = time.Minute
	minProgressBytes = 128 << 10
)

var errSlow = errors.New("the device is downloading a large variable too slowly, which delays other downloads")

// requireProgress closes the session if the device reads too slowly, until stop is called.
func (d *deviceSession) requireProgress() (stop func()) {
	s := d.node.Session
	stopped := make(chan struct{})
	before, _ := s.Bytes()
	go func() {
		t := time.NewTicker(progressInterval)
		defer t.Stop()

		for {
			select {
			case <-stopped:
				return
			case <-t.C:
			}

			sent, _ := s.Bytes()
			if sent-before < minProgressBytes {
				s.Close(errSlow)
				return
			}

			before = sent
		}
	}()

	return func() { close(stopped) }
}

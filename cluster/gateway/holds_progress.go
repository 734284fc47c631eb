package gateway

import (
	"errors"
	"time"
)

// The silo sends only maxLarge large variables at a time. So a device that is sent one must take leastProgress bytes in each
// progressTime, which is about 17 kbit/s.
const (
	progressTime  = time.Minute
	leastProgress = 128 << 10
)

var errSlow = errors.New("the device takes a large variable too slowly, and others wait for their turn")

// demandProgress ends the session if it sends too little, until stop is called.
func (d *holder) demandProgress() (stop func()) {
	s := d.guest.Session
	stopped := make(chan struct{})
	before, _ := s.Bytes()
	go func() {
		t := time.NewTicker(progressTime)
		defer t.Stop()

		for {
			select {
			case <-stopped:
				return
			case <-t.C:
			}

			sent, _ := s.Bytes()
			if sent-before < leastProgress {
				s.Close(errSlow)
				return
			}

			before = sent
		}
	}()

	return func() { close(stopped) }
}

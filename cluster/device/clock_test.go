package device

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheClockFollowsCorrections(t *testing.T) {
	t.Parallel()
	const hour, month = time.Hour, 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		skews          []time.Duration // the first is that of the last contact
		online, closed bool
		off            time.Duration
	}{
		"set back":                      {skews: []time.Duration{hour, time.Minute}},
		"set right":                     {skews: []time.Duration{-month, 0}},
		"set wrong and right again":     {skews: []time.Duration{0, month, 0}},
		"set wrong twice, and right":    {skews: []time.Duration{0, month, 2 * month, 0}},
		"set back while it was closed":  {skews: []time.Duration{hour, 0}, closed: true},
		"asleep, as far as it can tell": {skews: []time.Duration{0, month}, off: month},
		"set forward while online":      {skews: []time.Duration{0, month}, online: true},
	} {
		w, d := alone(&plain()[3])
		d.skew = int64(c.skews[0])
		w.runUntilIdle()

		if !c.online {
			w.disconnect(d)
		}

		w.sync(d)
		for _, skew := range c.skews[1:] {
			d.skew = int64(skew)
			if c.closed {
				w.open(d)
			}

			d.Now()
			w.act(d)
			w.until(func() bool { return len(w.due()) == 0 })
		}

		require.Equal(t, c.off, time.Duration(d.Now()-w.now).Round(time.Second), name)
	}
}

func TestAClockThatDriftsIsCheckedAndASlowAnswerDoesNoHarm(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[3])
	w.runUntilIdle()

	for range 50 { // no step is a jump
		d.skew -= int64(100 * time.Millisecond)
		w.tickAll()
	}

	check := func(delay time.Duration) {
		w.now += 2 * timeSyncInterval
		w.tickAll()
		w.hear(d.session)
		w.now += int64(delay)
		w.until(func() bool { return len(w.due()) == 0 })
		require.Equal(t, w.now, d.Now())
	}

	check(0)
	check(time.Minute)
}

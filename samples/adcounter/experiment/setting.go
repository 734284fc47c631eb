package experiment

import (
	"errors"
	"fmt"
)

// Setting describes a run. Times are in ticks.
type Setting struct {
	// Impressions is the number of impressions ordered for each advertisement.
	Impressions []int `json:"impressions"`
	Phones      int   `json:"phones"`
	// Period is the time from one synchronisation of a phone to the next. A phone that is offline when it is due synchronises as
	// soon as it is online again.
	Period int `json:"period"`
	// Online and Offline are the lengths of the intervals between which each phone alternates.
	Online  int `json:"online"`
	Offline int `json:"offline"`
	// Bounded selects bounded contracts. A phone holds up to Allowance impressions of each.
	Bounded   bool `json:"bounded"`
	Allowance int  `json:"allowance"`
	// Loss is the share of the phones' pushes and refills that lose a reply, in per cent. A refill with little to do may finish
	// before its planned loss.
	Loss int `json:"loss"`
	// Seed decides when each phone's periods and online intervals begin, and which replies are lost.
	Seed uint64 `json:"seed"`
}

// Default returns the setting whose results the README shows.
func Default() Setting {
	return Setting{Impressions: []int{4000, 6000, 10000}, Phones: 20, Period: 12, Online: 100, Offline: 40, Allowance: 40, Loss: 5, Seed: 1}
}

// Validate returns an error with a line for each number that is out of range.
func (s Setting) Validate() (err error) {
	checkRange := func(name string, n, lowest, highest int) {
		if n < lowest || n > highest {
			err = errors.Join(err, fmt.Errorf("%s is %d: it must be from %d to %d", name, n, lowest, highest))
		}
	}

	checkRange("the number of advertisements", len(s.Impressions), 1, 100)
	for _, n := range s.Impressions {
		checkRange("impressions", n, 1, 10_000_000)
	}

	checkRange("phones", s.Phones, 1, 10_000)
	checkRange("period", s.Period, 1, 10_000)
	checkRange("online", s.Online, 1, 10_000)
	checkRange("offline", s.Offline, 0, 10_000)
	checkRange("allowance", s.Allowance, 1, 10_000_000)
	checkRange("loss", s.Loss, 0, 90)

	return err
}

// maxSyncGap returns the longest time between two synchronisations of a phone.
func (s Setting) maxSyncGap() int { return s.Period + s.Offline }

// Bound returns the maximum number of impressions by which one advertisement can exceed its order. The README derives it.
func (s Setting) Bound() int {
	if s.Bounded {
		return 0
	}
	return s.Phones * s.maxSyncGap()
}

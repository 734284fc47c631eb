package experiment

import (
	"errors"
	"fmt"
)

// Setting describes a run. Times are in ticks.
type Setting struct {
	// Impressions has the number that is ordered, for each advertisement.
	Impressions []int `json:"impressions"`
	Phones      int   `json:"phones"`
	// Period is the time from one synchronisation of a phone to the next. A phone that is offline then makes up for it as soon
	// as it is online.
	Period int `json:"period"`
	// Online and Offline are the lengths of the spells between which each phone alternates.
	Online  int `json:"online"`
	Offline int `json:"offline"`
	// Bounded selects bounded contracts. A phone holds up to Allowance impressions of each.
	Bounded   bool `json:"bounded"`
	Allowance int  `json:"allowance"`
	// Loss is the share of the phones' hand-ins and refills that lose a reply, in per cent. A refill with
	// little to do may be over before its loss.
	Loss int `json:"loss"`
	// Seed decides when each phone's periods and spells begin, and which replies are lost.
	Seed uint64 `json:"seed"`
}

// Default returns the setting whose results the README shows.
func Default() Setting {
	return Setting{Impressions: []int{4000, 6000, 10000}, Phones: 20, Period: 12, Online: 100, Offline: 40, Allowance: 40, Loss: 5, Seed: 1}
}

// Validate returns an error with a line for each number that is out of range.
func (s Setting) Validate() (err error) {
	within := func(name string, n, least, most int) {
		if n < least || n > most {
			err = errors.Join(err, fmt.Errorf("%s is %d: it must be from %d to %d", name, n, least, most))
		}
	}

	within("the number of advertisements", len(s.Impressions), 1, 100)
	for _, n := range s.Impressions {
		within("impressions", n, 1, 10_000_000)
	}

	within("phones", s.Phones, 1, 10_000)
	within("period", s.Period, 1, 10_000)
	within("online", s.Online, 1, 10_000)
	within("offline", s.Offline, 0, 10_000)
	within("allowance", s.Allowance, 1, 10_000_000)
	within("loss", s.Loss, 0, 90)

	return err
}

// gap is the longest time between two synchronisations of a phone.
func (s Setting) gap() int { return s.Period + s.Offline }

// Bound is the most impressions by which one advertisement can exceed its order. The README derives it.
func (s Setting) Bound() int {
	if s.Bounded {
		return 0
	}
	return s.Phones * s.gap()
}

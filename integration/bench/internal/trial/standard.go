package trial

import (
	_ "embed"
	"fmt"
	"strings"
)

// Standard returns the settings whose counts are committed, and which the command "make graphs" draws.
func Standard() (settings []Setting) {
	for _, scenario := range Scenarios {
		for _, nodes := range []int{8, 16, 32} {
			s := Lasp(nodes)
			s.Scenario = scenario
			s.Duration = 120

			for _, s.Membership = range Memberships {
				settings = append(settings, s)
			}

			if scenario == "counter" {
				s.Membership = "hyparview"
				flood := s
				state := s
				lossy := s
				flood.Sync = "flood"
				state.Sync = "state"
				lossy.Loss = 5
				settings = append(settings, flood, state, lossy)
			}
		}
	}

	return settings
}

//go:embed counts.txt
var committed string

// Counts returns the exact counts of a simulated run, as a line of counts.txt.
func (r Result) Counts() string {
	return fmt.Sprintf("%-78s messages=%d bytes=%d entries=%d rounds=%d", r.Name(), r.Messages, r.Bytes, r.Entries, r.Rounds)
}

// Committed returns the line of counts.txt for a setting, or "" if there is none.
func Committed(s Setting) string {
	for line := range strings.Lines(committed) {
		if strings.HasPrefix(line, s.Name()+" ") {
			return strings.TrimSpace(line)
		}
	}

	return ""
}

package consensus

import "fmt"

// A cluster may be bootstrapped with settings that all its stores must share permanently. This package only compares them: a
// store bootstraps with, or joins, only stores that were given the same string.

// settingsFormat is the first format whose builds support settings. Older builds refuse a store that has settings.
const settingsFormat = 5

// OtherSettings reports that a store was given settings that differ from its cluster's, or from another initial member's.
type OtherSettings struct {
	// Addr is the address of the silo whose settings are Theirs. It is empty if Theirs are the store's own saved settings.
	Addr          string
	Given, Theirs string
}

func (e *OtherSettings) Error() string {
	if e.Addr == "" {
		return fmt.Sprintf("this store was given the settings %q, and its cluster was bootstrapped with %q", e.Given, e.Theirs)
	}
	return fmt.Sprintf("this store was given the settings %q, and the silo at %s has %q", e.Given, e.Addr, e.Theirs)
}

// Settle sets the store's settings. Call it before Found or Join. Once a store has promised to bootstrap or join a cluster, it
// rejects different settings with *OtherSettings.
func (s *Store) Settle(settings string) error {
	switch own := s.currentState(); {
	case own.Settings == settings:
		return nil
	case own.cluster() != "" || own.Promise != nil:
		return &OtherSettings{Given: settings, Theirs: own.Settings}
	}

	return s.update(func(st *storeState) {
		st.Settings = settings
		st.Format = storeFormat
		if settings != "" {
			st.Format = settingsFormat
		}
	})
}

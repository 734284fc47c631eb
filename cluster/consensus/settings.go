package consensus

import "fmt"

// A cluster may be founded with settings that all its stores must share, for ever. This package only compares them: a
// store founds with, and joins, none but stores that were given the same text.

// formOfSettings is the form from which on builds know settings. Older ones refuse a store that has any.
const formOfSettings = 5

// OtherSettings says that a store was given other settings than its cluster has, or than another founder was given.
type OtherSettings struct {
	// Addr is the silo that has Theirs. It is empty where the store itself remembers them.
	Addr          string
	Given, Theirs string
}

func (e *OtherSettings) Error() string {
	if e.Addr == "" {
		return fmt.Sprintf("this store was given the settings %q, and its cluster was founded with %q", e.Given, e.Theirs)
	}
	return fmt.Sprintf("this store was given the settings %q, and the silo at %s has %q", e.Given, e.Addr, e.Theirs)
}

// Settle gives the store its settings. Call it before Found or Join. A store that has promised to found or join a
// cluster refuses others than it had then (*OtherSettings).
func (s *Store) Settle(settings string) error {
	switch own := s.now(); {
	case own.Settings == settings:
		return nil
	case own.cluster() != "" || own.Promise != nil:
		return &OtherSettings{Given: settings, Theirs: own.Settings}
	}

	return s.change(func(st *storeState) {
		st.Settings = settings
		st.Format = storeFormat
		if settings != "" {
			st.Format = formOfSettings
		}
	})
}

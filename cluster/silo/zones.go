package silo

import (
	"fmt"
	"strings"
)

// maxZone is the length of a label's value in Kubernetes.
const maxZone = 63

// checkZones refuses names that tables and metrics could not show.
func (c Config) checkZones() error {
	odd := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.", r))
	}
	for _, f := range []struct{ field, name string }{{"Zone", c.Zone}, {"LeaderZone", c.LeaderZone}} {
		if len(f.name) > maxZone || strings.ContainsFunc(f.name, odd) {
			return &ConfigError{f.field, fmt.Sprintf("is %q. Use at most %d letters, digits, hyphens, underscores and dots, as in eu-west-1a", f.name, maxZone)}
		}
	}
	if c.LeaderZone != "" && c.Zone == "" {
		return &ConfigError{"LeaderZone", "is set, and Zone is empty. Set Zone to the zone of this silo"}
	}
	return nil
}

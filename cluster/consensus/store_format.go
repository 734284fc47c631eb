package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// Each entry has a format version, which the API calls its form (Config.Form). A build that does not know an entry's format would
// skip the entry, and its replica would diverge. So before the log stores the first entry of a newer format, raftLog.recordFormat
// records that format in store.json. A build that does not know the format then refuses to open the store. Release 0.1 knows
// format 1.

// newestFormat is the newest entry format that this build knows.
const newestFormat = 8

// NewerBuild reports that a data directory holds entries in a format that this build does not know.
type NewerBuild struct {
	Dir         string
	Form, Knows int
}

func (e *NewerBuild) Error() string {
	return fmt.Sprintf("data directory %s was used by a newer build: it holds entries of format %d, and this build knows formats up to %d; "+
		"start the silo with the build that it had last, or with a later one",
		e.Dir, e.Form, e.Knows)
}

// Form returns the newest format version of the entries that the store's log has held. Versions start at 1.
func (s *Store) Form() int { return s.currentState().Format }

// Require records a format version in the store. From then on, builds that do not know the format refuse the store. It returns
// when the change is durable.
func (s *Store) Require(format int) error {
	if s.currentState().Format >= format {
		return nil
	}
	return s.update(func(state *storeState) { state.Format = max(state.Format, format) })
}

// zonesFormat is a format that no build without support for zones knows.
const zonesFormat = 6

// Zoned returns the value that was last passed to SetZoned.
func (s *Store) Zoned() bool { return s.currentState().Zoned }

// SetZoned sets whether builds without support for zones must refuse the store. A silo sets it while placement by zone puts the
// replicas of variables on other silos than such a build expects. store.json then shows at least zonesFormat. SetZoned returns
// when the change is durable. Unlike Require, it can be undone.
func (s *Store) SetZoned(zoned bool) error {
	if s.Zoned() == zoned {
		return nil
	}
	return s.update(func(state *storeState) { state.Zoned = zoned })
}

// recordFormat records in the store the newest format among entries, which are about to be appended. l.entryFormat is
// Config.Form, and l.identity is Config.Identity.
func (l *raftLog) recordFormat(entries []*raft.Log) error {
	if l.entryFormat == nil || l.identity == nil || l.identity.currentState().Format >= newestFormat {
		return nil
	}

	var scratch [typicalBatchLen][]byte
	newest := 0
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			continue
		}

		batch, _ := appendSplit(scratch[:0], e.Data) // a damaged batch is detected when it is applied
		for _, entry := range batch {
			newest = max(newest, l.entryFormat(entry))
		}
	}

	return l.identity.Require(min(newest, newestFormat))
}

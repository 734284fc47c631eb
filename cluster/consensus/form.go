package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// A form is a format version of entries (Config.Form). A build that does not know an entry's form would skip the entry, and
// its replica would diverge. So before the log stores the first entry of a newer form, raftLog.require notes that form in
// store.json. A build that does not know the form then refuses to open the store. The first release knows form 1.

// newestForm is the newest form of entries that this build knows.
const newestForm = 8

// NewerBuild says that a data directory holds entries of a form that this build does not know.
type NewerBuild struct {
	Dir         string
	Form, Knows int
}

func (e *NewerBuild) Error() string {
	return fmt.Sprintf("data directory %s was used by a newer build: it holds entries of form %d, and this build knows forms up to %d; "+
		"start the silo with the build that it had last, or with a later one",
		e.Dir, e.Form, e.Knows)
}

// Form is the newest form of the entries that the store's log has held, from 1.
func (s *Store) Form() int { return s.now().Format }

// Require notes a form in the store. From then on, builds that do not know the form refuse the store. It returns when that
// is durable.
func (s *Store) Require(form int) error {
	if s.now().Format >= form {
		return nil
	}
	return s.change(func(state *storeState) { state.Format = max(state.Format, form) })
}

// formOfZones is a form that no build without zones knows.
const formOfZones = 6

// Zoned is what SetZoned was told last.
func (s *Store) Zoned() bool { return s.now().Zoned }

// SetZoned says whether builds without zones must refuse the store. A silo sets it while zones put variables on other silos
// than such a build expects. The file then shows at least formOfZones. SetZoned returns when that is durable. Unlike
// Require, it can be taken back.
func (s *Store) SetZoned(zoned bool) error {
	if s.Zoned() == zoned {
		return nil
	}
	return s.change(func(state *storeState) { state.Zoned = zoned })
}

// require notes the newest form of entries that are about to be stored. l.form is Config.Form, and l.identity is
// Config.Identity.
func (l *raftLog) require(entries []*raft.Log) error {
	if l.form == nil || l.identity == nil || l.identity.now().Format >= newestForm {
		return nil
	}

	var room [usualBatch][]byte
	newest := 0
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			continue
		}

		batch, _ := appendSplit(room[:0], e.Data) // one that is damaged is found when it is applied
		for _, entry := range batch {
			newest = max(newest, l.form(entry))
		}
	}

	return l.identity.Require(min(newest, newestForm))
}

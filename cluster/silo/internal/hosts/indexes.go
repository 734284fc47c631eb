package hosts

import "github.com/martinelli-go/martinelli/cluster/silo/internal/indexes"

// openIndexes follows openGrains.
func (s *Hosts) openIndexes() {
	s.Pages = indexes.NewPages(indexes.Config{Self: s.Self, Life: s.Life, Kinds: s.Kinds, Shelf: s.Shelf, Blocks: s.Blocks})
}

// StartIndexes keeps the indexes until the run ends.
func (s *Hosts) StartIndexes() {
	s.Pages.Start()
	s.Health.Watch(s.Pages.Examine)
}

// storedPages leaves pages to the operators in memory while an earlier release may have all replicas of a ledger.
type storedPages struct {
	*indexes.Pages
	views views
}

// Has implements dataflow.StoredPages.
func (s storedPages) Has(node string) bool { return s.Pages.Has(node) && s.views.hasLists() }

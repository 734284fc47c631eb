package hosts

import (
	"github.com/martinelli-go/martinelli/cluster/silo/internal/indexes"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

func (s *Hosts) openIndexes(providers *txnhost.Providers) {
	s.indexed = indexes.NewCopies(indexes.CopiesConfig{Life: s.Life, Kinds: s.Kinds, Leaders: s.Leaders, Providers: providers, States: s.States})
	s.Pages = indexes.NewPages(indexes.Config{Self: s.Self, Life: s.Life, Kinds: s.Kinds, Ledgers: s.Ledgers, Blocks: s.Blocks, Copies: s.indexed})
}

// StartIndexes maintains the indexes until the incarnation ends.
func (s *Hosts) StartIndexes() {
	s.indexed.Start()
	s.Health.Watch(s.indexed.Examine)
	s.Pages.Start()
	s.Health.Watch(s.Pages.Examine)
}

package silo

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// ledgers is what the Config says of them.
func (c Config) ledgers() view.Ledgers {
	if c.Ledgers <= 1 {
		return view.Ledgers{}
	}
	return view.Ledgers{Count: c.Ledgers, Replicas: cmp.Or(c.LedgerReplicas, 3)}
}

func (c Config) checkLedgers() error {
	switch {
	case c.Ledgers < 0 || c.Ledgers > view.MaxLedgers:
		return &ConfigError{"Ledgers", fmt.Sprintf("is %d. Set it to a number from 2 to %d, or leave it out for one ledger", c.Ledgers, view.MaxLedgers)}
	case c.LedgerReplicas != 0 && c.Ledgers <= 1:
		return &ConfigError{"LedgerReplicas", "is set, and a single ledger is on all silos. Leave it out, or set Ledgers"}
	case c.LedgerReplicas != 0 && c.LedgerReplicas != 3 && c.LedgerReplicas != 5:
		return &ConfigError{"LedgerReplicas", fmt.Sprintf("is %d. Set it to 3 or 5", c.LedgerReplicas)}
	}
	return nil
}

// otherLedgers turns a *consensus.OtherSettings into the error of the Config. It is nil for any other error.
func otherLedgers(err error) error {
	other := (*consensus.OtherSettings)(nil)
	if !errors.As(err, &other) {
		return nil
	}
	one, whose := view.Ledgers{}.String(), "the cluster of this data directory was founded with"
	if other.Addr != "" {
		whose = "the silo at " + other.Addr + " has"
	}
	return &ConfigError{"Ledgers", fmt.Sprintf("asks for %s, and %s %s. Give all silos the Ledgers and LedgerReplicas of the founders. To change them, restore a backup into a new cluster",
		cmp.Or(other.Given, one), whose, cmp.Or(other.Theirs, one))}
}

// ledger is the storage of one of several ledgers.
func (m *Memory) ledger(number int) *consensus.MemoryStore {
	store, _ := m.ledgers.LoadOrStore(number, consensus.NewMemoryStore())
	return store.(*consensus.MemoryStore)
}

package silo

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The number of ledgers and of their replicas is fixed when a cluster is founded. Each store keeps it as a setting, which
// package consensus compares between silos. This file makes that setting from the Config, and explains a mismatch.

// ledgers returns the layout of a cluster that is founded with this Config. It is zero for a single ledger. Whole says that
// a grain's ledger has its saved states, journals and reminders too, and not only its transactional state.
func (c Config) ledgers() view.Ledgers {
	if c.Ledgers <= 1 {
		return view.Ledgers{}
	}
	return view.Ledgers{Count: c.Ledgers, Replicas: cmp.Or(c.LedgerReplicas, 3), Whole: true}
}

// ledgersOf returns the layout of the cluster that a store belongs to.
func ledgersOf(store *consensus.Store) view.Ledgers { return view.LedgersOf(store.Answer().Settings) }

// foundedEarlier says whether err is only about a cluster that an earlier release has founded. Such a cluster has as many
// ledgers as the Config, but keeps saved states and reminders in ledger 0. The silo then adopts the returned setting.
func (c Config) foundedEarlier(err error) (setting string, is bool) {
	earlier := c.ledgers()
	earlier.Whole = false
	other, differs := errors.AsType[*consensus.OtherSettings](err)
	return earlier.Setting(), differs && other.Theirs == earlier.Setting()
}

// settleLedgers records the layout of the Config in a store, or fails if the store has another. restores says that the
// store's directory has a backup to restore.
func (c Config) settleLedgers(store *consensus.Store, restores bool) error {
	err := store.Settle(c.ledgers().Setting())
	switch _, earlier := c.foundedEarlier(err); {
	case earlier && restores: // some ledgers may have their part of it already
		return errors.New("an earlier release has begun to restore the backup there. Finish that with the earlier release, " +
			"or restore the backup into an empty directory")
	case earlier:
		return nil
	}

	return err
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

	given := view.LedgersOf(other.Given).String()
	theirs := view.LedgersOf(other.Theirs).String()

	// The settings differ only in Whole, which String does not show.
	if given == theirs {
		return &ConfigError{
			"Ledgers",
			"is set, and the founders have releases that divide the states differently. Found the cluster with one release, and with empty directories",
		}
	}

	whose := "the cluster of this data directory was founded with"
	if other.Addr != "" {
		whose = "the silo at " + other.Addr + " has"
	}

	return &ConfigError{"Ledgers", fmt.Sprintf("asks for %s, and %s %s. Give all silos the Ledgers and LedgerReplicas of the founders. "+
		"To change them, restore a backup into a new cluster",
		given, whose, theirs)}
}

// ledger is the storage of one of several ledgers.
func (m *Memory) ledger(number int) *consensus.MemoryStore {
	m.more.ledgersMu.Lock()
	defer m.more.ledgersMu.Unlock()

	if m.more.ledgers == nil {
		m.more.ledgers = map[int]*consensus.MemoryStore{}
	}
	if m.more.ledgers[number] == nil {
		m.more.ledgers[number] = consensus.NewMemoryStore()
	}

	return m.more.ledgers[number]
}

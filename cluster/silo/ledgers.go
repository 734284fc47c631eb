package silo

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The number of ledgers and of their replicas is fixed when a cluster is bootstrapped. Each store keeps it as a setting, which
// package consensus compares between silos. This file derives that setting from the Config, and explains a mismatch.

// ledgerLayout returns the ledger layout (the number of ledgers and of their replicas) of a cluster that is bootstrapped with
// this Config. It is zero for a single ledger. Whole means that a grain's ledger holds its grains.State values, journals and
// reminders too, and not only its transactional state.
func (c Config) ledgerLayout() view.Ledgers {
	if c.Ledgers <= 1 {
		return view.Ledgers{}
	}
	return view.Ledgers{Count: c.Ledgers, Replicas: cmp.Or(c.LedgerReplicas, 3), Whole: true}
}

// ledgerLayoutOf returns the layout of the cluster that a store belongs to.
func ledgerLayoutOf(store *consensus.Store) view.Ledgers {
	return view.LedgersOf(store.Answer().Settings)
}

// earlierReleaseLayout reports whether err only means that an earlier release has bootstrapped the cluster. Such a cluster has as
// many ledgers as the Config, but keeps grains.State values and reminders in ledger 0. The silo then adopts the returned setting.
func (c Config) earlierReleaseLayout(err error) (setting string, ok bool) {
	earlier := c.ledgerLayout()
	earlier.Whole = false
	other, differs := errors.AsType[*consensus.OtherSettings](err)
	return earlier.Setting(), differs && other.Theirs == earlier.Setting()
}

// recordLedgerLayout records the ledger layout of the Config in a store, or fails if the store has a different layout. restoring
// is true if the store's directory has a backup to restore.
func (c Config) recordLedgerLayout(store *consensus.Store, restoring bool) error {
	err := store.Settle(c.ledgerLayout().Setting()) // stores the setting, or returns *consensus.OtherSettings
	switch _, earlier := c.earlierReleaseLayout(err); {
	case earlier && restoring: // some ledgers may already have loaded their part of the backup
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

// ledgerMismatchError converts a *consensus.OtherSettings into a *ConfigError. It returns nil for any other error.
func ledgerMismatchError(err error) error {
	other := (*consensus.OtherSettings)(nil)
	if !errors.As(err, &other) {
		return nil
	}

	ownLayout := view.LedgersOf(other.Given).String()
	otherLayout := view.LedgersOf(other.Theirs).String()

	// The settings differ only in Whole, which String does not show.
	if ownLayout == otherLayout {
		return &ConfigError{
			"Ledgers",
			"is set, and the bootstrap silos have releases that divide the states differently. Bootstrap the cluster with one release, " +
				"and with empty directories",
		}
	}

	source := "the cluster of this data directory was bootstrapped with"
	if other.Addr != "" {
		source = "the silo at " + other.Addr + " has"
	}

	return &ConfigError{"Ledgers", fmt.Sprintf("asks for %s, and %s %s. Give all silos the Ledgers and LedgerReplicas of the bootstrap silos. "+
		"To change them, restore a backup into a new cluster",
		ownLayout, source, otherLayout)}
}

// ledger returns the log storage of one of the sharded ledgers.
func (m *Memory) ledger(number int) *consensus.MemoryStore {
	m.extra.ledgersMu.Lock()
	defer m.extra.ledgersMu.Unlock()

	if m.extra.ledgers == nil {
		m.extra.ledgers = map[int]*consensus.MemoryStore{}
	}
	if m.extra.ledgers[number] == nil {
		m.extra.ledgers[number] = consensus.NewMemoryStore()
	}

	return m.extra.ledgers[number]
}

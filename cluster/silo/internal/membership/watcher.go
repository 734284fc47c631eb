package membership

import (
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// WatcherConfig is what [Watcher] depends on.
type WatcherConfig struct {
	Self       *identity.Self
	Membership *Membership
	LedgerLog  *consensus.Group // the log of ledger 0

	// As in silo.Config.
	MaxMessage int
}

// Watcher takes each new view: it fails the requests to silos that were removed, and logs what has changed.
type Watcher struct {
	WatcherConfig
	seen     *view.Table       // the view before
	compared map[view.Run]bool // the living incarnations of others whose settings have been compared
}

// NewWatcher returns the Watcher of an incarnation. It starts nothing.
func NewWatcher(c WatcherConfig) *Watcher {
	return &Watcher{WatcherConfig: c, seen: c.Self.Views.Current()}
}

// Moved takes a new view, on one goroutine.
func (s *Watcher) Moved(t *view.Table) {
	// A new view ends an idle period.
	s.Self.Views.Lull.Stir(idle.AfterChange)
	link.FailRemoved(s.Self.Node, s.Self.Views, s.seen, t, s.Self.ID)
	s.tellOfMembers(s.seen, t)
	s.seen = t
	s.Membership.CountFormat(s.LedgerLog)
	s.compareSettings(t)
}

// tellOfMembers logs the changes between two views: which silos, including this one, now serve, leave, or are gone.
func (s *Watcher) tellOfMembers(before, now *view.Table) {
	then := map[view.Run]view.State{}
	if before != nil {
		for i := range before.Members {
			then[before.Members[i].Run] = before.Members[i].State
		}
	}

	for i := range now.Members {
		m := &now.Members[i]
		was, known := then[m.Run]
		earlier := m.ID == s.Self.ID && m.Run != s.Self.Run()

		// Skip what has not changed, other silos in the first view, and earlier incarnations of this store.
		if known && was == m.State || before == nil && m.Run != s.Self.Run() || earlier {
			continue
		}

		says := map[view.State]string{view.Active: "serves", view.Leaving: "leaves: it gives its grains to the others"}[m.State]
		if m.State == view.Dead && known {
			says = "is gone: the others serve its grains"
			if was != view.Leaving {
				says = "was not heard for longer than its lease, and is removed: the others serve its grains"
			}
		}

		if !known && before != nil {
			// Outlived says that the new incarnation has proof that the last one has ended.
			if last, ok := before.Member(m.ID); ok && last.Alive() && m.Outlived(last.Run) {
				says = "has crashed and restarts: its grains do not wait for its lease"
				if len(before.Living()) == 1 { // a silo that is alone stays a member when it stops in order, too
					says = "restarts: its last process has ended, so its grains do not wait for its lease"
				}
			}
		}

		switch {
		case says == "":
		case m.Run == s.Self.Run():
			s.Self.Log.Info("this silo "+says, "membership", now.Number)
		default:
			s.Self.Log.Info("another silo "+says, "other", m.Addr, "membership", now.Number)
		}
	}
}

// compareSettings logs if another silo has other kinds or another MaxMessage, once for each of its incarnations.
func (s *Watcher) compareSettings(t *view.Table) {
	own, ok := t.Member(s.Self.ID)
	if !ok {
		return
	}

	before := s.compared
	s.compared = make(map[view.Run]bool, len(before))
	for _, m := range t.Members {
		if m.ID == s.Self.ID || !m.Alive() {
			continue
		}

		s.compared[m.Run] = true
		if before[m.Run] {
			continue
		}

		if versions.Setting(m, versions.SettingKinds) != versions.Setting(own, versions.SettingKinds) {
			s.Self.Log.Warn("another silo hosts other kinds than this one: blocks cannot change variables that one of them lacks", "other", m.Addr)
		}
		if its := versions.Setting(m, versions.SettingMessage); its != versions.Setting(own, versions.SettingMessage) {
			s.Self.Log.Error("another silo has another Config.MaxMessage: what is larger than the lesser breaks connections; give all silos the same",
				"other", m.Addr, "its", its, "own", s.MaxMessage)
		}
	}
}

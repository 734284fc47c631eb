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

// Watcher handles each new view: it fails the requests to silos that were removed, and logs what has changed.
type Watcher struct {
	WatcherConfig
	previous *view.Table       // the last view that was handled
	compared map[view.Run]bool // the live incarnations of other silos whose settings have been compared
}

// NewWatcher returns the Watcher of an incarnation. It starts nothing.
func NewWatcher(c WatcherConfig) *Watcher {
	return &Watcher{WatcherConfig: c, previous: c.Self.Views.Current()}
}

// Moved handles a new view. It is called from a single goroutine.
func (s *Watcher) Moved(t *view.Table) {
	// In tests, a new view ends an idle period (see package idle).
	s.Self.Views.Lull.Stir(idle.AfterChange)
	link.FailRemoved(s.Self.Node, s.Self.Views, s.previous, t, s.Self.ID)
	s.logMemberChanges(s.previous, t)
	s.previous = t
	s.Membership.CountFormat(s.LedgerLog)
	s.compareSettings(t)
}

// logMemberChanges logs the changes between two views: which silos, including this one, are now serving, leaving or dead.
func (s *Watcher) logMemberChanges(before, after *view.Table) {
	oldStates := map[view.Run]view.State{}
	if before != nil {
		for i := range before.Members {
			oldStates[before.Members[i].Run] = before.Members[i].State
		}
	}

	for i := range after.Members {
		m := &after.Members[i]
		oldState, known := oldStates[m.Run]
		isPredecessor := m.ID == s.Self.ID && m.Run != s.Self.Run()

		// Skip what has not changed, other silos in the first view, and earlier incarnations of this store.
		if known && oldState == m.State || before == nil && m.Run != s.Self.Run() || isPredecessor {
			continue
		}

		event := map[view.State]string{view.Active: "serves", view.Leaving: "leaves: it gives its grains to the others"}[m.State]
		if m.State == view.Dead && known {
			event = "is gone: the others serve its grains"
			if oldState != view.Leaving {
				event = "was unreachable for longer than its lease, and is removed: the others serve its grains"
			}
		}

		if !known && before != nil {
			// Member.Outlived reports whether the new incarnation has proof that the previous one has ended.
			if previous, ok := before.Member(m.ID); ok && previous.Alive() && m.Outlived(previous.Run) {
				event = "has crashed and restarts: its grains do not wait for its lease"
				if len(before.Living()) == 1 { // a lone silo also stays a member when it shuts down gracefully
					event = "restarts: its last process has ended, so its grains do not wait for its lease"
				}
			}
		}

		switch {
		case event == "":
		case m.Run == s.Self.Run():
			s.Self.Log.Info("this silo "+event, "membership", after.Number)
		default:
			s.Self.Log.Info("another silo "+event, "other", m.Addr, "membership", after.Number)
		}
	}
}

// compareSettings logs it if another silo has different kinds or a different MaxMessage, once per incarnation of that silo.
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
			s.Self.Log.Warn("another silo hosts other kinds than this one: transactions cannot change variables that one of them lacks", "other", m.Addr)
		}
		if theirLimit := versions.Setting(m, versions.SettingMessage); theirLimit != versions.Setting(own, versions.SettingMessage) {
			s.Self.Log.Error("another silo has another Config.MaxMessage: what is larger than the lesser breaks connections; give all silos the same",
				"other", m.Addr, "its", theirLimit, "own", s.MaxMessage)
		}
	}
}

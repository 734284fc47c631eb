package reports

import (
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// WatchHealth registers the health checks that concern several silos: broken links, a ledger without a leader, stalled disks,
// zones whose loss would cause an outage, and clock skew.
func (s *Reporter) WatchHealth() {
	s.Health.Watch(s.examineCertificates)
	s.Health.Watch(s.examineDisks)
	s.Health.Watch(s.examineDiskless)
	s.Health.Watch(s.examineZones)
	s.Health.Watch(s.examineLedger)
	s.watchLinks()
	s.pollClocks()
}

// examineLedger reports that ledger 0 has no leader although the membership log has one. The logs elect their leaders
// separately, so all silos may keep their leases while nothing commits.
func (s *Reporter) examineLedger(f *wire.Findings) {
	if _, hasLeader := s.Ledgers.LedgerLog.Leader(); !hasLeader && s.Ledgers.MembershipLog.IsLeader() {
		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: trouble.ElectionName, What: "the ledger has no known leader, so transactions cannot commit",
			Next: "Start the silos that are down, and check that all silos reach each other at the port after their own",
		})
	}
}

// Unready returns the reason why the incarnation is not serving grains, or nil if it is serving.
func (s *Reporter) Unready() error {
	self, isMember := s.Self.Views.Current().Has(s.Self.Run())
	switch {
	case !isMember || self.State == view.Dead:
		return errors.New("the other silos have removed this one, because they had not heard from it for too long: it joins again")
	case self.State != view.Active:
		return fmt.Errorf("the silo is %s", self.State)
	case !s.Membership.Standing().Leased(s.Membership.Now()): // Standing is a snapshot of this silo's lease and slots
		return errors.New("the silo has lost its lease, and serves no grains: it has not heard from a majority of the silos for too long")
	}

	return s.Hosts.Regions.Unready()
}

// warningsToSend returns the health warnings that fit into a message together with the rest of a report.
func (s *Reporter) warningsToSend() []trouble.Trouble {
	current, _ := s.Health.Examine()
	return s.limitWarnings(current)
}

// limitWarnings truncates a list of health warnings to about a quarter of the maximum size of a message.
func (s *Reporter) limitWarnings(all []trouble.Trouble) []trouble.Trouble {
	return trouble.Fit(all, s.MaxMessage/4+link.Overhead/16)
}

// stallNotice is the last message from another silo, which has terminated because its disk stalled.
type stallNotice struct {
	from  actor.Peer
	cause string
	at    time.Time
}

// HeardOfStall is the handler of link.ServiceStalled. It records another silo's notice that its disk has stalled.
func (s *Reporter) HeardOfStall(from actor.Peer, cause []byte) {
	if id := s.Self.SiloAt(from); id != "" {
		s.stallNotices.Store(id, &stallNotice{from, string(cause), time.Now()})
	}
}

// examineDisks warns about another silo's stalled disk until that silo runs again or has been removed.
func (s *Reporter) examineDisks(f *wire.Findings) {
	for id, value := range s.stallNotices.Range {
		id := id.(view.SiloID)
		notice := value.(*stallNotice)
		stores, _ := s.Ledgers.MembershipLog.Members()
		current, _ := s.Self.Views.Current().Member(id)
		if _, isMember := stores.Find(string(id)); !isMember || current.Incarnation > notice.from.Incarnation {
			s.stallNotices.CompareAndDelete(id, notice)
			continue
		}

		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: "disk", What: fmt.Sprintf("silo %s has ended because its disk stalled", notice.from.Addr),
			// A health warning is shown only once it has lasted for TroubleAfter. This warning is backdated, so that it is shown
			// immediately.
			Next: "Fix the disk, and start that silo again with the same DataDir", Cause: notice.cause, Since: notice.at.Add(-health.TroubleAfter),
		})
	}
}

package identity

import (
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file keeps out silos whose release is older than view.Oldest. They are refused in the handshake, because a silo with a
// connection can vote, become the leader, and admit itself.
//
// A silo states its format when a connection begins. Releases 811117a and 2c29b50 do not, and their handshakes are identical,
// so a silo of either is called ambiguous here. Once the cluster has reached format 7, such a silo must have 2c29b50, because
// 811117a refuses the directories. Until then, this release runs beside neither.

// introduction is what a silo says about its incarnation when a connection begins.
type introduction struct {
	consensus.Run
	Format int `json:"format,omitempty"` // view.Format of the silo's build; 0 up to 2c29b50
}

// releaseCheck decides which releases an incarnation accepts connections with. It is safe for concurrent use.
type releaseCheck struct {
	store      *consensus.Store
	abortStart func(error) // does nothing once the start has succeeded
	hasServed  bool

	mu           sync.Mutex
	metAmbiguous bool // a connection with an ambiguous silo has been accepted
	hasOldMember bool // the membership listed a silo with an old format during the start
}

// upgraded reports whether the directory proves that the cluster has reached view.Oldest.
func (c *releaseCheck) upgraded() bool { return c.store.Form() >= view.Oldest }

// meet returns an error if the silo may have a release that is too old.
func (c *releaseCheck) meet(other introduction) error {
	switch {
	case other.Format >= view.Oldest:
		return nil
	case other.Format > 0 || !other.KnowsZones: // no release before 811117a knows zones
		return c.tooOld(other.Addr)
	case c.upgraded():
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// A silo that has served has noted the cluster's format in its directory, so it need not wait for the membership.
	if c.hasOldMember || c.hasServed {
		return c.refuse(fmt.Errorf("%w. Silos of 2c29b50 are refused too, until all older ones have been upgraded or removed",
			&view.TooOld{Addr: other.Addr}))
	}
	c.metAmbiguous = true
	return nil
}

// tooOld refuses the silo at addr, whose release is known to be too old.
func (c *releaseCheck) tooOld(addr string) error { return c.refuse(&view.TooOld{Addr: addr}) }

// refuse ends this silo's first start with err, and returns err. A silo that has served goes on without the refused one, also
// when it joins again as a new incarnation.
func (c *releaseCheck) refuse(err error) error {
	if !c.hasServed {
		c.abortStart(err)
	}
	return err
}

// CheckUpgrade keeps a rolling upgrade from skipping a release. If a member last ran with a format before view.Oldest, it
// returns a *view.TooOld, unless all silos met so far have this release or a later one. That is the case after a stop of all
// silos, and ambiguous silos are then refused until the upgrade is finished.
//
// Call it after the logs have been replayed. hasCopy reports whether a store has a copy of ledger 0.
func (s *Self) CheckUpgrade(hasCopy func(view.SiloID) bool) error {
	var old string
	for _, m := range s.Views.Current().Members {
		isOld := m.Format() < view.Oldest && (m.Alive() || m.Voter || hasCopy(m.ID))
		if isOld && (old == "" || m.ID != s.ID) { // the error is clearer if it names another silo
			old = m.Addr
		}
	}
	if old == "" {
		return nil
	}
	return s.releases.foundOldMember(old)
}

func (c *releaseCheck) foundOldMember(addr string) error {
	if c.upgraded() { // the view is out of date
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasOldMember = true
	if c.metAmbiguous {
		return &view.TooOld{Addr: addr}
	}
	return nil
}

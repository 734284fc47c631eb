package identity

import (
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file keeps out silos that are older than the previous release. They are refused in the handshake, because a silo with a
// connection can vote, become the leader, and admit itself.
//
// The membership table and the request to join a log show format 7 for both release 0.4 and 0.5. Only the handshake reveals a
// running silo's release: from 0.5 on, a silo states its format there.

// introduction is what a silo sends about its incarnation when a connection begins.
type introduction struct {
	consensus.Run
	Format int `json:"format,omitempty"` // view.Format of the silo's build; 0 up to release 0.4
}

func (i introduction) isTooOld() bool { return i.Format < view.Oldest }

// maxOldJoiners bounds releaseCheck.oldJoiners, which grows if an old silo keeps starting with an empty directory.
const maxOldJoiners = 1000

// releaseCheck decides which releases an incarnation accepts connections with. It is safe for concurrent use.
type releaseCheck struct {
	abortStart func(error) // does nothing once the start has succeeded
	hasServed  bool

	mu                 sync.Mutex
	oldJoiners         map[string]bool // the stores without a cluster whose last handshake was too old
	sawPreviousRelease bool            // a connection with a silo of the previous release has been accepted
	// oldMember is set if startup has found a member that is too old. It returns the address of a member that is still too old,
	// or "".
	oldMember func() string
}

// checkPeer returns an error if this silo must not communicate with a member of its cluster.
func (c *releaseCheck) checkPeer(other introduction) error {
	if other.isTooOld() {
		return c.refuseTooOld(other.Addr)
	}
	if other.Format >= view.Format {
		return nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.oldMember != nil {
		if addr := c.oldMember(); addr != "" {
			return c.refuse(fmt.Errorf("%w. Silo %s has the last release, and is refused until all older ones have been upgraded or removed",
				&view.TooOld{Addr: addr}, other.Addr))
		}
	}

	c.sawPreviousRelease = true
	return nil
}

// recordJoiner records the release of a joining silo, which has no cluster yet. Such a silo always gets its connection, so that
// it can be told why it is not admitted.
func (c *releaseCheck) recordJoiner(other introduction) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !other.isTooOld() {
		delete(c.oldJoiners, other.Store)
		return
	}

	if c.oldJoiners == nil || len(c.oldJoiners) >= maxOldJoiners {
		c.oldJoiners = map[string]bool{}
	}
	c.oldJoiners[other.Store] = true
}

// IsOldApplicant reports whether a store without a cluster has connected to this silo while running a release older than the
// previous one.
func (s *Self) IsOldApplicant(store string) bool {
	s.releases.mu.Lock()
	defer s.releases.mu.Unlock()

	return s.releases.oldJoiners[store]
}

// refuseTooOld refuses the silo at addr, whose release is known to be too old.
func (c *releaseCheck) refuseTooOld(addr string) error { return c.refuse(&view.TooOld{Addr: addr}) }

// refuse aborts this silo's first start with err, and returns err. A silo that has already served continues without the refused
// silo, even when it rejoins as a new incarnation.
func (c *releaseCheck) refuse(err error) error {
	if !c.hasServed {
		c.abortStart(err)
	}
	return err
}

// CheckUpgrade keeps a rolling upgrade from skipping a release: silos of the previous release would let an older member back in,
// and could elect it. If a member last ran a release older than the previous one, CheckUpgrade returns a *view.TooOld, unless all
// silos met so far run this release or a later one. That is the case after all silos were stopped. Silos of the previous release
// are then refused too, until no such member is left.
//
// Call it after the logs have been replayed. hasReplica reports whether a store has a replica of ledger 0.
func (s *Self) CheckUpgrade(hasReplica func(view.SiloID) bool) error {
	return s.releases.checkMembers(func() string { return findOldMember(s.Views.Current(), s.ID, hasReplica) })
}

func (c *releaseCheck) checkMembers(oldMember func() string) error {
	addr := oldMember()
	if addr == "" || c.hasServed {
		return nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.oldMember = oldMember
	if c.sawPreviousRelease {
		return &view.TooOld{Addr: addr}
	}
	return nil
}

// findOldMember returns the address of a member that last ran a release older than the previous one and may come back, or "". It
// prefers another member to self, which makes the error clearer.
func findOldMember(t *view.Table, self view.SiloID, hasReplica func(view.SiloID) bool) (addr string) {
	for _, m := range t.Members {
		isOld := m.Format() < view.Oldest || slices.Contains(m.Versions, release04Marker)
		mayReturn := m.Alive() || m.Voter || hasReplica(m.ID)
		if isOld && mayReturn && (addr == "" || m.ID != self) {
			addr = m.Addr
		}
	}

	return addr
}

// release04Marker is the version entry that distinguishes release 0.4 from 0.5 in the membership table.
var release04Marker = view.Pair{Name: "oldest", Value: "6"}

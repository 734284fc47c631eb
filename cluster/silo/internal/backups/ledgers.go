package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file backs up a cluster with several ledgers consistently. Only a ledger's leader answers requests for it, so the leaders
// are captured:
//
//  1. Each leader records its Raft term, and stops applying (pauseLedgers).
//  2. When all leaders have stopped, each takes a snapshot (captureLedgers).
//  3. Each leader resumes, and verifies that it was paused throughout and still leads in that term (resumeLedgers).
//
// So there was a moment at which no ledger answered anything new. If one capture contains an effect, the other captures contain
// its causes.
//
// The silo from which the part link.BackupLedger is pulled fetches the captures of all leaders, and merges them into a single
// ledger. So a backup does not depend on the number of ledgers. A restore divides it again.

// pausedLedger is a ledger that this silo led when a backup began.
type pausedLedger struct {
	*ledgers.Replica
	term, pos uint64
}

// pausedSet is the ledgers that this silo has paused for the newest backup.
type pausedSet struct {
	mu     sync.Mutex
	backup uint64
	paused []pausedLedger
}

func (c *pausedSet) ledgersFor(backup uint64) []pausedLedger {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.backup != backup {
		return nil
	}

	return c.paused
}

// pauseLedgers pauses the ledgers that this silo leads, and returns their numbers. Ledger 0 is paused already. Gate.Hold stops a
// ledger from applying entries, until Gate.Open.
func (s *Backups) pauseLedgers(backup uint64) (numbers []int) {
	if s.Ledgers.Layout.Count == 0 {
		return nil
	}

	var paused []pausedLedger
	for _, r := range s.Ledgers.All() {
		// Read the term first: a leader that is confirmed in that term has applied everything that earlier leaders have
		// acknowledged.
		if leadership, _ := r.Group.Leadership(); leadership.Self {
			if pos, ok := r.FSM.Gate.Hold(backup, pauseTimeout); ok {
				paused = append(paused, pausedLedger{r, leadership.Term, pos})
				numbers = append(numbers, r.Number)
			}
		}
	}

	s.pausedSet.mu.Lock()
	defer s.pausedSet.mu.Unlock()

	s.pausedSet.backup = backup
	s.pausedSet.paused = paused
	return numbers
}

// captureLedgers adds the paused ledgers to a capture, and arranges for its ledger 0 to be merged with the ledgers of all leaders
// when it is pulled. leaders has the addresses of the silos that have paused ledgers 1 and up. A capture is the set of snapshots
// that a silo takes for one backup.
func (s *Backups) captureLedgers(ctx context.Context, c *capture, leaders []string) error {
	if s.Ledgers.Layout.Count == 0 {
		return nil
	}
	if len(leaders) != s.Ledgers.Layout.Count {
		return fmt.Errorf("the cluster has %v: back it up with a siloctl of the silos' build", s.Ledgers.Layout)
	}

	for _, h := range s.pausedSet.ledgersFor(c.id) {
		if h.Number == 0 {
			continue
		}
		if err := awaitPosition(ctx, h.FSM, c.id, h.pos); err != nil {
			return err
		}

		faults.Pause("backups/ledger-held")
		snapshot := h.Ledger.Snapshot()
		c.parts[link.BackupLedgerPart(h.Number)] = c.newPart(func(w io.Writer) error {
			defer snapshot.Release()
			return snapshot.Write(w)
		})
	}

	s.mergeInto(c, leaders)
	return nil
}

// resumeLedgers lets the paused ledgers resume. It returns nil if each ledger was paused until now, and has had no other leader.
func (s *Backups) resumeLedgers(ctx context.Context, backup uint64) error {
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()

	var checks errgroup.Group
	for _, h := range s.pausedSet.ledgersFor(backup) {
		_, paused := h.FSM.Gate.Open(backup)
		checks.Go(func() error {
			if !paused && h.Number != 0 { // the caller has opened the gate of ledger 0
				return errPauseExpired
			}

			// Barrier succeeds only at the leader, so it confirms what Leadership reports.
			err := h.Group.Barrier(ctx)
			if leadership, _ := h.Group.Leadership(); err != nil || !leadership.Self || leadership.Term != h.term {
				faults.Probe("backups/leader-changed")
				return fmt.Errorf("ledger %d has changed its leader during the backup", h.Number)
			}

			return nil
		})
	}

	return checks.Wait()
}

// resumeAll resumes all ledgers that are paused for a backup.
func (s *Backups) resumeAll(backup uint64) {
	c := &s.pausedSet
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.backup == backup {
		for _, h := range c.paused {
			h.FSM.Gate.Open(backup)
		}
		c.paused = nil
	}
}

// mergeInto replaces the part link.BackupLedger of a capture with a merge of all ledgers. Ledger 0 by itself remains available as
// the part with its number. The merge begins at the first pull, in scratch ledgers that are not attached to a log.
func (s *Backups) mergeInto(c *capture, leaders []string) {
	c.parts[link.BackupLedgerPart(0)] = c.parts[link.BackupLedger]
	c.parts[link.BackupLedger] = c.newLazyPart(func(w io.Writer) error {
		all := s.Ledgers.Stores.Scratch(c.ctx, s.Lattices.LedgerConfig(nil))
		defer all.Close()

		if err := s.merge(c.ctx, c, leaders, all); err != nil {
			return err
		}

		snapshot := all.Snapshot()
		defer snapshot.Release()

		// Detach removes the data that belongs only to this cluster, so that another cluster can start from the rest.
		snapshot.Detach()
		return snapshot.Write(w)
	})
}

// merge fetches all ledgers, and merges them into dest.
func (s *Backups) merge(ctx context.Context, c *capture, leaders []string, dest *commit.Ledger) error {
	all := []*commit.Ledger{dest}
	for i := range leaders {
		part := s.Ledgers.Stores.Scratch(ctx, commit.Config{Number: i + 1})
		defer part.Close()
		all = append(all, part)
	}

	for number, ledger := range all {
		part := link.BackupLedgerPart(number)
		addr := s.Self.Addr
		if number > 0 {
			addr = leaders[number-1]
		}

		pull := func(seq uint64) ([]byte, bool, error) { return s.pullFrom(ctx, addr, c.id, part, seq) }
		if local := c.parts[part]; local != nil && addr == s.Self.Addr {
			pull = local.pull
		}

		if err := ledger.Restore(&partReader{pull: pull}); err != nil {
			return fmt.Errorf("fetching ledger %d from silo %s: %w", number, addr, err)
		}
	}

	return dest.Absorb(all[1:])
}

// pullFrom pulls from another silo of the cluster.
func (s *Backups) pullFrom(ctx context.Context, addr string, backup uint64, part link.BackupPart, seq uint64) (data []byte, end bool, err error) {
	m, ok := s.Self.Views.Current().At(addr)
	if !ok {
		return nil, false, errors.New("it is not a member")
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	r := link.BackupRequest{Op: link.BackupPull, Backup: backup, Part: part, Seq: seq}
	b, err := s.Self.Peers.With(link.ServiceBackup).Request(ctx, m.ID, r.Append(nil))
	if err != nil {
		return nil, false, err
	}

	reply, err := link.DecodeBackupReply(b)
	if err == nil && reply.Status != link.AdminOK {
		err = errors.New(reply.Detail)
	}

	return reply.Data, reply.End, err
}

// partReader is an io.Reader of a part of a capture.
type partReader struct {
	pull   func(seq uint64) (data []byte, end bool, err error)
	seq    uint64
	unread []byte
	end    bool
}

func (p *partReader) Read(buf []byte) (n int, err error) {
	for len(p.unread) == 0 {
		if p.end {
			return 0, io.EOF
		}

		p.seq++
		p.unread, p.end, err = p.pull(p.seq)
		if err != nil {
			return 0, err
		}
	}

	n = copy(buf, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

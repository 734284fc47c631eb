package backups

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Config is what [Backups] depends on.
type Config struct {
	Self           *identity.Self
	Life           *lifetime.Life
	Lattices       *versions.Lattices
	Ledgers        *ledgers.Set
	Variables      *variablehost.Host
	Administrators access.Administrators
	Events         wire.EventLog // of streams; nil if there are none
	Files          *files.Files
}

// Backups serves the steps of a backup. It pauses the ledgers, and takes a set of snapshots (a capture), which the backup's
// client then pulls.
type Backups struct {
	Config
	captures  captures
	pausedSet pausedSet
}

// New returns the Backups of an incarnation. It starts nothing.
func New(c Config) *Backups {
	return &Backups{Config: c}
}

// Close drops the current capture, and refuses further captures.
func (s *Backups) Close(context.Context) error { return s.captures.close() }

// Serve is the handler of link.ServiceBackup.
func (s *Backups) Serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeBackupRequest(payload)
	if err != nil {
		return nil, err
	}

	if !s.Administrators.Include(from) {
		s.Self.Log.Warn("refused: a backup for a caller that has not authenticated as an administrator", "from", from.Addr, "principal", from.Principal)
		return (&link.BackupReply{Status: link.AdminDenied, Detail: s.Administrators.Denial(from)}).Append(nil), nil
	}

	reply, err := s.runStep(ctx, r)
	if err != nil {
		reply = &link.BackupReply{Status: link.AdminLater, Detail: err.Error()}
	}

	return reply.Append(nil), nil
}

// runStep executes one step. The package comment lists them. FSM.Gate pauses a ledger: Hold stops it from applying entries, and
// Open resumes it. FSM.Drained is the position up to which this silo's variables have the changes of transactions.
func (s *Backups) runStep(ctx context.Context, r *link.BackupRequest) (*link.BackupReply, error) {
	reply := &link.BackupReply{Status: link.AdminOK}
	switch r.Op {
	case link.BackupPrepare:
		return reply, s.prepareArchive(ctx, r.Backup, reply)
	case link.BackupHold:
		// If all silos have just restarted, no silo has a position that covers what was committed, or knows all members.
		if !lifetime.IsClosed(s.Ledgers.LedgerLog.Ready()) || !lifetime.IsClosed(s.Ledgers.MembershipLog.Ready()) {
			return nil, errors.New("it is still replaying the cluster's logs: back up when it has started")
		}

		pos, ok := s.Ledgers.FSM.Gate.Hold(r.Backup, pauseTimeout)
		if !ok {
			return nil, errors.New("another backup is being taken")
		}

		reply.Ledgers, reply.Leads = s.Ledgers.Layout.Count, s.pauseLedgers(r.Backup)
		reply.Position = max(pos, s.Ledgers.FSM.Drained())
		return reply, nil
	case link.BackupCapture:
		if err := s.captureAt(ctx, r.Backup, r.Position, r.Leaders); err != nil {
			return nil, err
		}
		return reply, s.describeFiles(r, reply)
	case link.BackupGoOn:
		upTo, paused := s.Ledgers.FSM.Gate.Open(r.Backup)
		if err := s.resumeLedgers(ctx, r.Backup); err != nil {
			s.captures.end(r.Backup)
			return nil, err
		}

		var err error
		// Stayed tells the client that the ledger has applied nothing since the capture.
		reply.Stayed, err = s.captures.confirm(r.Backup, upTo, paused)
		return reply, err
	case link.BackupPull:
		p := s.captures.part(r.Backup, r.Part)
		if p == nil {
			return nil, errors.New("this silo has nothing for that backup any more")
		}

		chunk, err := p.answer(r)
		return &chunk, err
	case link.BackupFile:
		return s.pullFile(r)
	case link.BackupEnd:
		s.Ledgers.FSM.Gate.Open(r.Backup)
		s.resumeAll(r.Backup)
		s.captures.end(r.Backup)
		return reply, nil
	}

	return nil, fmt.Errorf("%d is not a step of a backup that this build knows", r.Op)
}

// captureAt lets ledger 0 advance to pos, and captures the ledgers and the variables when exactly that position is applied.
func (s *Backups) captureAt(ctx context.Context, id, pos uint64, leaders []string) error {
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()

	if !s.Ledgers.FSM.Gate.Advance(id, pos) {
		return errPauseExpired
	}
	if err := awaitPosition(ctx, s.Ledgers.FSM, id, pos); err != nil {
		return err
	}

	ledger := s.Ledgers.Ledger.Snapshot()
	stored, err := s.Variables.Capture(ctx)
	if err != nil {
		ledger.Release()
		return err
	}

	c := &capture{
		id: id, pos: pos, files: map[string]*part{}, lastPulls: map[string]uint64{},
		release: func() error {
			ledger.Release()
			return stored.Release()
		},
	}

	// The pause may have expired while the snapshots were taken.
	if paused, _ := s.Ledgers.FSM.Gate.Holds(id); !paused || s.Ledgers.Ledger.Pos() != pos {
		return errors.Join(errPauseExpired, c.release())
	}

	// Detach removes what belongs only to this cluster, including the changes of variables that a silo has not yet confirmed as
	// durable ("owed" in the API). Those changes become a part of their own.
	ledger.Detach()
	c.ctx, c.cancel = context.WithCancel(s.Life.Context())

	c.parts = map[link.BackupPart]*part{
		link.BackupLedger: c.newPart(ledger.Write),
		link.BackupVariables: c.newPart(func(w io.Writer) error {
			return stored.Each(func(id wire.ID, state []byte) error { return writeRecord(w, id, state) })
		}),
		link.BackupOwed: c.newPart(func(w io.Writer) error {
			return ledger.EachOwed(func(d commit.Delta) error { return writeRecord(w, d.Variable, d.Bytes) })
		}),
	}

	if err := s.captureLedgers(ctx, c, leaders); err != nil {
		return errors.Join(err, c.drop())
	}
	if err := s.captures.captureArchive(ctx, c); err != nil {
		return errors.Join(fmt.Errorf("the events of streams: %w", err), c.drop())
	}

	return s.captures.put(c)
}

// awaitPosition waits until a ledger that a backup has paused is applied up to a position.
func awaitPosition(ctx context.Context, f *ledgers.FSM, id, pos uint64) error {
	for {
		paused, changed := f.Gate.Holds(id)
		if !paused {
			return errPauseExpired
		}
		if f.Drained() >= pos {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("it is at position %d of the ledger and not at %d yet", f.Drained(), pos)
		}
	}
}

// errPauseExpired means that the ledger resumed before all silos had captured their data.
var errPauseExpired = errors.New("the silos did not stay at one position of the ledger until all had captured what they have; " +
	"back up when their disks are less busy")

func writeRecord(w io.Writer, id wire.ID, state []byte) error {
	_, err := w.Write(backup.AppendRecord(nil, id, state))
	return err
}

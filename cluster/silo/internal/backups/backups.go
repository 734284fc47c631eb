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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Config is what [Backups] depends on.
type Config struct {
	Self           *identity.Self
	Life           *lifetime.Life
	Lattices       *versions.Lattices
	Ledgers        *ledgers.Set
	Variables      *variables.Host
	Administrators access.Administrators
	Events         wire.EventLog // of streams; nil if there are none
	Files          *files.Files
}

// Backups answers the steps of a backup.
type Backups struct {
	Config
	captures captures
	heldSet  heldSet
}

// New returns the Backups of an incarnation. It starts nothing.
func New(c Config) *Backups {
	return &Backups{Config: c}
}

// Close drops what is captured, and refuses further captures.
func (s *Backups) Close(context.Context) error { return s.captures.close() }

// Serve is the handler of link.ServiceBackup.
func (s *Backups) Serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeBackupRequest(payload)
	if err != nil {
		return nil, err
	}

	if !s.Administrators.Include(from) {
		s.Self.Log.Warn("refused: a backup for somebody who has not shown to be an administrator", "from", from.Addr, "principal", from.Principal)
		return (&link.BackupReply{Status: link.AdminDenied, Detail: s.Administrators.Denial(from)}).Append(nil), nil
	}

	reply, err := s.backUp(ctx, r)
	if err != nil {
		reply = &link.BackupReply{Status: link.AdminLater, Detail: err.Error()}
	}

	return reply.Append(nil), nil
}

// backUp carries out one step. The package comment lists them.
func (s *Backups) backUp(ctx context.Context, r *link.BackupRequest) (*link.BackupReply, error) {
	reply := &link.BackupReply{Status: link.AdminOK}
	switch r.Op {
	case link.BackupPrepare:
		return reply, s.prepareArchive(ctx, r.Backup, reply)
	case link.BackupHold:
		// If all silos have just restarted, none has a position that covers what was committed, or knows all members.
		if !lifetime.IsClosed(s.Ledgers.LedgerLog.Ready()) || !lifetime.IsClosed(s.Ledgers.MembershipLog.Ready()) {
			return nil, errors.New("it is still replaying the cluster's logs: back up when it has started")
		}

		pos, ok := s.Ledgers.FSM.Gate.Hold(r.Backup, backupHold)
		if !ok {
			return nil, errors.New("another backup is being taken")
		}

		reply.Ledgers, reply.Leads = s.Ledgers.Layout.Count, s.holdLedgers(r.Backup)
		reply.Position = max(pos, s.Ledgers.FSM.Drained())
		return reply, nil
	case link.BackupCapture:
		if err := s.captureAt(ctx, r.Backup, r.Position, r.Leaders); err != nil {
			return nil, err
		}
		return reply, s.describeFiles(r, reply)
	case link.BackupGoOn:
		upTo, held := s.Ledgers.FSM.Gate.Open(r.Backup)
		if err := s.releaseLedgers(ctx, r.Backup); err != nil {
			s.captures.end(r.Backup)
			return nil, err
		}

		var err error
		reply.Stayed, err = s.captures.goOn(r.Backup, upTo, held)
		return reply, err
	case link.BackupPull:
		p := s.captures.part(r.Backup, r.Part)
		if p == nil {
			return nil, errors.New("this silo has nothing for that backup any more")
		}

		pulled, err := p.answer(r)
		return &pulled, err
	case link.BackupFile:
		return s.pullFile(r)
	case link.BackupEnd:
		s.Ledgers.FSM.Gate.Open(r.Backup)
		s.releaseHeld(r.Backup)
		s.captures.end(r.Backup)
		return reply, nil
	}

	return nil, fmt.Errorf("%d is no step of a backup that this build knows", r.Op)
}

// captureAt lets ledger 0 go on to pos, and captures the ledgers and the variables when exactly that much is applied.
func (s *Backups) captureAt(ctx context.Context, id, pos uint64, leaders []string) error {
	ctx, cancel := context.WithTimeout(ctx, backupHold)
	defer cancel()

	if !s.Ledgers.FSM.Gate.Advance(id, pos) {
		return errLate
	}
	if err := reach(ctx, s.Ledgers.FSM, id, pos); err != nil {
		return err
	}

	ledger := s.Ledgers.Ledger.Snapshot()
	stored, err := s.Variables.Capture(ctx)
	if err != nil {
		ledger.Release()
		return err
	}

	c := &captured{
		id: id, pos: pos, files: map[string]*part{}, lastPulls: map[string]uint64{},
		release: func() error {
			ledger.Release()
			return stored.Release()
		},
	}

	// The hold may have run out while the snapshots were taken.
	if held, _ := s.Ledgers.FSM.Gate.Holds(id); !held || s.Ledgers.Ledger.Pos() != pos {
		return errors.Join(errLate, c.release())
	}

	// Detach removes what belongs to this cluster alone, with the owed changes. Those become a part of their own.
	ledger.Detach()
	c.life, c.cancel = context.WithCancel(s.Life.Context())

	c.parts = map[link.BackupPart]*part{
		link.BackupLedger: c.writing(ledger.Write),
		link.BackupVariables: c.writing(func(w io.Writer) error {
			return stored.Each(func(id wire.ID, state []byte) error { return record(w, id, state) })
		}),
		link.BackupOwed: c.writing(func(w io.Writer) error {
			return ledger.EachOwed(func(d commit.Delta) error { return record(w, d.Variable, d.Bytes) })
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

// reach waits until a ledger that a backup holds is applied up to a position.
func reach(ctx context.Context, f *ledgers.FSM, id, pos uint64) error {
	for {
		held, changed := f.Gate.Holds(id)
		if !held {
			return errLate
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

// errLate says that the ledger went on before all silos had captured what they have.
var errLate = errors.New("the silos did not stay at one position of the ledger until all had captured what they have; back up when their disks have less to do")

func record(w io.Writer, id wire.ID, state []byte) error {
	_, err := w.Write(backup.AppendRecord(nil, id, state))
	return err
}

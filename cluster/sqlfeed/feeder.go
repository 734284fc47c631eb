package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
)

// This file contains the main loop, which runs on one goroutine. feeder.run opens a session, which connects to the cluster and to
// PostgreSQL, and repeats updates until something fails. Each update is one SQL transaction that locks the stored position,
// applies batches of the feed (the stream of the cluster's committed changes), and stores the new position in the feed. So rows
// and position always agree, also after a crash or with several feeders.

// feeder holds the settings of the command, from its flags.
type feeder struct {
	cluster     cluster.Config
	secret      string
	database    *pgx.ConnConfig
	schema      string
	kinds       []string // sorted
	interval    time.Duration
	once, fresh bool
	log         *slog.Logger
}

// finalError is a failure that retrying would not fix.
type finalError struct{ error }

// isFinal reports whether an error needs manual intervention, so that retrying is useless.
func isFinal(err error) bool {
	return pgErrorOfClass(err, "28", "3D", "42") != nil || // SQLSTATE classes: failed login, unknown database, or missing privileges and invalid statements
		errors.As(err, new(finalError)) || errors.As(err, new(*cluster.ConfigError)) ||
		errors.Is(err, cluster.ErrNotOperator) || errors.Is(err, grains.ErrNoSuchKind)
}

// pgErrorOfClass returns the PostgreSQL error in err if its SQLSTATE code begins with one of the classes, and otherwise nil.
func pgErrorOfClass(err error, classes ...string) *pgconn.PgError {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	if ok && slices.ContainsFunc(classes, func(class string) bool { return strings.HasPrefix(pgErr.Code, class) }) {
		return pgErr
	}
	return nil
}

const (
	retryDelay = time.Second
	// copyRetryTimeout is how long an update that is under way waits for unreachable silos before it is abandoned.
	copyRetryTimeout = 2 * time.Minute
	// maxCopies is how many times one update may make a full copy of a kind. Each copy leaves deleted rows that PostgreSQL's
	// VACUUM cannot reclaim until the update ends.
	maxCopies = 2
	// These are the intervals between progress messages: within one update, and between updates.
	copyLogInterval, idleLogInterval = 5 * time.Second, time.Minute
)

// run runs sessions, and reconnects after each failure, until ctx ends.
func (f *feeder) run(ctx context.Context) error {
	for {
		switch err := f.runSession(ctx); {
		case errors.Is(err, cluster.ErrOtherCluster) || errors.Is(err, cluster.ErrFeedPosition):
			return fmt.Errorf("%w. Give --fresh to replace the tables' rows, or another --schema to keep them", err)
		case f.once || isFinal(err):
			return err
		case ctx.Err() == nil:
			f.log.Warn("an update has failed, and is tried again", "error", err)
		}

		if !backoff.Sleep(ctx, retryDelay) {
			return nil
		}
	}
}

// source is the part of cluster.Feed that a session uses.
type source interface {
	Next(context.Context) (cluster.FeedBatch, error)
	Kinds() []cluster.StoredKind
	Elsewhere() []string
}

// session is one connection to the cluster and one to the database. It lasts until the first failure.
type session struct {
	*feeder
	tables   *tables
	operator *cluster.Operator
	feed     source
	position string // the position up to which feed has been read

	externalKinds []string  // the kinds whose states another provider stores, as of the last warning
	changes       int       // applied since progress was last logged
	lastLogged    time.Time // when progress was last logged
}

// runSession connects, and repeats updates until one fails or ctx ends. With --once it runs a single update.
func (f *feeder) runSession(ctx context.Context) (err error) {
	s := &session{feeder: f}
	s.operator, err = cluster.Operate(ctx, f.cluster, f.secret)
	if err != nil {
		return err
	}
	defer s.operator.Close()

	conn, err := pgx.ConnectConfig(ctx, f.database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	s.tables, err = openTables(ctx, conn, f.schema)
	if err != nil {
		return err
	}

	for {
		if err := s.tables.transact(ctx, func() error { return s.update(ctx) }); err != nil {
			return err
		}

		f.fresh = false
		if err := s.tables.updateViews(ctx, s.feed.Kinds()); err != nil {
			return err
		}

		s.logProgress()
		if f.once || !backoff.Sleep(ctx, f.interval) {
			return nil
		}
	}
}

// update advances the rows from the stored position to the next one. It holds the lock on that position, so several feeders take
// turns.
func (s *session) update(ctx context.Context) error {
	position, kinds, err := s.tables.lock(ctx)
	switch {
	case err != nil:
	case s.fresh || position == "":
		position = ""
		err = s.tables.clear(ctx)
	case !slices.Equal(kinds, s.kinds):
		err = finalError{fmt.Errorf("schema %s was filled with %s. Give the same, or --fresh to replace its rows, or another --schema",
			s.schema, kindFlag(kinds))}
	}

	if err == nil && (s.feed == nil || s.position != position) {
		s.feed, err = s.operator.Feed(ctx, cluster.FeedOptions{Kinds: s.kinds, After: position})
	}

	if err != nil {
		return err
	}

	copies := map[string]int{}
	for lastLogged, retryTimeout := time.Now(), time.Duration(0); ; retryTimeout = copyRetryTimeout {
		b, err := s.next(ctx, retryTimeout)
		if err != nil {
			return err
		}

		// Drop lists the kinds that the feed copies again from scratch, or that it no longer has.
		for _, kind := range b.Drop {
			copies[kind]++
			if copies[kind] > maxCopies {
				return fmt.Errorf("the copy of %s was outdated %d times before it ended: %s. If the feeder is slower than the cluster, "+
					"give it fewer kinds with --kind", kind, maxCopies, b.Why)
			}
		}

		if len(b.Drop) > 0 {
			s.log.Info("copying", "kinds", b.Drop, "why", b.Why)
			s.lastLogged = time.Time{}
		}

		if err := s.tables.apply(ctx, b); err != nil {
			return err
		}

		s.changes += len(b.Changes)
		if b.Position != "" {
			s.position = b.Position
			return s.tables.savePosition(ctx, b, s.kinds)
		}

		if time.Since(lastLogged) > copyLogInterval {
			s.log.Info("still copying", "changes", s.changes)
			lastLogged = time.Now()
		}
	}
}

func kindFlag(kinds []string) string {
	if len(kinds) == 0 {
		return "no --kind"
	}
	return "--kind " + strings.Join(kinds, ",")
}

// next returns the feed's next batch. It retries transient errors for up to retryTimeout.
func (s *session) next(ctx context.Context, retryTimeout time.Duration) (cluster.FeedBatch, error) {
	for start := time.Now(); ; {
		b, err := s.feed.Next(ctx)
		if err == nil || isFinal(err) || errors.Is(err, cluster.ErrOtherCluster) || time.Since(start) >= retryTimeout || !backoff.Sleep(ctx, retryDelay) {
			return b, err
		}
		s.log.Warn("the copy waits for the silos", "error", err)
	}
}

func (s *session) logProgress() {
	kinds := s.feed.Elsewhere()
	if len(kinds) > 0 && !slices.Equal(kinds, s.externalKinds) {
		s.log.Warn("another provider keeps the grains.State and journals of these kinds, so the tables do not follow those", "kinds", kinds)
	}

	if s.tables.refused > 0 {
		s.log.Warn("an index or a constraint of yours has refused values, so their rows have none. records.problem says why. Change it, "+
			"and run once with --fresh",
			"schema", s.schema, "rows", s.tables.refused)
		s.tables.refused = 0
	}

	s.externalKinds = kinds
	if time.Since(s.lastLogged) > idleLogInterval {
		s.log.Info("the tables are up to date", "schema", s.schema, "changes", s.changes)
		s.changes = 0
		s.lastLogged = time.Now()
	}
}

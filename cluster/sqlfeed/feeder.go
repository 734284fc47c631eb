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

// This file is the main loop, all on one goroutine. feeder.run opens a session, which connects to the cluster and to
// PostgreSQL, and repeats updates until something fails. Each update is one SQL transaction that locks the stored position,
// applies batches of the feed, and stores the new position. So rows and position always agree, also after a crash or with
// several feeders.

// feeder has the settings of the command, from its flags.
type feeder struct {
	cluster     cluster.Config
	secret      string
	database    *pgx.ConnConfig
	schema      string
	kinds       []string // sorted
	every       time.Duration
	once, fresh bool
	log         *slog.Logger
}

// finalError is a failure that another try would meet again.
type finalError struct{ error }

// isFinal says whether an error needs a person, so that trying again is useless.
func isFinal(err error) bool {
	return ofClass(err, "28", "3D", "42") != nil || // the login, the database's name, or rights and statements
		errors.As(err, new(finalError)) || errors.As(err, new(*cluster.ConfigError)) ||
		errors.Is(err, cluster.ErrNotOperator) || errors.Is(err, grains.ErrNoSuchKind)
}

// ofClass returns the server's error if its code begins with one of the classes.
func ofClass(err error, classes ...string) *pgconn.PgError {
	failed, ok := errors.AsType[*pgconn.PgError](err)
	if ok && slices.ContainsFunc(classes, func(class string) bool { return strings.HasPrefix(failed.Code, class) }) {
		return failed
	}
	return nil
}

const (
	retryPause = time.Second
	// copyPatience is how long an update that has begun waits for silos, before its work is given up.
	copyPatience = 2 * time.Minute
	// mostCopies is how often one update may copy a kind. Each copy leaves rows that no vacuum takes before the update ends.
	mostCopies = 2
	// Progress is printed so often: within one update, and between updates.
	logCopyEvery, logCurrentEvery = 5 * time.Second, time.Minute
)

// run connects anew after each failure, until ctx ends.
func (f *feeder) run(ctx context.Context) error {
	for {
		switch err := f.connect(ctx); {
		case errors.Is(err, cluster.ErrOtherCluster) || errors.Is(err, cluster.ErrFeedPosition):
			return fmt.Errorf("%w. Give --fresh to replace the tables' rows, or another --schema to keep them", err)
		case f.once || isFinal(err):
			return err
		case ctx.Err() == nil:
			f.log.Warn("an update has failed, and is tried again", "error", err)
		}

		if !backoff.Sleep(ctx, retryPause) {
			return nil
		}
	}
}

// source is a cluster.Feed.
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
	position string // up to which feed has been read

	elsewhere []string  // kinds whose states another provider keeps, as last warned of
	changes   int       // applied since progress was last logged
	told      time.Time // when that was
}

// connect runs one session: it repeats updates until one fails or ctx ends, or only one with --once.
func (f *feeder) connect(ctx context.Context) (err error) {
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
		if f.once || !backoff.Sleep(ctx, f.every) {
			return nil
		}
	}
}

// update brings the rows from the stored position to the next. It holds the lock of that position, so feeders take turns.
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
	for told, patience := time.Now(), time.Duration(0); ; patience = copyPatience {
		b, err := s.next(ctx, patience)
		if err != nil {
			return err
		}

		for _, kind := range b.Drop {
			copies[kind]++
			if copies[kind] > mostCopies {
				return fmt.Errorf("the copy of %s was outdated %d times before it ended: %s. If the feeder is slower than the cluster, "+
					"give it fewer kinds with --kind", kind, mostCopies, b.Why)
			}
		}

		if len(b.Drop) > 0 {
			s.log.Info("copying", "kinds", b.Drop, "why", b.Why)
			s.told = time.Time{}
		}

		if err := s.tables.apply(ctx, b); err != nil {
			return err
		}

		s.changes += len(b.Changes)
		if b.Position != "" {
			s.position = b.Position
			return s.tables.savePosition(ctx, b, s.kinds)
		}

		if time.Since(told) > logCopyEvery {
			s.log.Info("still copying", "changes", s.changes)
			told = time.Now()
		}
	}
}

func kindFlag(kinds []string) string {
	if len(kinds) == 0 {
		return "no --kind"
	}
	return "--kind " + strings.Join(kinds, ",")
}

// next returns the feed's next batch. After errors that may pass, it tries again for as long as patience.
func (s *session) next(ctx context.Context, patience time.Duration) (cluster.FeedBatch, error) {
	for began := time.Now(); ; {
		b, err := s.feed.Next(ctx)
		if err == nil || isFinal(err) || errors.Is(err, cluster.ErrOtherCluster) || time.Since(began) >= patience || !backoff.Sleep(ctx, retryPause) {
			return b, err
		}
		s.log.Warn("the copy waits for the silos", "error", err)
	}
}

func (s *session) logProgress() {
	kinds := s.feed.Elsewhere()
	if len(kinds) > 0 && !slices.Equal(kinds, s.elsewhere) {
		s.log.Warn("another provider keeps the grains.State and journals of these kinds, so the tables do not follow those", "kinds", kinds)
	}

	if s.tables.refused > 0 {
		s.log.Warn("an index or a constraint of yours has refused values, so their rows have none. records.problem says why. Change it, "+
			"and run once with --fresh",
			"schema", s.schema, "rows", s.tables.refused)
		s.tables.refused = 0
	}

	s.elsewhere = kinds
	if time.Since(s.told) > logCurrentEvery {
		s.log.Info("the tables are up to date", "schema", s.schema, "changes", s.changes)
		s.changes = 0
		s.told = time.Now()
	}
}

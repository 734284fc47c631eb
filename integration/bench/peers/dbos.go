package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
)

// workflows runs the sagas of `bench sagas` on DBOS. Its tables are in the database of the wallets, so that a step and its
// record can share a transaction.
type workflows struct {
	database *postgres
	engine   dbos.Context
	source   *dbos.DataSource
	counted  atomic.Int64 // runs that have paid nothing
}

const steps = 3

type errand struct {
	Accounts [steps]int
	Made     int
}

func startDBOS(ctx context.Context, dir string) (system, error) {
	database, err := startPostgres(ctx, dir)
	if err != nil {
		return nil, err
	}

	w := &workflows{database: database.(*postgres)}
	if err := w.launch(ctx); err != nil {
		database.close()
		return nil, err
	}

	return w, nil
}

func (w *workflows) launch(ctx context.Context) (err error) {
	quiet := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	w.engine, err = dbos.NewContext(ctx, dbos.Config{AppName: "errands", SystemDBPool: w.database.pool, Logger: quiet})
	if err != nil {
		return err
	}

	w.source, err = dbos.NewDataSource(w.engine, w.database.pool)
	if err != nil {
		return err
	}

	dbos.RegisterWorkflow(w.engine, counting)
	dbos.RegisterWorkflow(w.engine, w.paying)
	return dbos.Launch(w.engine)
}

func counting(ctx dbos.Context, e errand) (_ errand, err error) {
	for e.Made < steps && err == nil {
		e.Made, err = dbos.RunAsStep(ctx, func(context.Context) (int, error) { return e.Made + 1, nil })
	}
	return e, err
}

func (w *workflows) paying(ctx dbos.Context, e errand) (_ errand, err error) {
	for e.Made < steps && err == nil {
		e.Made, err = dbos.RunAsTransaction(ctx, w.source, func(ctx context.Context, tx dbos.Tx) (int, error) {
			_, err := tx.Exec(ctx, "update wallets set balance = balance + 1 where id = $1", e.Accounts[e.Made])
			return e.Made + 1, err
		})
	}

	return e, err
}

func (w *workflows) version() string { return "DBOS on " + w.database.version() }

// buy makes one run. It knows the ways "counting" and "paying".
func (w *workflows) buy(_ context.Context, way string, wallet, _ int) (int, error) {
	workflow := w.paying
	if way == "counting" {
		workflow = counting
		w.counted.Add(1)
	}

	run, err := dbos.RunWorkflow(w.engine, workflow, errand{Accounts: [steps]int{wallet, rand.IntN(wallets), rand.IntN(wallets)}})
	if err != nil {
		return 1, err
	}

	e, err := run.GetResult()
	if e.Made != steps {
		err = errors.Join(err, fmt.Errorf("a run has made %d steps", e.Made))
	}

	return 1, err
}

// totals counts the runs by the wallets, by the records of steps, and by those of workflows.
func (w *workflows) totals(ctx context.Context) (t totals, err error) {
	err = w.database.pool.QueryRow(ctx, `select (select sum(balance - $1)::bigint / $2 from wallets), (select count(*) / $2 from dbos.operation_outputs),
		(select count(*) from dbos.workflow_status where status = 'SUCCESS')`, deposit, steps).Scan(&t.paid, &t.sold, &t.ordered)
	t.paid += w.counted.Load()
	return t, err
}

func (w *workflows) close() {
	_ = dbos.Shutdown(w.engine, 5*time.Second) // the directory is thrown away
	w.database.close()
}

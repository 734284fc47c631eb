package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"
)

// withStandby starts PostgreSQL at a port of loopback, and a synchronous standby that reaches it at the port relayed.
func withStandby(port, relayed string) func(context.Context, string) (system, error) {
	return func(ctx context.Context, dir string) (system, error) {
		p, err := startServer(ctx, dir, port, "-c", "listen_addresses=127.0.0.1", "-c", manyConnections)
		if err != nil {
			return nil, err
		}
		if err := p.addStandby(ctx, filepath.Join(dir, "standby"), port, relayed); err != nil {
			p.close()
			return nil, err
		}
		return p, nil
	}
}

const manyConnections = "max_connections=400"

// addStandby returns when commits wait for the standby's sync.
func (p *postgres) addStandby(ctx context.Context, data, port, relayed string) error {
	backup := exec.CommandContext(ctx, "pg_basebackup", "-D", data, "-h", p.sockets, "-p", port, "-U", "postgres", "-R", "-c", "fast")
	standby := exec.Command("postgres", "-D", data, "-k", p.sockets, "-c", "listen_addresses=", "-c", manyConnections,
		"-c", "primary_conninfo=user=postgres host=127.0.0.1 port="+relayed)
	for _, c := range []*exec.Cmd{backup, standby} {
		c.Dir, c.SysProcAttr = p.server.Dir, p.server.SysProcAttr
	}
	if said, err := backup.CombinedOutput(); err != nil {
		return fmt.Errorf("pg_basebackup: %w: %s", err, said)
	}
	if err := standby.Start(); err != nil {
		return err
	}
	p.standby = standby
	for _, statement := range []string{"alter system set synchronous_standby_names = '*'", "select pg_reload_conf()"} {
		if _, err := p.pool.Exec(ctx, statement); err != nil {
			return err
		}
	}
	for began := time.Now(); time.Since(began) < 15*time.Second; time.Sleep(50 * time.Millisecond) {
		var follows bool
		err := p.pool.QueryRow(ctx, "select exists (select from pg_stat_replication where sync_state = 'sync')").Scan(&follows)
		if follows || err != nil {
			return err
		}
	}
	return errors.New("the standby has not become synchronous")
}

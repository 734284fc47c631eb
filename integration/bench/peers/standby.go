package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// This file gives PostgreSQL synchronous standbys, so that its commits wait for a second server, as those of three silos do.
// bench txn-peers uses one standby behind a delaying relay, and bench placement uses two.

// withStandby starts PostgreSQL at a port of loopback, and a synchronous standby that reaches it at the port relayed.
func withStandby(port, relayed string) func(context.Context, string) (system, error) {
	return func(ctx context.Context, dir string) (system, error) {
		p, err := startServer(ctx, dir, port, "-c", "listen_addresses=127.0.0.1", "-c", manyConnections)
		if err != nil {
			return nil, err
		}

		if err := p.addStandbys(ctx, dir, 1, port, "host=127.0.0.1 port="+relayed); err != nil {
			p.close()
			return nil, err
		}

		return p, nil
	}
}

// startQuorum starts PostgreSQL and two standbys, of which one must answer. They reach it at its socket.
func startQuorum(ctx context.Context, dir string) (system, error) {
	const port = "5432"
	p, err := startServer(ctx, dir, port, "-c", "listen_addresses=")
	if err != nil {
		return nil, err
	}

	if err := p.addStandbys(ctx, dir, 2, port, "host="+p.sockets+" port="+port); err != nil {
		p.close()
		return nil, err
	}

	return p, nil
}

const manyConnections = "max_connections=400"

// startStandby starts one with a socket of its own. Primary says how it reaches the server.
func (p *postgres) startStandby(ctx context.Context, data, port, primary string) error {
	backup := exec.CommandContext(ctx, "pg_basebackup", "-D", data, "-h", p.sockets, "-p", port, "-U", "postgres", "-R", "-c", "fast")
	standby := exec.Command("postgres", "-D", data, "-k", p.sockets, "-p", strconv.Itoa(1+len(p.standbys)), "-c", "listen_addresses=", "-c", manyConnections,
		"-c", "primary_conninfo=user=postgres "+primary)
	for _, c := range []*exec.Cmd{backup, standby} {
		c.Dir = p.server.Dir
		c.SysProcAttr = p.server.SysProcAttr
	}

	if said, err := backup.CombinedOutput(); err != nil {
		return fmt.Errorf("pg_basebackup: %w: %s", err, said)
	}
	if err := standby.Start(); err != nil {
		return err
	}

	p.standbys = append(p.standbys, standby)
	return nil
}

// addStandbys returns when commits wait for the sync of any one of n standbys.
func (p *postgres) addStandbys(ctx context.Context, dir string, n int, port, primary string) error {
	for i := range n {
		if err := p.startStandby(ctx, filepath.Join(dir, fmt.Sprint("standby-", i)), port, primary); err != nil {
			return err
		}
	}

	for _, statement := range []string{"alter system set synchronous_standby_names = 'ANY 1 (*)'", "select pg_reload_conf()"} {
		if _, err := p.pool.Exec(ctx, statement); err != nil {
			return err
		}
	}

	for began := time.Now(); time.Since(began) < 15*time.Second; time.Sleep(50 * time.Millisecond) {
		var follows bool
		err := p.pool.QueryRow(ctx, "select count(*) = $1 from pg_stat_replication where sync_state = 'quorum'", n).Scan(&follows)
		if follows || err != nil {
			return err
		}
	}

	return errors.New("the standbys have not become synchronous")
}

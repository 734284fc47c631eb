package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// nobody is who the server runs as where the tests run as root, which it refuses.
const nobody = 65534

// startServer returns how to reach a server of the test's own, over a socket in its directory.
func startServer(t *testing.T) (url string) {
	if _, err := exec.LookPath("initdb"); err != nil {
		t.Skip("there is no PostgreSQL: make test-sqlfeed installs it where that can be done")
	}

	dir := must(os.MkdirTemp("", "pg")) // a socket's path must be short
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	command := func(name string, args ...string) *exec.Cmd {
		c := exec.Command(name, append(args, "-D", "data")...)
		c.Dir = dir
		if os.Getuid() == 0 {
			require.NoError(t, os.Chown(dir, nobody, nobody))
			c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		}

		return c
	}

	out, err := command("initdb", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "-N").CombinedOutput()
	require.NoError(t, err, "%s", out)
	server := command("postgres", "-F", "-k", dir, "-c", "listen_addresses=", "-c", "timezone=UTC")
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})

	return fmt.Sprintf("host=%s user=postgres dbname=postgres", dir)
}

// reporter is somebody who uses SQL.
type reporter struct {
	t    *testing.T
	url  string
	conn *pgx.Conn
}

func connect(t *testing.T, url string) reporter {
	r := reporter{t: t, url: url}
	await(t, func() bool {
		r.conn, _ = pgx.Connect(t.Context(), url)
		return r.conn != nil
	})
	t.Cleanup(func() { _ = r.conn.Close(context.Background()) })

	return r
}

// ask returns the rows in lines, with bars between the columns.
func (r reporter) ask(sql string) string {
	r.t.Helper()
	results, err := r.conn.PgConn().Exec(r.t.Context(), sql).ReadAll()
	require.NoError(r.t, err)

	var lines []string
	for _, row := range results[len(results)-1].Rows {
		lines = append(lines, string(bytes.Join(row, []byte("|"))))
	}

	return strings.Join(lines, "\n")
}

func await(t *testing.T, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		require.Less(t, time.Since(began), 2*time.Minute)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

//go:build unix

package queries

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// nobody runs PostgreSQL where the tests run as root, which PostgreSQL refuses.
const nobody = 65534

// askPostgres runs a script at a new server with the collation C, and returns the lines that it has printed. It uses psql, so
// that this module needs no driver.
func askPostgres(t *testing.T, script string) []string {
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		t.Skip("there is no PostgreSQL: make test-postgres installs it where that can be done")
	}

	programs := filepath.Dir(must(filepath.EvalSymlinks(initdb)))
	dir := must(os.MkdirTemp("", "pg")) // a socket's path must be short
	defer os.RemoveAll(dir)

	if os.Getuid() == 0 {
		require.NoError(t, os.Chown(dir, nobody, nobody))
	}

	run := func(input, name string, args ...string) string {
		c := exec.Command(filepath.Join(programs, name), args...)
		c.Dir, c.Stdin, c.Env = dir, strings.NewReader(input), []string{"PGDATA=" + filepath.Join(dir, "data"), "PGCLIENTENCODING=UTF8"}
		if os.Getuid() == 0 {
			c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		}

		out, err := c.CombinedOutput()
		require.NoError(t, err, "%.2000s", out[max(0, len(out)-2000):])
		return string(out)
	}

	run("", "initdb", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "-N")
	run("", "pg_ctl", "start", "-l", "log", "-o", "-c listen_addresses= -c fsync=off -k "+dir)
	defer run("", "pg_ctl", "stop", "-m", "immediate")

	return strings.Split(strings.TrimSuffix(run(script, "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", dir, "-p", "5432", "-U", "postgres"), "\n"), "\n")
}

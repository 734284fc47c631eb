package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/martinelli/internal/process"
)

// This file runs Vite for dev, and tells Vite's plugin the result of each build by rewriting .martinelli/status.json. The plugin
// then builds the frontend's edge node if necessary and reloads the browser's pages, or shows the problem in them.

// vite is Vite's development server. Its plugin martinelli() watches a status file: see cluster/web/src/vite/dev.ts. A nil *vite
// represents an application without a web frontend.
type vite struct {
	*process.Process
	file   string
	status status
}

// status is the content of the file that the plugin watches.
type status struct {
	// Build counts the builds whose server has started.
	Build int `json:"build"`
	// Shared is the hash of the code that the edge node uses. It changes when the node must be rebuilt.
	Shared string `json:"shared"`
	// Edited is set if the files have changed since that build. An edge node that was compiled meanwhile may not match Shared.
	Edited bool `json:"edited"`
	// Problem is the reason why the latest change does not run, or "".
	Problem string `json:"problem"`
}

func (s *session) startVite(ctx context.Context) (err error) {
	if err := s.installFrontend(ctx); err != nil {
		return err
	}

	v := &vite{file: s.path(devDir, "status.json")}
	if err := v.write(); err != nil {
		return err
	}

	host, port, _ := net.SplitHostPort(s.proxy.vite)

	// At the level "info" Vite would print its own address, at which nothing but the frontend works.
	cmd := s.command(ctx, "web", "node", "node_modules/vite/bin/vite.js", "--host", host, "--port", port, "--strictPort", "--logLevel", "warn")
	cmd.Args = append(cmd.Args, viteLockFlags(s.path("web"))...)
	cmd.Env = append(cmd.Env, "MARTINELLI_DEV="+v.file)
	v.Process, err = s.group.Start(cmd)
	if err != nil {
		return err
	}
	if err := awaitReady(ctx, v.Process, "http://"+s.proxy.vite+"/@vite/client"); err != nil {
		return fmt.Errorf("the Vite development server %w. Fix the error that it has printed, and start again", err)
	}

	s.vite = v
	return nil
}

// viteLockFlags returns the flags that turn off Vite's check for a second process, if the Vite of the frontend in dir has that
// check. dev has its own lock. Vite's would outlast a dev that was killed, until the system has reaped the Vite process, which
// never happens in some containers. Older versions of Vite refuse the flag.
func viteLockFlags(dir string) []string {
	const flag = "--bypass-lock"

	cli, _ := os.ReadFile(filepath.Join(dir, "node_modules/vite/dist/node/cli.js")) // Without the file, Vite gets no flag.
	if !strings.Contains(string(cli), flag) {
		return nil
	}

	return []string{flag}
}

func (v *vite) ended() <-chan struct{} {
	if v == nil {
		return nil
	}
	return v.Ended()
}

// showBuild reports a new running build, and clears the problem. edgeNodeHash is the hash of what the edge node depends on.
func (v *vite) showBuild(edgeNodeHash []byte) error {
	if v == nil {
		return nil
	}
	v.status = status{Build: v.status.Build + 1, Shared: hex.EncodeToString(edgeNodeHash)}
	return v.write()
}

func (v *vite) showEdit() error {
	if v == nil {
		return nil
	}
	v.status.Edited = true
	return v.write()
}

func (v *vite) showProblem(text string) error {
	if v == nil {
		return nil
	}
	v.status.Problem = text
	return v.write()
}

// write replaces the file atomically, so that the plugin never reads a partial file.
func (v *vite) write() error {
	text, err := json.Marshal(v.status)
	if err != nil {
		return err
	}
	if err := os.WriteFile(v.file+".new", text, 0o600); err != nil {
		return err
	}

	return os.Rename(v.file+".new", v.file)
}

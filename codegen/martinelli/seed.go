package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// This file runs the command of --seed, once for each data directory, after the first server has started there.

// unusedSuffix is the suffix of a marker file, which is next to a data directory in which no server has started yet. The
// directory's contents cannot show that, because a failed start may leave files in it.
const unusedSuffix = ".unused"

// markIfUnused records that a data directory is missing or empty, before a server tries to start there.
func (s *session) markIfUnused(dir string) error {
	entries, err := os.ReadDir(s.path(dir))
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist) // It may have data. The server reports the error.
	if len(entries) > 0 || isUnreadable {
		return nil
	}

	return os.WriteFile(s.path(dir+unusedSuffix), nil, 0o600)
}

// seedIfUnused runs the command of --seed if the server is the first in its directory. It does not retry a command that has
// failed, because the command may have stored part of its data.
func (s *session) seedIfUnused(ctx context.Context) {
	wasUnused := os.Remove(s.path(s.server.data+unusedSuffix)) == nil
	if !wasUnused || len(s.seed) == 0 {
		return
	}

	dir := filepath.FromSlash(s.server.data)
	s.logf("seeding %s", dir)
	if err := s.runSeed(ctx); err != nil {
		s.logf("the command of --seed has failed: %v. To seed %s again, start dev with --fresh", err, dir)
	}
}

func (s *session) runSeed(ctx context.Context) error {
	secret, _ := os.ReadFile(s.path(s.server.data, "secret")) // An application may set a secret of its own.

	cmd := s.command(ctx, ".", s.seed[0], s.seed[1:]...)
	cmd.Env = append(cmd.Env,
		"MARTINELLI_URL="+s.proxy.url, "MARTINELLI_SILOS="+s.proxy.silo, "MARTINELLI_SECRET="+strings.TrimSpace(string(secret)),
		"MARTINELLI_CA=", "MARTINELLI_CERT=", "MARTINELLI_KEY=")
	p, err := s.group.Start(cmd)
	if err != nil {
		return err
	}

	if state := p.State(); !state.Success() {
		return fmt.Errorf("%s: %v", s.seed[0], state)
	}
	return nil
}
